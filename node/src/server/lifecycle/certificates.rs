//! Reads certificates anew when their files change, for new connections; those that there are go on.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use starling_links::Links;
use starling_links::tls::{Credentials, read_certificates};
use starling_settings::Settings;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use crate::server::native::NativeServer;

/// Time between two looks at the files. New certificates are used that much later at most.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The contents of files; `None` for those that cannot be read.
type Contents = Vec<Option<Vec<u8>>>;

/// Watches the files of the settings for as long as the node runs.
pub async fn watch(settings: Settings, links: Arc<Links>, native: Arc<NativeServer>) {
    let (nodes, clients) = (&settings.server_encryption_options, &settings.client_encryption_options);
    if let Some(path) = nodes.certificate.as_deref().filter(|path| lacks_key_usage(path) == Some(true)) {
        tracing::warn!(
            "other nodes will refuse the certificate {}: its extended key usage needs both serverAuth and clientAuth",
            path.display()
        );
    }
    let node_files = existing([&nodes.certificate, &nodes.private_key, &nodes.authority]);
    let client_files = existing([&clients.certificate, &clients.private_key, &clients.authority]);
    let mut known = [read(&node_files).await, read(&client_files).await];
    let mut refused = known.clone();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let now = [read(&node_files).await, read(&client_files).await];
        for (kind, (name, renew)) in [
            (
                "nodes",
                &(|| Credentials::load(nodes).and_then(|new| links.renew(&new))) as &(dyn Fn() -> Result<()> + Sync),
            ),
            ("clients", &|| native.renew_certificates(clients)),
        ]
        .into_iter()
        .enumerate()
        {
            if now[kind] == known[kind] || now[kind] == refused[kind] {
                continue;
            }
            match renew() {
                Ok(()) => {
                    tracing::info!("new connections of {name} use the new certificate");
                    known[kind].clone_from(&now[kind]);
                }
                // Perhaps not all files are written yet.
                Err(error) => {
                    tracing::warn!("the certificate for {name} has changed and is not used: {error:#}");
                    refused[kind].clone_from(&now[kind]);
                }
            }
        }
    }
}

/// Whether a certificate is restricted to one side of a connection. A node both accepts connections and opens them.
/// `None` if the certificate is not restricted or cannot be read.
fn lacks_key_usage(path: &Path) -> Option<bool> {
    let chain = read_certificates(path).ok()?;
    let (_, certificate) = X509Certificate::from_der(chain.first()?).ok()?;
    let usage = certificate.extended_key_usage().ok()??.value;
    Some(!usage.server_auth || !usage.client_auth)
}

fn existing(files: [&Option<PathBuf>; 3]) -> Vec<PathBuf> {
    files.into_iter().flatten().cloned().collect()
}

async fn read(files: &[PathBuf]) -> Contents {
    let files = files.to_vec();
    let reading = tokio::task::spawn_blocking(move || files.iter().map(|file| std::fs::read(file).ok()).collect());
    reading.await.unwrap_or_default()
}
