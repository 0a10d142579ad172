//! TLS between nodes: always TLS 1.3, with certificates on both sides.
//!
//! Certificates come from the files in `server_encryption_options`, or else from the development authority.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use quinn::congestion::CubicConfig;
use quinn::crypto::rustls::HandshakeData;
use rcgen::{CertificateParams, DnType, KeyPair};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{DigitallySignedStruct, RootCertStore, SignatureScheme};
use starling_format::FormatVersion;
use starling_message::Lane;
use starling_settings::ServerEncryptionOptions;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::authority;
use super::node_certificate::NodeCertificate;
use super::reset::ResetSecret;

/// A name that every node's certificate may have. Others are certificates for a node's own name or address
/// (`node_certificate`). Which node it is, its greeting says.
pub const CERTIFICATE_NAME: &str = "starling-node";
/// ALPN protocol of connections whose greetings name the sender's newest format version.
const ALPN: &[u8] = b"starling/2";
/// ALPN protocol of the first release, whose greetings know only format version 1.
const ALPN_OF_VERSION_1: &[u8] = b"starling/1";
/// Initial congestion window in bytes. The usual ten packets would make a large first answer wait for several round
/// trips. From one packet to half of a usual socket buffer (208 KiB), which would drop the rest.
const INITIAL_WINDOW_BYTES: u64 = 96 << 10;

/// How long a node waits for a packet of its own that can carry an acknowledgement. A separate packet wakes both nodes. The repeat of
/// a lost last packet waits this long too. 2 to 25 ms.
const ACK_DELAY: Duration = Duration::from_millis(10);

/// Maximum amount that is on its way on one lane, in bytes. All lanes together may have as much each, so that gossip never
/// waits for room that rows take.
const LANE_WINDOW_BYTES: u32 = 8 << 20;
const LANES: u32 = Lane::ALL.len() as u32;

/// Maximum number of handshakes that wait to be processed; further ones are refused. More than a cluster needs whose
/// nodes start at once.
const INCOMING_MAX: usize = 256;
/// Maximum size of buffered packets in bytes, for one of these handshakes and for all.
const INCOMING_BYTES_MAX: u64 = 64 << 10;
const INCOMING_BYTES_TOTAL_MAX: u64 = 4 << 20;

/// A node's certificate and key, and the authorities that it trusts.
pub struct Credentials {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    roots: Arc<RootCertStore>,
    /// Secret for stateless resets; survives restarts.
    reset: ResetSecret,
    /// Names that nodes' certificates must have, if there are any.
    node_names: Vec<String>,
    /// Whether the development authority has signed the certificate.
    pub(super) is_for_development: bool,
}

impl Credentials {
    /// Loads the files that the settings name, or creates a certificate of the development authority.
    pub fn load(options: &ServerEncryptionOptions) -> Result<Self> {
        match (&options.certificate, &options.private_key, &options.authority) {
            (Some(certificate), Some(key), Some(authority)) => {
                let credentials = Self::from_files(certificate, key, authority)?;
                Ok(Credentials { node_names: options.node_names.clone(), ..credentials })
            }
            (None, None, None) => Self::for_development(&authority::usable_dir()?),
            _ => bail!("server_encryption_options needs certificate, private_key and authority together"),
        }
    }

    fn from_files(certificate: &Path, key: &Path, authority: &Path) -> Result<Self> {
        let chain = read_certificates(certificate)?;
        let key = PrivateKeyDer::from_pem_file(key).with_context(|| format!("private key {}", key.display()))?;
        let reset = ResetSecret::new(key.secret_der());
        Self::assemble(chain, key, &read_certificates(authority)?, reset)
    }

    /// Creates a new certificate of the authority in `dir`; creates the authority if there is none.
    pub fn for_development(dir: &Path) -> Result<Self> {
        let (issuer, secret) =
            authority::open(dir).with_context(|| format!("development authority in {}", dir.display()))?;
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new(vec![CERTIFICATE_NAME.to_string()])?;
        params.distinguished_name.push(DnType::CommonName, CERTIFICATE_NAME);
        let certificate = params.signed_by(&key, &issuer)?;
        let key = PrivateKeyDer::try_from(key.serialize_der()).map_err(|e| anyhow::anyhow!("own key: {e}"))?;
        let authorities = read_certificates(&authority::certificate_path(dir))?;
        let credentials =
            Self::assemble(vec![certificate.der().clone()], key, &authorities, ResetSecret::new(&secret))?;
        Ok(Credentials { is_for_development: true, ..credentials })
    }

    fn assemble(
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        authorities: &[CertificateDer<'static>],
        reset: ResetSecret,
    ) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        for authority in authorities {
            roots.add(authority.clone()).context("authority certificate")?;
        }
        Ok(Credentials { chain, key, roots: Arc::new(roots), reset, node_names: Vec::new(), is_for_development: false })
    }

    /// The secret for stateless resets, by which the others learn of this node's restart.
    pub(super) fn reset(&self) -> &ResetSecret {
        &self.reset
    }

    /// Names that nodes' certificates must have, if there are any.
    pub(super) fn node_names(&self) -> &[String] {
        &self.node_names
    }

