//! Hashes of passwords: argon2id, and bcrypt for those that come from Cassandra.

use argon2::password_hash::phc::{Output, PasswordHash};
use argon2::{Algorithm, Argon2, Block, Params, PasswordHasher, Version};
use starling_cql_lite::protocol::error::CqlError;

/// Maximum length of a password in bytes.
pub const PASSWORD_BYTES_MAX: usize = 1_000;
/// Maximum length of a hash in bytes; longer ones are none.
const HASH_BYTES_MAX: usize = 512;
/// Work of one argon2 hash: memory in KiB and number of passes over it, as OWASP recommends them. More makes guessing
/// more expensive, and logging in too.
const MEMORY_KIB: u32 = 19 * 1_024;
const PASSES: u32 = 2;
/// The most work that a hash may want that a user brings, so that checking a password cannot stop a node.
const MEMORY_KIB_MAX: u32 = 128 * 1_024;
const PASSES_MAX: u32 = 10;
/// The highest bcrypt cost that Cassandra accepts.
const BCRYPT_COST_MAX: u32 = 30;
/// The highest bcrypt cost that a password is checked against. Each step doubles the time: at 18 a check takes longer
/// than drivers wait by default, and at 30 it would occupy a password thread for most of a day.
const BCRYPT_CHECKED_COST_MAX: u32 = 18;
/// A hash that no password has, which takes as long to check as another.
pub const OF_NOBODY: &str =
    "$argon2id$v=19$m=19456,t=2,p=1$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// Memory that a hash is made in, to be used again: whoever gets it from the system each time holds up the whole process.
#[derive(Default)]
pub struct HashMemory(Vec<Block>);

/// Hashes a password with a random salt. Takes some 20 ms of a core.
///
/// # Errors
/// `Invalid` if the password is too long.
pub fn hash(password: &str, salt: &[u8; 16]) -> Result<String, CqlError> {
    if password.len() > PASSWORD_BYTES_MAX {
        return Err(CqlError::invalid(format!("A password can have at most {PASSWORD_BYTES_MAX} bytes")));
    }
    let params = Params::new(MEMORY_KIB, PASSES, 1, None).map_err(|error| CqlError::Server(error.to_string()))?;
    let argon = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
    let hashed: Result<PasswordHash, _> = argon.hash_password_with_salt(password.as_bytes(), salt);
    hashed.map(|hash| hash.to_string()).map_err(|error| CqlError::Server(format!("hashing a password: {error}")))
}

/// Whether the password has this hash.
pub fn verify(password: &str, hash: &str) -> bool {
    verify_within(password, hash, &mut HashMemory::default())
}

/// The same with memory that was used before.
pub fn verify_within(password: &str, hash: &str, memory: &mut HashMemory) -> bool {
    if password.len() > PASSWORD_BYTES_MAX || check_hash(hash).is_err() || unusable_hash_warning(hash).is_some() {
        return false;
    }
    match PasswordHash::new(hash) {
        Ok(parsed) => has_argon2(password, &parsed, memory).unwrap_or(false),
        Err(_) => bcrypt::verify(password, hash).unwrap_or(false),
    }
}

fn has_argon2(password: &str, hash: &PasswordHash, HashMemory(memory): &mut HashMemory) -> Option<bool> {
    let algorithm = Algorithm::try_from(hash.algorithm.as_str()).ok()?;
    let version = hash.version.map(Version::try_from).transpose().ok()?.unwrap_or_default();
    let params = Params::try_from(hash).ok()?;
    let (salt, expected) = (hash.salt.as_ref()?, hash.hash.as_ref()?);
    memory.resize(params.block_count(), Block::default());
    let mut found = vec![0; expected.len()];
    let argon = Argon2::new(algorithm, version, params);
    argon.hash_password_into_with_memory(password.as_bytes(), salt, &mut found, &mut memory[..]).ok()?;
    // Compares in constant time.
    Some(Output::new(&found).ok()? == *expected)
}

/// Checks a hash that a user brings (HASHED PASSWORD).
///
/// # Errors
/// `Invalid` if it is of another kind, or would take too much work to check.
pub fn check_hash(hash: &str) -> Result<(), CqlError> {
    let unknown = || CqlError::invalid("Invalid hashed password value. Please use jBcrypt or argon2.");
    if hash.len() > HASH_BYTES_MAX {
        return Err(unknown());
    }
    if hash.starts_with("$argon2") {
        let parsed = PasswordHash::new(hash).map_err(|_| unknown())?;
        let params = Params::try_from(&parsed).map_err(|_| unknown())?;
        let is_whole = parsed.salt.is_some() && parsed.hash.is_some();
        let is_cheap = params.m_cost() <= MEMORY_KIB_MAX && params.t_cost() <= PASSES_MAX;
        return if is_whole && is_cheap { Ok(()) } else { Err(unknown()) };
    }
    let parts: bcrypt::HashParts = hash.parse().map_err(|_| unknown())?;
    if parts.get_cost() > BCRYPT_COST_MAX { Err(unknown()) } else { Ok(()) }
}

/// A warning for a hash that is accepted, as in Cassandra, but would take too long to check at a login.
pub fn unusable_hash_warning(hash: &str) -> Option<String> {
    let cost = hash.parse::<bcrypt::HashParts>().ok()?.get_cost();
    (cost > BCRYPT_CHECKED_COST_MAX).then(|| {
        format!(
            "The role cannot log in with this password: a bcrypt hash of cost {cost} takes too long to check (the limit \
             is {BCRYPT_CHECKED_COST_MAX}). Set a new password"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_told_apart_by_their_passwords() {
        let ours = hash("séc\0ret", &[7; 16]).unwrap();
        assert!(ours.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{ours}");
        assert!(verify("séc\0ret", &ours) && !verify("séc", &ours) && !verify("", &ours));
        assert_ne!(ours, hash("séc\0ret", &[8; 16]).unwrap());
        // Made by Cassandra 5.0 for the password "cassandra".
        let theirs = "$2a$10$KEf9HVXSx0HOPTOow6AJ/undIs1rwGYuasvUEhuwULGVpdF4m/Nmq";
        assert!(verify("cassandra", theirs) && !verify("Cassandra", theirs));
        assert!(check_hash(&ours).is_ok() && check_hash(theirs).is_ok());
        assert!(check_hash(OF_NOBODY).is_ok() && !verify("", OF_NOBODY));
        let mut memory = HashMemory::default();
        for _ in 0..2 {
            assert!(verify_within("séc\0ret", &ours, &mut memory) && !verify_within("séc", &ours, &mut memory));
        }
    }

    #[test]
    fn hashes_that_would_stop_a_node_are_refused() {
        let huge =
            "$argon2id$v=19$m=4194304,t=2,p=1$BwcHBwcHBwcHBwcHBwcHBw$J0AJHPM0mnQBRXWhtkmwmZ1n4dT7gGfdtsYM3ezSyUo";
        let long = "$2a$31$JSJEMFm6GeaW9XxT5JIheuEtPvat6i7uKbnTcxX3c1wshIIsGyUtG";
        for wrong in [huge, long, "", "abc", "$argon2id$v=19$m=19456,t=2,p=1", "$2a$10$short", "$1$old$hash"] {
            assert!(check_hash(wrong).is_err(), "{wrong}");
            assert!(!verify("x", wrong), "{wrong}");
        }
        assert!(hash(&"x".repeat(PASSWORD_BYTES_MAX + 1), &[7; 16]).is_err());
    }
}
