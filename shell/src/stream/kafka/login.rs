//! TLS and SASL for the connections to Kafka.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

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
use super::token::Tokens;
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

    pub(super) fn uses_sasl(&self) -> bool {
        self.kafka_username.is_some() || self.kafka_token_file.is_some() || self.kafka_sasl.is_some()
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
        #[expect(deprecated, reason = "decision 2 keeps the provider `ring`")]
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

    fn user_and_password(&self) -> Result<(&str, String), String> {
        let user = self.kafka_username.as_deref().ok_or("this --kafka-sasl needs --kafka-username")?;
        let password = std::env::var(PASSWORD_VARIABLE);
        Ok((user, password.map_err(|_| format!("set {PASSWORD_VARIABLE} to the password of {user}"))?))
    }

    fn sasl(&self) -> Result<Option<(&'static str, Secret)>, String> {
        let tokens = match (&self.kafka_token_file, &self.kafka_token_url) {
            (Some(path), _) => Some(Tokens::File(path.clone())),
            (None, Some(url)) => {
                let (id, secret) = self.user_and_password()?;
                Some(Tokens::of_server(url, (id, &secret), self.kafka_token_scope.as_deref())?)
            }
            (None, None) => None,
        };
        let mechanism = match (self.kafka_sasl, tokens) {
            (None | Some(Mechanism::Oauthbearer), Some(tokens)) => {
                let extensions = self.kafka_sasl_extension.iter().map(|pair| format!("{pair}\x01")).collect();
                return Ok(Some(("OAUTHBEARER", Secret::Token { tokens, extensions })));
            }
            (Some(Mechanism::Oauthbearer), None) => {
                return Err("--kafka-sasl oauthbearer needs --kafka-token-file or --kafka-token-url".into());
            }
            (_, Some(_)) => return Err("a token needs --kafka-sasl oauthbearer".into()),
            (None, None) if self.kafka_username.is_none() => return Ok(None),
            (None | Some(Mechanism::Plain), None) => "PLAIN",
            (Some(Mechanism::ScramSha256), None) => "SCRAM-SHA-256",
            (Some(Mechanism::ScramSha512), None) => "SCRAM-SHA-512",
        };
        let (user, password) = self.user_and_password()?;
        let config = SASLConfig::with_credentials(None, user.into(), password).map_err(|error| error.to_string())?;
        Ok(Some((mechanism, Secret::Password(config))))
    }
}

enum Secret {
    Password(Arc<SASLConfig>),
    /// `extensions` has the form in which it is sent.
    Token {
        tokens: Tokens,
        extensions: String,
    },
}

pub(super) struct Login {
    tls: Option<TlsConnector>,
    sasl: Option<(&'static str, Secret)>,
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

    /// Logs in with SASL, and returns the session's lifetime if it has one. A refusal is final, but a connection that breaks is not.
    pub async fn authenticate(&self, connection: &mut Connection) -> Result<Option<Duration>, Failure> {
        let Some((mechanism, secret)) = &self.sasl else { return Ok(None) };
        let request = SaslHandshakeRequest::default().with_mechanism((*mechanism).into());
        let response: SaslHandshakeResponse = connection.request(ApiKey::SaslHandshake, 1, &request).await?;
        Failure::check(response.error_code, Some(&format!("the broker offers {:?}", response.mechanisms)))?;
        let last = match secret {
            Secret::Password(config) => with_password(connection, mechanism, config).await?,
            Secret::Token { tokens, extensions } => {
                let outcome = with_token(connection, &tokens.current().await?, extensions).await;
                if outcome.as_ref().is_err_and(|failure| failure.is_final) {
                    tokens.forget().await;
                }
                outcome?
            }
        };
        Ok(u64::try_from(last.session_lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis))
    }
}

async fn send(connection: &mut Connection, message: Vec<u8>) -> Result<SaslAuthenticateResponse, Failure> {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
    let response: SaslAuthenticateResponse = connection.request(ApiKey::SaslAuthenticate, 2, &request).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;
    Ok(response)
}

/// Returns the broker's last answer.
async fn with_password(
    connection: &mut Connection,
    mechanism: &str,
    config: &Arc<SASLConfig>,
) -> Result<SaslAuthenticateResponse, Failure> {
    let name = Mechname::parse(mechanism.as_bytes()).map_err(Failure::lasting)?;
    let mut session = SASLClient::new(config.clone()).start_suggested(&[name]).map_err(Failure::lasting)?;
    let mut last: Option<SaslAuthenticateResponse> = None;
    loop {
        let (mut message, challenge) = (Vec::new(), last.as_ref().map(|last| &last.auth_bytes[..]));
        let state = session.step(challenge, &mut message).map_err(Failure::lasting)?;
        if state.has_sent_message() {
            last = Some(send(connection, message).await?);
        }
        if state.is_finished() {
            return Ok(last.unwrap_or_default());
        }
    }
}

/// OAUTHBEARER of RFC 7628. A broker refuses a token with a challenge that has the reason, and no error code.
async fn with_token(
    connection: &mut Connection,
    token: &str,
    extensions: &str,
) -> Result<SaslAuthenticateResponse, Failure> {
    let response = send(connection, format!("n,,\x01auth=Bearer {token}\x01{extensions}\x01").into_bytes()).await?;
    if response.auth_bytes.is_empty() {
        return Ok(response);
    }
    // The broker ends the login after this acknowledgement.
    let _ = send(connection, vec![1]).await;
    Err(Failure::lasting(format!(
        "the broker refuses the token: {:.200}",
        String::from_utf8_lossy(&response.auth_bytes)
    )))
}

#[test]
fn a_certificate_is_checked_against_the_host_without_its_port() {
    assert_eq!(
        ["[::1]:9094", "broker:9094"].map(|address| server_name(address).unwrap().to_str().into_owned()),
        ["::1", "broker"]
    );
}
