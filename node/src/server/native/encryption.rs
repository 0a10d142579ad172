//! TLS for clients, configured by `client_encryption_options`.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use bytes::BytesMut;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use starling_cql_lite::protocol::frame::{HEADER_BYTES, LOWEST_VERSION, SUPPORTED_VERSIONS};
use starling_cql_lite::protocol::response::write_error;
use starling_cql_lite::protocol::{CqlError, ResponseHead};
use starling_links::tls::{expiry_s, read_certificates};
use starling_settings::ClientEncryptionOptions;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;

/// First byte of a TLS connection (a handshake record). No protocol version of CQL begins with it.
pub(in crate::server) const TLS_HANDSHAKE: u8 = 22;

/// The TLS configuration for client connections.
#[derive(Clone)]
pub(in crate::server) struct ClientTls {
    pub acceptor: TlsAcceptor,
    /// The same certificates and checks for QUIC.
    pub quic: Arc<quinn::ServerConfig>,
    /// When the certificate expires, in seconds since 1970.
    pub certificate_expiry_s: Option<i64>,
}

/// Builds the TLS configuration; `None` if TLS is not enabled. With `takes_certificates`, clients may present a
/// certificate even if `require_client_auth` is off.
pub(in crate::server) fn acceptor(
    options: &ClientEncryptionOptions,
    takes_certificates: bool,
) -> Result<Option<ClientTls>> {
    if !options.enabled {
        return Ok(None);
    }
    let (Some(certificate), Some(key)) = (&options.certificate, &options.private_key) else {
        bail!("client_encryption_options needs certificate and private_key when it is enabled");
    };
    let chain: Vec<CertificateDer<'static>> = read_certificates(certificate)?;
    let key = PrivateKeyDer::from_pem_file(key).with_context(|| format!("private key {}", key.display()))?;
    #[expect(deprecated, reason = "decision 2 keeps the provider `ring`")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = rustls::ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .context("client_encryption_options")?;
    let builder = match (options.require_client_auth || takes_certificates, &options.authority) {
        (true, Some(authority)) => {
            let mut roots = RootCertStore::empty();
            for certificate in read_certificates(authority)? {
                roots.add(certificate).context("client_encryption_options: authority")?;
            }
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            let verifier = if options.require_client_auth { verifier } else { verifier.allow_unauthenticated() };
            builder.with_client_cert_verifier(verifier.build()?)
        }
        (true, None) => bail!("client_encryption_options: require_client_auth needs authority"),
        (false, _) => builder.with_no_client_auth(),
    };
    let certificate_expiry_s = expiry_s(&chain);
    let config = builder.with_single_cert(chain, key).context("client_encryption_options")?;
    let quic = Arc::new(starling_cql_quic::server_config(config.clone())?);
    Ok(Some(ClientTls { acceptor: TlsAcceptor::from(Arc::new(config)), quic, certificate_expiry_s }))
}

/// Answers the first request of a client without TLS with a CQL error. Drivers would take a TLS alert for a frame of
/// protocol version 21.
pub(super) async fn refuse_plaintext(mut stream: TcpStream) -> std::io::Result<()> {
    let mut header = [0; HEADER_BYTES];
    stream.read_exact(&mut header).await?;
    let [version, _, stream_high, stream_low, ..] = header;
    let version = if SUPPORTED_VERSIONS.contains(&version) { version } else { LOWEST_VERSION };
    let head = ResponseHead::new(version, i16::from_be_bytes([stream_high, stream_low]));
    let message = "This port requires TLS, and the client has connected without it: enable TLS (SSL) in the client";
    let mut response = BytesMut::new();
    write_error(&mut response, &head, &CqlError::Protocol(message.to_owned()));
    stream.write_all(&response).await?;
    stream.shutdown().await?;
    // Closing a socket with unread bytes resets the connection, which may discard the response.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
}

/// The identities in a client's certificate: first the URIs among its subject alternative names (such as SPIFFE IDs),
/// then its common name with the prefix `CN=`.
pub(in crate::server) fn identities(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else { return Vec::new() };
    let names = certificate.subject_alternative_name().ok().flatten();
    let uris = names.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match name {
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        _ => None,
    });
    let common_names = certificate.subject().iter_common_name().filter_map(|name| name.as_str().ok());
    uris.chain(common_names.map(|name| format!("CN={name}"))).collect()
}