    /// When its certificate expires, in seconds since 1970.
    pub(super) fn expiry_s(&self) -> Option<i64> {
        expiry_s(&self.chain)
    }

    /// QUIC settings for accepting and making connections, for a node that uses format versions up to `newest`.
    pub fn quic(&self, newest: FormatVersion) -> Result<(quinn::ServerConfig, quinn::ClientConfig)> {
        let is_newer = newest > FormatVersion::OLDEST;
        let protocols: Vec<Vec<u8>> =
            is_newer.then_some(ALPN).into_iter().chain([ALPN_OF_VERSION_1]).map(<[u8]>::to_vec).collect();
        #[expect(deprecated, reason = "decision 2 keeps the provider `ring`")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(self.roots.clone(), provider.clone()).build()?;
        let mut server = rustls::ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.chain.clone(), self.key.clone_key())?;
        server.alpn_protocols = protocols.clone();
        let chain = WebPkiServerVerifier::builder_with_provider(self.roots.clone(), provider.clone()).build()?;
        let mut client = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyNameVerifier(chain)))
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())?;
        client.alpn_protocols = protocols;
        let transport = Arc::new(transport()?);
        let mut server =
            quinn::ServerConfig::with_crypto(Arc::new(quinn::crypto::rustls::QuicServerConfig::try_from(server)?));
        server.transport_config(transport.clone());
        server
            .max_incoming(INCOMING_MAX)
            .incoming_buffer_size(INCOMING_BYTES_MAX)
            .incoming_buffer_size_total(INCOMING_BYTES_TOTAL_MAX);
        let mut client = quinn::ClientConfig::new(Arc::new(quinn::crypto::rustls::QuicClientConfig::try_from(client)?));
        client.transport_config(transport);
        Ok((server, client))
    }
}

/// Checks everything about a server's certificate but whose name it has: that is checked with the same rule on both sides, once
/// the connection stands.
#[derive(Debug)]
struct AnyNameVerifier(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for AnyNameVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        // With one of its own names, only the rest can be wrong.
        let own = NodeCertificate::parse(end_entity).ok();
        let own = own.and_then(|own| own.server_names().find_map(|name| ServerName::try_from(name).ok()));
        let server_name = own.as_ref().unwrap_or(server_name);
        self.0.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

/// The newest format version that both nodes can use, according to the ALPN protocol.
pub(super) fn newest_format(connection: &quinn::Connection, own: FormatVersion) -> FormatVersion {
    let data = connection.handshake_data().and_then(|data| data.downcast::<HandshakeData>().ok());
    let is_newer = data.is_some_and(|data| data.protocol.as_deref() == Some(ALPN));
    if is_newer { own } else { FormatVersion::OLDEST }
}

/// The largest packet on a path with jumbo frames. quinn passes up to ten packets to the kernel at once, and those must fit into 64 KiB.
pub(crate) const PACKET_BYTES_MAX: u16 = 6_500;

/// QUIC settings for use within and between datacenters. The defaults are for the Internet, with an initial round-trip
/// time of 333 ms.
fn transport() -> Result<quinn::TransportConfig> {
    let mut ack_frequency = quinn::AckFrequencyConfig::default();
    ack_frequency.ack_eliciting_threshold(10u32.into());
    ack_frequency.max_ack_delay(Some(ACK_DELAY));
    let mut congestion = CubicConfig::default();
    congestion.initial_window(INITIAL_WINDOW_BYTES);
    let mut discovery = quinn::MtuDiscoveryConfig::default();
    discovery.upper_bound(PACKET_BYTES_MAX);
    let mut transport = quinn::TransportConfig::default();
    transport
        .mtu_discovery_config(Some(discovery))
        .initial_rtt(Duration::from_millis(5))
        .max_idle_timeout(Some(Duration::from_secs(6).try_into()?))
        .keep_alive_interval(Some(Duration::from_secs(1)))
        .ack_frequency_config(Some(ack_frequency))
        .congestion_controller_factory(Arc::new(super::congestion::Factory(Arc::new(congestion))))
        // Without it a stream that has begun is sent to its end first, whatever its priority.
        .send_fairness(true)
        .stream_receive_window(LANE_WINDOW_BYTES.into())
        .receive_window((LANE_WINDOW_BYTES * LANES).into())
        .send_window(u64::from(LANE_WINDOW_BYTES * LANES))
        .max_concurrent_bidi_streams(8u32.into())
        .max_concurrent_uni_streams(0u32.into());
    Ok(transport)
}

/// Reads the certificates in a PEM file.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let certificates: Vec<_> = CertificateDer::pem_file_iter(path)
        .with_context(|| format!("certificate {}", path.display()))?
        .collect::<Result<_, _>>()
        .with_context(|| format!("certificate {}", path.display()))?;
    if certificates.is_empty() {
        bail!("{} holds no certificate", path.display());
    }
    Ok(certificates)
}

/// When the first certificate of a chain expires, in seconds since 1970.
pub fn expiry_s(chain: &[CertificateDer<'_>]) -> Option<i64> {
    let expiry =
        |certificate| X509Certificate::from_der(certificate).map(|(_, it)| it.validity().not_after.timestamp());
    chain.iter().filter_map(|certificate| expiry(certificate).ok()).min()
}
