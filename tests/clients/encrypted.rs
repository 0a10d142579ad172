//! A cluster whose clients have to speak TLS and show a certificate.

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

use crate::harness::Cluster;
use crate::harness::certificates::{Authority, For};

/// The nodes, and what clients need.
pub struct EncryptedCluster {
    pub cluster: Cluster,
    /// The authority of everybody's certificates, PEM.
    pub authority: PathBuf,
    /// A client's certificate, PEM.
    pub certificate: PathBuf,
    /// Its private key, PEM.
    pub private_key: PathBuf,
}

impl EncryptedCluster {
    /// Three nodes with certificates for their addresses, which want one of their clients.
    pub fn start(name: &str) -> EncryptedCluster {
        EncryptedCluster::start_with(name, "  require_client_auth: true\n")
    }

    /// The same with other settings, the first of which are of `client_encryption_options`.
    pub fn start_with(name: &str, settings: &str) -> EncryptedCluster {
        let mut cluster = Cluster::with_long_timeouts(name);
        let file = |name: &str| cluster.folder().join(name);
        let (authority, certificate, private_key) = (file("clients-ca.pem"), file("client.pem"), file("client.key"));
        let issuer = Authority::new(&authority);
        issuer.issue("a client", &[], For::Client, &certificate, &private_key);

        let [a, b, c, _] = cluster.prepare(&[]).address.octets();
        let addresses = [1, 2, 3].map(|node| Ipv4Addr::new(a, b, c, node).to_string());
        issuer.issue("a node", &addresses, For::Node, &file("node.pem"), &file("node.key"));
        let settings = format!(
            "client_encryption_options:\n  enabled: true\n  certificate: {}\n  private_key: {}\n  authority: {}\n{settings}",
            file("node.pem").display(),
            file("node.key").display(),
            authority.display()
        );
        let config = file("settings.yaml");
        fs::write(&config, settings).unwrap();
        for address in addresses {
            let started = cluster.add(&["--config", config.to_str().unwrap()]).address;
            assert_eq!(started.to_string(), address);
        }
        EncryptedCluster { cluster, authority, certificate, private_key }
    }

    /// Has a client trust the nodes.
    pub fn encrypt(&self, command: &mut Command) {
        command.env("TEST_TLS_AUTHORITY", &self.authority);
    }

    /// Has it show its certificate too.
    pub fn identify(&self, command: &mut Command) {
        self.encrypt(command);
        command.env("TEST_TLS_CERTIFICATE", &self.certificate).env("TEST_TLS_PRIVATE_KEY", &self.private_key);
    }
}
