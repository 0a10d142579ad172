//! TLS with certificates and keys from memory.

#[path = "../../driver/examples/documented/tls.rs"]
mod example;

use std::fs;
use std::path::Path;

use starling_driver::{Session, SessionBuilder, TlsOptions};

use super::quic::{PASSWORD, start};
use crate::harness::Cluster;
use crate::harness::certificates::{Authority, For};

/// The PEM texts of the CA certificate, of a new client certificate, and of its key.
fn client_pem(authority: &Authority, directory: &Path) -> [String; 3] {
    let [certificate, key] = ["client.crt", "client.key"].map(|file| directory.join(file));
    authority.issue("a client", &[], For::Client, &certificate, &key);
    [&authority.certificate, &certificate, &key].map(|file| fs::read_to_string(file).unwrap())
}

/// As [`client_pem`], from a CA that no node knows.
fn unrelated_pem() -> [String; 3] {
    let directory = tempfile::tempdir().unwrap();
    client_pem(&Authority::new(&directory.path().join("ca.crt")), directory.path())
}

/// Builders for TCP and for QUIC.
fn builders(cluster: &Cluster, tls: TlsOptions) -> [SessionBuilder; 2] {
    let tcp = Session::builder(cluster.contact_points()).credentials("cassandra", PASSWORD).tls(tls);
    [tcp.clone(), tcp.quic()]
}

async fn assert_answers(session: Session) {
    assert_eq!(session.cql("SELECT key FROM system.local", ()).one::<(String,)>().await.unwrap().0, "local");
}

#[tokio::test]
async fn a_ca_from_memory_verifies_the_node_over_tcp_and_quic() {
    let mut cluster = Cluster::new("driver-pem-ca");
    let ca = fs::read_to_string(start(&mut cluster, "", &[]).certificate).unwrap();
    let [other_ca, ..] = unrelated_pem();
    for builder in builders(&cluster, TlsOptions::from_pem(format!("{other_ca}{ca}")).unwrap()) {
        assert_answers(builder.connect().await.unwrap()).await;
    }
    for builder in builders(&cluster, TlsOptions::from_pem(other_ca).unwrap()) {
        let error = builder.connect().await.unwrap_err().to_string();
        assert!(error.contains("certificate"), "{error}");
    }
}

#[tokio::test]
async fn a_client_certificate_from_memory_is_presented_over_tcp_and_quic() {
    let mut cluster = Cluster::new("driver-pem-client");
    let authority =
        start(&mut cluster, ", require_client_auth: true", &[("STARLING_AUTHENTICATOR", "AllowAllAuthenticator")]);
    let [ca, certificate, key] = client_pem(&authority, cluster.folder());
    for builder in builders(&cluster, TlsOptions::from_pem(&ca).unwrap()) {
        assert!(builder.connect().await.is_err(), "the node requires a certificate");
    }
    let both = format!("{key}{certificate}");
    for builder in builders(&cluster, TlsOptions::from_pem_with_certificate(&ca, &both, &both).unwrap()) {
        assert_answers(builder.connect().await.unwrap()).await;
    }
    let host = cluster.address(0).to_string();
    assert_answers(example::connect(&host, ca.as_bytes(), certificate.as_bytes(), key.as_bytes()).await.unwrap()).await;
}

#[test]
fn errors_name_the_wrong_input_and_never_quote_it() {
    let ([ca, certificate, key], [_, _, other_key]) = (unrelated_pem(), unrelated_pem());
    let (ca, certificate, key) = (ca.as_str(), certificate.as_str(), key.as_str());
    let section = |label: &str, body: &str| format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
    let (not_a_certificate, not_base64) = (section("CERTIFICATE", "AAAA"), section("PRIVATE KEY", "!!!!"));
    // Environment variables and secret stores often lose line breaks in these two ways.
    let (escaped, joined) = (key.replace('\n', "\\n"), key.lines().collect::<Vec<_>>().join(" "));
    let one_line = "private key: malformed PEM: BEGIN and END must each be on a line of their own";
    let cases: [([&str; 3], &str); 9] = [
        (["", certificate, key], "CA certificate: no certificate in PEM format"),
        ([&not_a_certificate, certificate, key], "CA certificate: invalid certificate: BadEncoding"),
        ([ca, key, certificate], "client certificate: no certificate in PEM format"),
        ([ca, &not_a_certificate, key], "client certificate: invalid certificate: BadEncoding"),
        ([ca, certificate, certificate], "private key: no unencrypted private key in PEM format"),
        ([ca, certificate, &not_base64], "private key: malformed PEM: invalid base64"),
        ([ca, certificate, &escaped], one_line),
        ([ca, certificate, &joined], one_line),
        (
            [ca, certificate, &other_key],
            "private key: the key does not belong to the first certificate of the client's chain",
        ),
    ];
    for ([ca, certificate, key], message) in cases {
        assert_eq!(TlsOptions::from_pem_with_certificate(ca, certificate, key).unwrap_err().to_string(), message);
    }
}

#[test]
fn debug_output_does_not_contain_the_private_key() {
    let [ca, certificate, key] = unrelated_pem();
    let tls = TlsOptions::from_pem_with_certificate(ca, certificate, key).unwrap();
    let shown = "TlsOptions { server_name: None, .. }";
    assert_eq!(format!("{tls:?}"), shown);
    assert!(format!("{:?}", Session::builder(["db"]).tls(tls)).contains(shown));
}
