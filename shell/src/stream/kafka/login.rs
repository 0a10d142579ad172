//! TLS and SASL for the connections to Kafka.

use std::path::Path;
use std::sync::Arc;

use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use rsasl::prelude::{Mechname, SASLClient, SASLConfig};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

use super::connection::{Connection, Failure, Transport};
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

    fn tls(&self) -> Result<Option<Arc<ClientConfig>>, String> {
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

    fn sasl(&self) -> Result<Option<(&'static str, Arc<SASLConfig>)>, String> {
        let Some(user) = &self.kafka_username else { return Ok(None) };
        let password = std::env::var(PASSWORD_VARIABLE)
            .map_err(|_| format!("set {PASSWORD_VARIABLE} to the password of {user}"))?;
        let config = SASLConfig::with_credentials(None, user.clone(), password).map_err(|error| error.to_string())?;
        let mechanism = match self.kafka_sasl.unwrap_or(Mechanism::Plain) {
            Mechanism::Plain => "PLAIN",
            Mechanism::ScramSha256 => "SCRAM-SHA-256",
            Mechanism::ScramSha512 => "SCRAM-SHA-512",
        };
        Ok(Some((mechanism, config)))
    }
}

pub(super) struct Login {
    tls: Option<TlsConnector>,
    sasl: Option<(&'static str, Arc<SASLConfig>)>,
}

/// The name in `HOST:PORT` that the broker's certificate must have.
fn server_name(address: &str) -> Result<ServerName<'static>, Failure> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(Failure::lasting)
}

impl Login {
    pub fn of(arguments: &KafkaArgs) -> Result<Login, String> {
        Ok(Login { tls: arguments.tls()?.map(TlsConnector::from), sasl: arguments.sasl()? })
    }

    pub async fn encrypt(&self, socket: TcpStream, address: &str) -> Result<Box<dyn Transport>, Failure> {
        let Some(tls) = &self.tls else { return Ok(Box::new(socket)) };
        Ok(Box::new(tls.connect(server_name(address)?, socket).await.map_err(Failure::temporary)?))
    }

    /// Logs in with SASL. A refusal is final, but a connection that breaks is not.
    pub async fn authenticate(&self, connection: &mut Connection) -> Result<(), Failure> {
        let Some((mechanism, config)) = &self.sasl else { return Ok(()) };
        let request = SaslHandshakeRequest::default().with_mechanism((*mechanism).into());
        let response: SaslHandshakeResponse = connection.request(ApiKey::SaslHandshake, 1, &request).await?;
        Failure::check(response.error_code, Some(&format!("the broker offers {:?}", response.mechanisms)))?;
        let name = Mechname::parse(mechanism.as_bytes()).map_err(Failure::lasting)?;
        let mut session = SASLClient::new(config.clone()).start_suggested(&[name]).map_err(Failure::lasting)?;
        let mut challenge: Option<bytes::Bytes> = None;
        loop {
            let mut token = Vec::new();
            let state = session.step(challenge.as_deref(), &mut token).map_err(Failure::lasting)?;
            if state.has_sent_message() {
                let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
                let response: SaslAuthenticateResponse =
                    connection.request(ApiKey::SaslAuthenticate, 2, &request).await?;
                Failure::check(response.error_code, response.error_message.as_deref())?;
                challenge = Some(response.auth_bytes);
            }
            if state.is_finished() {
                return Ok(());
            }
        }
    }
}

#[test]
fn a_certificate_is_checked_against_the_host_without_its_port() {
    assert_eq!(
        ["[::1]:9094", "broker:9094"].map(|address| server_name(address).unwrap().to_str().into_owned()),
        ["::1", "broker"]
    );
}
