//! QUIC's stateless resets (RFC 9000, section 10.3), by which a restarted node tells the others that their old
//! connections are gone, so that they need not wait for a timeout. The key for the reset tokens must survive a restart,
//! even with an empty disk. So it is derived from the node's credentials and address.
//!
//! # Format
//!
//! The token of a connection id is its HMAC-SHA256, under a key that HKDF derives from the private key of `server_encryption_options`
//! (or of the development CA) and `starling stateless reset`, address, colon, port.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::crypto::{CryptoError, HmacKey};
use rustls::crypto::ring::cipher_suite::TLS13_AES_128_GCM_SHA256;
use rustls::crypto::tls13::{Hkdf, OkmBlock};

/// Length of an HMAC-SHA256, in bytes.
const TAG_BYTES: usize = 32;
/// Minimum interval between the resets that this node sends. With a longer one, many nodes take longer to learn of a
/// restart; with a shorter one, a sender of garbage gets more answers, each smaller than its packet. From 0 to quinn's
/// default of 20 ms.
const RESET_PAUSE: Duration = Duration::from_millis(1);
/// Length of a connection id, in bytes.
const ID_BYTES: usize = 8;

/// Generates random connection ids. Those of quinn contain a checksum with a key of the process, and packets that fail
/// it are not answered with a reset.
struct RandomIds;

impl quinn::ConnectionIdGenerator for RandomIds {
    fn generate_cid(&mut self) -> quinn::ConnectionId {
        let random = uuid::Uuid::new_v4().into_bytes();
        // The bytes in between contain the fixed bits of a UUID.
        quinn::ConnectionId::new(&random[..6].iter().chain(&random[14..]).copied().collect::<Vec<u8>>())
    }

    fn cid_len(&self) -> usize {
        ID_BYTES
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// The secret from which the keys for reset tokens are derived.
#[derive(Clone)]
pub struct ResetSecret(Vec<u8>);

struct ResetKey {
    hkdf: &'static dyn Hkdf,
    key: OkmBlock,
}

impl ResetKey {
    fn tag(&self, data: &[u8]) -> [u8; TAG_BYTES] {
        let tag = self.hkdf.hmac_sign(&self.key, data);
        let mut bytes = [0; TAG_BYTES];
        bytes.iter_mut().zip(tag.as_ref()).for_each(|(to, from)| *to = *from);
        bytes
    }
}

impl HmacKey for ResetKey {
    fn sign(&self, data: &[u8], signature_out: &mut [u8]) {
        signature_out.iter_mut().zip(self.tag(data)).for_each(|(to, from)| *to = from);
    }

    fn signature_len(&self) -> usize {
        TAG_BYTES
    }

    fn verify(&self, data: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
        let tag = self.tag(data);
        let differing = tag.iter().zip(signature).fold(0, |differing, (a, b)| differing | (a ^ b));
        if signature.len() == TAG_BYTES && differing == 0 { Ok(()) } else { Err(CryptoError) }
    }
}

impl ResetSecret {
    /// Creates it from a secret that survives restarts.
    pub fn new(secret: &[u8]) -> Self {
        ResetSecret(secret.to_vec())
    }

    /// QUIC settings of the endpoint at this address. Each address has a key of its own.
    pub fn endpoint(&self, address: SocketAddr) -> quinn::EndpointConfig {
        let Some(key) = self.key(address) else {
            return quinn::EndpointConfig::default();
        };
        let mut config = quinn::EndpointConfig::new(Arc::new(key));
        config.cid_generator(|| Box::new(RandomIds)).min_reset_interval(RESET_PAUSE);
        config
    }

    fn key(&self, address: SocketAddr) -> Option<ResetKey> {
        // Uses the HMAC of the TLS library, which a cipher suite gives access to.
        let hkdf = TLS13_AES_128_GCM_SHA256.tls13()?.hkdf_provider;
        let derived = hkdf.extract_from_secret(None, &self.0);
        let key = derived.expand_block(&[b"starling stateless reset", address.to_string().as_bytes()]);
        Some(ResetKey { hkdf, key })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_follows_from_secret_and_address() {
        let tag = |secret: &[u8], address: &str| {
            let key = ResetSecret::new(secret).key(address.parse().unwrap()).unwrap();
            key.tag(b"a connection id")
        };
        let before = tag(b"secret", "127.0.0.1:7000");
        assert_eq!(tag(b"secret", "127.0.0.1:7000"), before);
        for (secret, address) in
            [("other", "127.0.0.1:7000"), ("secret", "127.0.0.2:7000"), ("secret", "127.0.0.1:7001")]
        {
            assert_ne!(tag(secret.as_bytes(), address), before, "{secret} {address}");
        }
        let key = ResetSecret::new(b"secret").key("127.0.0.1:7000".parse().unwrap()).unwrap();
        assert!(key.verify(b"a connection id", &before).is_ok());
        assert!(key.verify(b"a connection id", &before[1..]).is_err());
        assert!(key.verify(b"another one", &before).is_err());
    }
}
