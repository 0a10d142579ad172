//! TLS and SASL for the connections to Kafka.

use std::path::Path;
use std::sync::Arc;

use rskafka::client::{Credentials, SaslConfig};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

use crate::stream::arguments::{KafkaArgs, Mechanism};

const PASSWORD_VARIABLE: &str = "STARLING_KAFKA_PASSWORD";

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let found = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let found = found.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    if found.is_empty() { Err(format!("{} has no certificate in PEM format", path.display())) } else { Ok(found) }
}

impl KafkaArgs {
    pub(super) fn uses_tls(&self) -> bool {
        self.kafka_tls || self.kafka_tls_authority.is_some() || self.kafka_tls_certificate.is_some()
    }

    pub(super) fn tls(&self) -> Result<Option<Arc<ClientConfig>>, String> {
        if !self.uses_tls() {
            return Ok(None);
        }
        let mut roots = RootCertStore::empty();
        let authorities = self
            .kafka_tls_authority
            .as_deref()
            .map_or_else(|| Ok(rustls_native_certs::load_native_certs().certs), certificates)?;
        if roots.add_parsable_certificates(authorities).0 == 0 {
            return Err("no certificate authority was found for Kafka. Give one with --kafka-tls-authority".into());
        }
        let builder = ClientConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()))
            .with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| error.to_string())?.with_root_certificates(roots);
        let Some((certificate, key)) = self.kafka_tls_certificate.as_ref().zip(self.kafka_tls_private_key.as_ref())
        else {
            return Ok(Some(Arc::new(builder.with_no_client_auth())));
        };
        // The parser's own messages can quote the key.
        let secret = PrivateKeyDer::from_pem_file(key)
            .map_err(|_| format!("cannot read an unencrypted private key from {}", key.display()))?;
        let config = builder.with_client_auth_cert(certificates(certificate)?, secret);
        config
            .map(|config| Some(Arc::new(config)))
            .map_err(|error| format!("cannot use {}: {error}", certificate.display()))
    }

    pub(super) fn sasl(&self) -> Result<Option<SaslConfig>, String> {
        let Some(user) = &self.kafka_username else { return Ok(None) };
        let password = std::env::var(PASSWORD_VARIABLE)
            .map_err(|_| format!("set {PASSWORD_VARIABLE} to the password of {user}"))?;
        let credentials = Credentials::new(user.clone(), password);
        Ok(Some(match self.kafka_sasl.unwrap_or(Mechanism::Plain) {
            Mechanism::Plain => SaslConfig::Plain(credentials),
            Mechanism::ScramSha256 => SaslConfig::ScramSha256(credentials),
            Mechanism::ScramSha512 => SaslConfig::ScramSha512(credentials),
        }))
    }
}
