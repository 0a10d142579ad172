//! Encrypted connections (TLS), and logging in with a certificate.

use std::borrow::Cow;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    self, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme, crypto,
};

use crate::error::DriverError;
use crate::options::ContactPoint;
use crate::resolve::host_name;

/// The name that errors use for CA certificates that were given in memory.
const CA_NAME: &str = "CA certificate";

/// How connections are encrypted, over TCP and over QUIC. The `Debug` output contains no keys or certificates.
#[derive(Clone)]
pub struct TlsOptions {
    config: Arc<ClientConfig>,
    verifier: Arc<WebPkiServerVerifier>,
    server_name: Option<ServerName<'static>>,
    checks_name: bool,
}

impl fmt::Debug for TlsOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsOptions").field("server_name", &self.server_name).finish_non_exhaustive()
    }
}

impl TlsOptions {
    /// Trusts nodes whose certificate is signed by a certificate authority in this PEM file. The certificate has to be
    /// valid for the node's address, or for the host name of one of the session's contact points.
    ///
    /// # Errors
    /// [`DriverError::Tls`] if the file cannot be read or has no certificate.
    pub fn new(authority: &Path) -> Result<Self, DriverError> {
        TlsOptions::with_roots(&Pem::read(authority)?, None)
    }

    /// The same, and presents the certificate (a PEM file with its chain) with this private key.
    ///
    /// # Errors
    /// [`DriverError::Tls`] if a file cannot be read, or the key is not the certificate's.
    pub fn with_certificate(authority: &Path, certificate: &Path, private_key: &Path) -> Result<Self, DriverError> {
        TlsOptions::with_roots(&Pem::read(authority)?, Some((&Pem::read(certificate)?, &Pem::read(private_key)?)))
    }

    /// As [`TlsOptions::new`], with one or more CA certificates as PEM text in memory.
    ///
    /// # Errors
    /// [`DriverError::Tls`] if the text has no certificate, or a malformed certificate.
    pub fn from_pem(ca: impl AsRef<[u8]>) -> Result<Self, DriverError> {
        TlsOptions::with_roots(&Pem::named(CA_NAME, ca.as_ref()), None)
    }

    /// As [`TlsOptions::with_certificate`], with PEM text in memory. The private key must not be encrypted. If one text
    /// contains both the certificate chain and the key, pass that text twice.
    ///
    /// ```no_run
    #[doc = include_str!("../examples/documented/tls.rs")]
    /// ```
    ///
    /// # Errors
    /// [`DriverError::Tls`] if an input is malformed, or the key does not belong to the certificate. The message begins
    /// with the name of the input: `CA certificate`, `client certificate` or `private key`.
    pub fn from_pem_with_certificate(
        ca: impl AsRef<[u8]>,
        certificate: impl AsRef<[u8]>,
        private_key: impl AsRef<[u8]>,
    ) -> Result<Self, DriverError> {
        let certificate = Pem::named("client certificate", certificate.as_ref());
        let private_key = Pem::named("private key", private_key.as_ref());
        TlsOptions::with_roots(&Pem::named(CA_NAME, ca.as_ref()), Some((&certificate, &private_key)))
    }

    /// Expects this name in all nodes' certificates, in place of their addresses.
    ///
    /// # Errors
    /// [`DriverError::Tls`] if it is no name.
    pub fn server_name(self, name: &str) -> Result<Self, DriverError> {
        let server_name = ServerName::try_from(name.to_owned()).map_err(|error| wrong(name, &error))?;
        Ok(TlsOptions { server_name: Some(server_name), ..self })
    }

    /// Accepts every certificate that the certificate authority has signed, whatever its names. That is for certificates without a
    /// subjectAltName, such as keytool's. Anybody with a certificate of that authority can then pose as a node.
    pub fn any_name(self) -> Self {
        TlsOptions { checks_name: false, ..self }.with_names(Vec::new())
    }

