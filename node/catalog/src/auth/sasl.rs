//! Credentials as drivers send them (SASL PLAIN, RFC 4616).

/// User name and password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// Name of the role.
    pub user: String,
    /// Its password.
    pub password: String,
}

/// Decodes the token of an AUTH_RESPONSE: another name that is ignored, the user name and the password, each after a zero
/// byte. The password may have more of those.
///
/// # Errors
/// What is wrong with it, worded as Cassandra does.
pub fn decode_plain(token: &[u8]) -> Result<Credentials, &'static str> {
    let mut parts = token.splitn(3, |byte| *byte == 0);
    let (_, user, password) = (parts.next(), parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    if user.is_empty() {
        return Err("Authentication ID must not be null");
    }
    if password.is_empty() {
        return Err("Password must not be null");
    }
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).map_err(|_| "User name and password must be UTF-8");
    Ok(Credentials { user: text(user)?, password: text(password)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_taken_apart() {
        let decoded = |token: &[u8]| decode_plain(token).map(|found| (found.user, found.password));
        assert_eq!(decoded(b"\0ann\0secret"), Ok(("ann".into(), "secret".into())));
        assert_eq!(decoded(b"other\0ann\0se\0cret"), Ok(("ann".into(), "se\0cret".into())));
        for wrong in [&b""[..], b"\0", b"ann", b"ann\0secret", b"\0ann", b"\0ann\0", b"\0\0secret", b"\0\xff\0secret"] {
            assert!(decoded(wrong).is_err(), "{wrong:?}");
        }
    }
}
