//! Logs in over TLS. The driver's sessions with and without TLS have no public type in common, so that the script's steps go
//! without.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context, Result};
use cdrs_tokio::authenticators::StaticPasswordAuthenticatorProvider;
use cdrs_tokio::cluster::NodeRustlsConfigBuilder;
use cdrs_tokio::cluster::session::{RustlsSessionBuilder, SessionBuilder};
use cdrs_tokio::load_balancing::TopologyAwareLoadBalancingStrategy;
use cdrs_tokio::types::ByName;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::time::timeout;

use super::{PATIENCE, PORT};
use crate::script::{Settings, Tls};

/// Logs in with the settings' password or certificate, and prints the roles that are seen: a role without permissions sees
/// itself.
pub async fn print_roles(settings: &Settings, tls: &Tls) -> Result<()> {
    let first: IpAddr = settings.contact_points.first().context("no contact point")?.parse()?;
    // The driver looks for one name in all certificates: each has the addresses of all nodes.
    let mut nodes = NodeRustlsConfigBuilder::new(ServerName::IpAddress(first.into()), Arc::new(config(tls)?))
        .with_contact_point(SocketAddr::from((first, PORT)).into());
    if let Some((user, password)) = &settings.credentials {
        let login = StaticPasswordAuthenticatorProvider::new(user, password);
        nodes = nodes.with_authenticator_provider(Arc::new(login));
    }
    let balancing = TopologyAwareLoadBalancingStrategy::new(None, false);
    let session = RustlsSessionBuilder::new(balancing, nodes.build().await?).build();
    let session = timeout(PATIENCE, session).await.context("no session in time")??;
    let answer = timeout(PATIENCE, session.query("LIST ROLES")).await.context("no answer in time")??;
    for row in answer.response_body()?.into_rows().context("no rows")? {
        println!("{}", row.r_by_name::<String>("role")?);
    }
    Ok(())
}

fn config(tls: &Tls) -> Result<ClientConfig> {
    let mut trusted = RootCertStore::empty();
    for authority in CertificateDer::pem_file_iter(&tls.authority)? {
        trusted.add(authority?)?;
    }
    #[expect(deprecated, reason = "decision 2 keeps the provider `ring`")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(trusted);
    Ok(match &tls.certificate {
        Some((certificate, private_key)) => {
            let chain = CertificateDer::pem_file_iter(certificate)?.collect::<Result<_, _>>()?;
            config.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(private_key)?)?
        }
        None => config.with_no_client_auth(),
    })
}