    fn with_roots(authority: &Pem<'_>, identity: Option<(&Pem<'_>, &Pem<'_>)>) -> Result<Self, DriverError> {
        let mut roots = RootCertStore::empty();
        for certificate in authority.certificates()? {
            roots.add(certificate).map_err(|error| authority.malformed_certificate(&error))?;
        }
        #[expect(deprecated, reason = "decision 2 keeps the provider `ring`")]
        let provider = Arc::new(crypto::ring::default_provider());
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build();
        let verifier = verifier.map_err(|error| wrong(&authority.name, &error))?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| wrong("TLS", &error))?
            .with_webpki_verifier(verifier.clone());
        let config = match identity {
            Some((certificate, key)) => {
                let configured = builder.with_client_auth_cert(certificate.certificates()?, key.private_key()?);
                configured.map_err(|error| match error {
                    rustls::Error::InvalidCertificate(_) => certificate.malformed_certificate(&error),
                    rustls::Error::InconsistentKeys(_) => {
                        wrong(&key.name, &"the key does not belong to the first certificate of the client's chain")
                    }
                    _ => wrong(&key.name, &error),
                })?
            }
            None => builder.with_no_client_auth(),
        };
        Ok(TlsOptions { config: Arc::new(config), verifier, server_name: None, checks_name: true })
    }

    /// Also accepts certificates for the host names of these contact points, unless [`TlsOptions::server_name`] is set.
    /// The names count for all nodes, because the driver knows the nodes that it discovers only by their addresses.
    pub(crate) fn for_contact_points(&self, contact_points: &[ContactPoint]) -> TlsOptions {
        let names = contact_points.iter().filter_map(host_name);
        let names: Vec<_> = names.filter_map(|name| ServerName::try_from(name.to_owned()).ok()).collect();
        if self.server_name.is_some() || names.is_empty() {
            return self.clone();
        }
        self.with_names(names)
    }

    fn with_names(&self, names: Vec<ServerName<'static>>) -> TlsOptions {
        let mut config = ClientConfig::clone(&self.config);
        let verifier = NamesOrAddress { verifier: self.verifier.clone(), names, checks_name: self.checks_name };
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        TlsOptions { config: Arc::new(config), ..self.clone() }
    }

    /// Opens a QUIC connection to a node.
    #[cfg(feature = "quic")]
    pub(crate) async fn connect_quic(
        &self,
        node: std::net::SocketAddr,
    ) -> std::io::Result<(starling_cql_quic::Reader, starling_cql_quic::Writer)> {
        let name = self.server_name.clone().unwrap_or_else(|| node.ip().to_canonical().into());
        let connection = starling_cql_quic::connect(node, &name.to_str(), ClientConfig::clone(&self.config)).await?;
        starling_cql_quic::client_halves(connection).await
    }

    /// Encrypts a connection to a node.
    ///
    /// # Errors
    /// [`DriverError::Tls`] if the node has no TLS, or a certificate that is not trusted.
    pub async fn connect(&self, socket: TcpStream) -> Result<TlsStream<TcpStream>, DriverError> {
        let failed = |error: std::io::Error| DriverError::Tls(error.to_string());
        let name = match &self.server_name {
            Some(name) => name.clone(),
            None => ServerName::from(socket.peer_addr().map_err(failed)?.ip().to_canonical()),
        };
        TlsConnector::from(self.config.clone()).connect(name, socket).await.map_err(|error| {
            match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(rustls::Error::InvalidMessage(_)) => {
                    wrong("the node does not answer with TLS on this port", &error)
                }
                _ => failed(error),
            }
        })
    }
}

/// Runs all of rustls's checks on a certificate, and accepts it if they pass for one of the names or for the address.
#[derive(Debug)]
struct NamesOrAddress {
    verifier: Arc<WebPkiServerVerifier>,
    names: Vec<ServerName<'static>>,
    checks_name: bool,
}

impl ServerCertVerifier for NamesOrAddress {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        address: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verify = |name: &ServerName<'_>| {
            match self.verifier.verify_server_cert(end_entity, intermediates, name, ocsp_response, now) {
                // rustls checks the name last, after the chain and the dates.
                Err(rustls::Error::InvalidCertificate(
                    CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
                )) if !self.checks_name => Ok(ServerCertVerified::assertion()),
                verified => verified,
            }
        };
        let mut first_error = None;
        for name in &self.names {
            match verify(name) {
                Ok(verified) => return Ok(verified),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        verify(address).map_err(|error| first_error.unwrap_or(error))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

/// PEM text, with the name that errors use for it.
struct Pem<'a> {
    name: String,
    text: Cow<'a, [u8]>,
}

impl<'a> Pem<'a> {
    fn named(name: &str, text: &'a [u8]) -> Self {
        Pem { name: name.to_owned(), text: text.into() }
    }

    fn read(path: &Path) -> Result<Self, DriverError> {
        let name = path.display().to_string();
        let text = std::fs::read(path).map_err(|error| wrong(&name, &pem::Error::Io(error)))?;
        Ok(Pem { name, text: text.into() })
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, DriverError> {
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&self.text).collect();
        let found = found.map_err(|error| self.malformed_pem(&error))?;
        if found.is_empty() { Err(wrong(&self.name, &"no certificate in PEM format")) } else { Ok(found) }
    }

    fn private_key(&self) -> Result<PrivateKeyDer<'static>, DriverError> {
        PrivateKeyDer::from_pem_slice(&self.text).map_err(|error| match error {
            pem::Error::NoItemsFound => wrong(&self.name, &"no unencrypted private key in PEM format"),
            error => self.malformed_pem(&error),
        })
    }

    /// The parser's own messages quote the faulty line. If a key has lost its line breaks, that line is the whole key.
    fn malformed_pem(&self, error: &pem::Error) -> DriverError {
        let reason = match error {
            pem::Error::MissingSectionEnd { .. } | pem::Error::IllegalSectionStart { .. } => {
                "malformed PEM: BEGIN and END must each be on a line of their own"
            }
            pem::Error::Base64Decode(_) => "malformed PEM: invalid base64",
            _ => "malformed PEM",
        };
        wrong(&self.name, &reason)
    }

    /// rustls calls every certificate a "peer certificate", which would wrongly point to the node.
    fn malformed_certificate(&self, error: &rustls::Error) -> DriverError {
        match error {
            rustls::Error::InvalidCertificate(reason) => wrong(&self.name, &format!("invalid certificate: {reason}")),
            _ => wrong(&self.name, error),
        }
    }
}

fn wrong(what: &str, reason: &dyn fmt::Display) -> DriverError {
    DriverError::Tls(format!("{what}: {reason}"))
}
