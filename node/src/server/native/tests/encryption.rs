//! TLS on the clients' port.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::BytesMut;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use starling_assembly::NodeConfig;
use starling_cql_lite::protocol::client::encode_request;
use starling_cql_lite::protocol::frame::Opcode;
use starling_settings::ClientEncryptionOptions;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio_rustls::TlsConnector;

use super::fixture::{TestNode, serve, startup};
use crate::server::native::{ListenAddress, encryption};

/// Files of a certificate authority, and of a certificate for `localhost` that it has signed.
struct Files {
    directory: tempfile::TempDir,
}

impl Files {
    fn new() -> Files {
        let directory = tempfile::tempdir().expect("a directory");
        let ca_key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = params.self_signed(&ca_key).expect("signed");
        let issuer = Issuer::new(params, ca_key);
        let key = KeyPair::generate().expect("a key");
        let params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
        let certificate = params.signed_by(&key, &issuer).expect("signed");
        let write = |name: &str, text: String| std::fs::write(directory.path().join(name), text).expect("written");
        write("ca.pem", authority.pem());
        write("node.pem", certificate.pem());
        write("node.key", key.serialize_pem());
        Files { directory }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn options(&self) -> ClientEncryptionOptions {
        ClientEncryptionOptions {
            enabled: true,
            certificate: Some(self.path("node.pem")),
            private_key: Some(self.path("node.key")),
            authority: Some(self.path("ca.pem")),
            ..ClientEncryptionOptions::default()
        }
    }

    /// A client that trusts the CA, with or without a certificate of its own.
    fn connector(&self, with_certificate: bool) -> TlsConnector {
        let certificates = |path: &Path| -> Vec<CertificateDer<'static>> {
            CertificateDer::pem_file_iter(path).expect("a file").collect::<Result<_, _>>().expect("certificates")
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(&self.path("ca.pem")));
        #[expect(deprecated, reason = "decision 2 keeps the provider `ring`")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots);
        let config = if with_certificate {
            let key = PrivateKeyDer::from_pem_file(self.path("node.key")).expect("a key");
            builder
                .with_client_auth_cert(certificates(&self.path("node.pem")), key)
                .expect("the key matches the certificate")
        } else {
            builder.with_no_client_auth()
        };
        TlsConnector::from(Arc::new(config))
    }
}

/// Opens another listen address of the node.
async fn open(served: &TestNode, options: &ClientEncryptionOptions) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let tls = encryption::acceptor(options, false).expect("valid options");
    let tls = Some(std::sync::Arc::new(parking_lot::RwLock::new(tls)));
    let listen_address = ListenAddress { address, tls, accepts_plaintext: options.optional };
    let server = served.server.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            server.serve(stream, &listen_address, &Handle::current());
        }
    });
    address
}

/// Sends STARTUP; returns the opcode of the response.
async fn start(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> std::io::Result<u8> {
    let mut frame = BytesMut::new();
    encode_request(&mut frame, 4, 1, false, &startup()).expect("short");
    stream.write_all(&frame).await?;
    let mut header = [0; 9];
    stream.read_exact(&mut header).await?;
    Ok(header[4])
}

async fn start_with_tls(address: SocketAddr, connector: &TlsConnector) -> std::io::Result<u8> {
    let stream = TcpStream::connect(address).await?;
    let name = ServerName::try_from("localhost").expect("a name");
    start(connector.connect(name, stream).await?).await
}

async fn start_without_tls(address: SocketAddr) -> std::io::Result<u8> {
    start(TcpStream::connect(address).await?).await
}

const READY: u8 = Opcode::Ready as u8;

#[tokio::test]
async fn a_tls_port_refuses_plaintext_unless_tls_is_optional() {
    let (served, files) = (serve(NodeConfig::default()).await, Files::new());
    let connector = files.connector(false);
    let strict = open(&served, &files.options()).await;
    assert_eq!(start_with_tls(strict, &connector).await.expect("TLS"), READY);
    assert_ne!(start_without_tls(strict).await.ok(), Some(READY));
    let optional = ClientEncryptionOptions { optional: true, ..files.options() };
    let lenient = open(&served, &optional).await;
    assert_eq!(start_with_tls(lenient, &connector).await.expect("TLS"), READY);
    assert_eq!(start_without_tls(lenient).await.expect("plain"), READY);
    // Without TLS, the first byte of a TLS handshake is an unsupported protocol version.
    assert!(start_with_tls(served.address, &connector).await.is_err());
}

#[tokio::test]
async fn require_client_auth_refuses_clients_without_a_certificate() {
    let (served, files) = (serve(NodeConfig::default()).await, Files::new());
    let options = ClientEncryptionOptions { require_client_auth: true, ..files.options() };
    let address = open(&served, &options).await;
    assert_eq!(start_with_tls(address, &files.connector(true)).await.expect("TLS"), READY);
    assert!(start_with_tls(address, &files.connector(false)).await.is_err());
    let without = ClientEncryptionOptions { authority: None, ..options };
    assert!(encryption::acceptor(&without, false).is_err(), "client certificates cannot be verified without a CA");
}
