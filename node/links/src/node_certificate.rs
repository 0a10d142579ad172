//! Whether a certificate is a node's. The authority of the nodes may also sign certificates of clients and of other servers:
//! none of those may take part in the cluster.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;

use super::tls::CERTIFICATE_NAME;

/// Time within which the names of a certificate must be found to be those of the peer's address.
const LOOK_UP_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Maximum number of names that are looked up for one certificate.
const LOOK_UPS_MAX: usize = 8;

/// What a certificate says about its owner.
pub(super) struct NodeCertificate {
    subject: String,
    dns_names: Vec<String>,
    addresses: Vec<IpAddr>,
    /// Whether it is expressly one for servers.
    is_for_servers: bool,
}

impl NodeCertificate {
    /// Reads a certificate.
    pub fn parse(certificate: &CertificateDer<'_>) -> Result<Self> {
        let (_, certificate) = X509Certificate::from_der(certificate).context("the certificate cannot be read")?;
        let names = certificate.subject_alternative_name().ok().flatten();
        let names = names.as_ref().map(|names| names.value.general_names.as_slice()).unwrap_or_default();
        let dns_name = |name: &GeneralName<'_>| match name {
            GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
            _ => None,
        };
        let usage = certificate.extended_key_usage().ok().flatten();
        Ok(NodeCertificate {
            subject: certificate.subject().to_string(),
            dns_names: names.iter().filter_map(dns_name).collect(),
            addresses: names.iter().filter_map(address).collect(),
            is_for_servers: usage.is_some_and(|usage| usage.value.server_auth),
        })
    }

    /// All names, each as a server's name in TLS.
    pub fn server_names(&self) -> impl Iterator<Item = String> {
        // A name with a wildcard stands for any label there.
        let dns_names = self.dns_names.iter().map(|name| name.replacen('*', "a", 1));
        dns_names.chain(self.addresses.iter().map(ToString::to_string))
    }

    /// Whether it has one of these names. `*` in front stands for one label, as in `*.db.example.com`.
    fn has_one_of(&self, allowed: &[String]) -> bool {
        let is_allowed = |name: &str| allowed.iter().any(|pattern| matches(&pattern.to_ascii_lowercase(), name));
        self.dns_names.iter().any(|name| is_allowed(name))
            || self.addresses.iter().any(|address| is_allowed(&address.to_string()))
    }

    /// Checks that this is the certificate of a node at `remote`: by one of the names in `allowed`; or, if there are none, by the
    /// name that all nodes may have, or because it is that server's.
    ///
    /// # Errors
    /// Why it is none.
    pub async fn check(&self, remote: IpAddr, allowed: &[String]) -> Result<()> {
        let subject = &self.subject;
        if !allowed.is_empty() {
            if self.has_one_of(allowed) {
                return Ok(());
            }
            bail!(
                "the certificate of {subject} is no node's: none of its names ({}) is in server_encryption_options.node_names",
                self.server_names().collect::<Vec<_>>().join(", ")
            );
        }
        if self.has_one_of(&[CERTIFICATE_NAME.to_owned()]) {
            return Ok(());
        }
        if !self.is_for_servers {
            bail!(
                "the certificate of {subject} is a client's, not a node's: nodes need one with the name {CERTIFICATE_NAME}, or for \
                 servers (extended key usage serverAuth) with the node's own name or address"
            );
        }
        if self.addresses.contains(&remote) || self.is_name_of(remote).await {
            return Ok(());
        }
        bail!(
            "the certificate of {subject} is not that of a node at {remote}: its names are {}; \
             server_encryption_options.node_names can list those of all nodes",
            self.server_names().collect::<Vec<_>>().join(", ")
        )
    }

    /// Whether one of its names is looked up to this address.
    async fn is_name_of(&self, remote: IpAddr) -> bool {
        let look_up = async {
            for name in self.dns_names.iter().filter(|name| !name.contains('*')).take(LOOK_UPS_MAX) {
                let found = tokio::net::lookup_host((name.as_str(), 0)).await;
                if found.is_ok_and(|mut found| found.any(|found| found.ip().to_canonical() == remote)) {
                    return true;
                }
            }
            false
        };
        tokio::time::timeout(LOOK_UP_TIMEOUT, look_up).await.unwrap_or(false)
    }
}

fn address(name: &GeneralName<'_>) -> Option<IpAddr> {
    let GeneralName::IPAddress(bytes) = name else { return None };
    let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok().map(|address| address.to_canonical())
}

/// Whether a name is the pattern's.
fn matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_prefix("*.") {
        Some(domain) => name.split_once('.').is_some_and(|(first, rest)| !first.is_empty() && rest == domain),
        None => pattern == name,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair};

    use super::*;

    fn certificate(names: &[&str], usages: Vec<ExtendedKeyUsagePurpose>) -> NodeCertificate {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::CommonName, "somebody");
        params.extended_key_usages = usages;
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        NodeCertificate::parse(certificate.der()).unwrap()
    }

    #[tokio::test]
    async fn nodes_are_told_from_clients() {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let both = || vec![ServerAuth, ClientAuth];
        let home: IpAddr = "127.0.0.1".parse().unwrap();
        let listed = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        for (certificate, allowed, reason) in [
            (certificate(&["starling-node"], Vec::new()), listed(&[]), ""),
            (certificate(&["starling-node"], vec![ClientAuth]), listed(&[]), ""),
            (certificate(&["127.0.0.1"], both()), listed(&[]), ""),
            (certificate(&["localhost"], both()), listed(&[]), ""),
            (certificate(&["127.0.0.1"], vec![ClientAuth]), listed(&[]), "is a client's"),
            (certificate(&["127.0.0.1"], Vec::new()), listed(&[]), "is a client's"),
            (certificate(&["127.0.0.2"], both()), listed(&[]), "not that of a node at 127.0.0.1"),
            (certificate(&[], both()), listed(&[]), "not that of a node"),
            (certificate(&["a.db.example.com"], Vec::new()), listed(&["*.DB.example.com"]), ""),
            (certificate(&["127.0.0.2"], both()), listed(&["127.0.0.2"]), ""),
            (certificate(&["b.a.db.example.com"], both()), listed(&["*.db.example.com"]), "node_names"),
            (certificate(&["starling-node"], both()), listed(&["db1.example.com"]), "node_names"),
        ] {
            let outcome = certificate.check(home, &allowed).await.map_err(|error| error.to_string());
            let names: Vec<String> = certificate.server_names().collect();
            match outcome {
                Ok(()) => assert_eq!(reason, "", "{names:?} {allowed:?}"),
                Err(error) => assert!(!reason.is_empty() && error.contains(reason), "{names:?}: {error}"),
            }
        }
    }
}
