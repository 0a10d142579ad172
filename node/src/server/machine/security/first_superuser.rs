//! The first superuser of a cluster whose clients log in. Its password comes from the settings, or is random and written to a
//! file that only this node's user can read.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use starling_assembly::Node;
use starling_catalog::auth::{Role, Roles, password};
use starling_cluster::{ChangeRequest, Metadata};
use starling_settings::Settings;
use tokio::sync::oneshot;

use super::passwords::{Passwords, random};

/// The file with a random password, in the data directory.
pub(crate) const PASSWORD_FILE: &str = "superuser_password";
/// Characters of a random password, which nobody mistakes for each other, and its length.
const CHARACTERS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
const LENGTH: usize = 26;
/// Time between two attempts, as long as the cluster can decide nothing or has nodes that know no roles.
const RETRY: Duration = Duration::from_millis(500);

/// Time between two looks whether the file is still needed.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The password of the first superuser, before it exists.
struct Planned {
    name: String,
    password: String,
    /// Where it was written, if it is random.
    file: Option<PathBuf>,
}

/// Creates the first superuser if there is no role yet. Returns once there is one.
///
/// # Errors
/// If a file cannot be read or written, or the password is empty.
pub async fn create(node: Weak<Node>, passwords: Arc<Passwords>, settings: Settings) -> Result<()> {
    let mut planned = None;
    // It may be stopped meanwhile.
    while let Some(node) = node.upgrade() {
        match node.cluster_state() {
            Some(cluster) if !cluster.metadata.roles.by_name.is_empty() => {
                return tokio::task::spawn_blocking(move || forget_old_file(&settings, &cluster.metadata)).await?;
            }
            Some(cluster) if cluster.metadata.can_have_roles() => {
                let plan = match planned.take() {
                    Some(plan) => plan,
                    None => plan(&settings)?,
                };
                propose(&node, &passwords, &plan).await?;
                planned = Some(plan);
            }
            _ => {}
        }
        let created = node.cluster_state().filter(|cluster| !cluster.metadata.roles.by_name.is_empty());
        if let Some((plan, cluster)) = planned.take_if(|_| created.is_some()).zip(created) {
            return tokio::task::spawn_blocking(move || tell(&plan, &cluster.metadata)).await?;
        }
        drop(node);
        tokio::time::sleep(RETRY).await;
    }
    Ok(())
}

/// Removes the file with a random password once that is changed.
pub async fn forget_file(node: Weak<Node>, settings: Settings) {
    let mut known = None;
    while settings.data_dir().join(PASSWORD_FILE).exists() {
        tokio::time::sleep(LOOK_EVERY).await;
        let Some(cluster) = node.upgrade().and_then(|node| node.cluster_state()) else { return };
        let role = cluster.metadata.roles.get(&settings.auth_superuser_name);
        let hash = role.and_then(|role| role.password_hash.clone());
        if known.as_ref() == Some(&hash) {
            continue;
        }
        known = Some(hash);
        let settings = settings.clone();
        let forgotten = tokio::task::spawn_blocking(move || forget_old_file(&settings, &cluster.metadata)).await;
        if let Ok(Err(error)) = forgotten {
            tracing::warn!("the file with an old password cannot be removed: {error:#}");
        }
    }
}

fn plan(settings: &Settings) -> Result<Planned> {
    let name = settings.auth_superuser_name.clone();
    if let Some(secret) = &settings.auth_superuser_password {
        return checked(Planned { name, password: secret.0.clone(), file: None });
    }
    if let Some(path) = &settings.auth_superuser_password_file {
        let text =
            fs::read_to_string(path).with_context(|| format!("auth_superuser_password_file {}", path.display()))?;
        return checked(Planned { name, password: text.trim_end_matches(['\r', '\n']).to_owned(), file: None });
    }
    // Written before the role exists: a node that ends in between must not leave a superuser whose password nobody knows.
    let path = settings.data_dir().join(PASSWORD_FILE);
    let password = match fs::read_to_string(&path) {
        Ok(written) if !written.trim().is_empty() => written.trim().to_owned(),
        _ => write_new(&path).with_context(|| path.display().to_string())?,
    };
    checked(Planned { name, password, file: Some(path) })
}

fn checked(planned: Planned) -> Result<Planned> {
    if planned.password.is_empty() {
        bail!("the password of {} (auth_superuser_password) is empty", planned.name);
    }
    Ok(planned)
}

fn write_new(path: &Path) -> Result<String> {
    let password: String =
        random::<LENGTH>()?.iter().map(|byte| char::from(CHARACTERS[usize::from(byte % 32)])).collect();
    let _ = fs::remove_file(path);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    writeln!(file, "{password}")?;
    file.sync_all()?;
    Ok(password)
}

async fn propose(node: &Node, passwords: &Passwords, planned: &Planned) -> Result<()> {
    let (tell, told) = oneshot::channel();
    passwords.hash(planned.password.clone(), Box::new(|hash| _ = tell.send(hash)));
    let hash = told.await??;
    let (tell, told) = oneshot::channel();
    let name = planned.name.clone();
    let request = ChangeRequest::roles(&format!("first superuser {name}"), false, move |metadata: &Metadata| {
        let mut roles = Roles::clone(&metadata.roles);
        if roles.by_name.is_empty() {
            let (created, password_hash) = (metadata.position.next(), Some(hash.clone()));
            let role = Role { created, can_login: true, is_superuser: true, password_hash, ..Role::default() };
            roles.by_name.insert(name.clone(), Arc::new(role));
        }
        Ok(roles)
    });
    node.epoch_log.change(request, Box::new(|outcome| _ = tell.send(outcome)));
    if let Ok(Err(error)) = told.await {
        tracing::info!("the first superuser cannot be created yet: {error:?}");
    }
    Ok(())
}

/// Says where the password is; or forgets it, if another node was faster.
fn tell(planned: &Planned, metadata: &Metadata) -> Result<()> {
    let hash = metadata.roles.get(&planned.name).and_then(|role| role.password_hash.as_deref());
    let is_own = hash.is_some_and(|hash| password::verify(&planned.password, hash));
    match &planned.file {
        Some(file) if is_own => {
            tracing::warn!(
                "clients log in: the first superuser is {}, its password is in {}",
                planned.name,
                file.display()
            );
        }
        Some(file) => fs::remove_file(file).with_context(|| file.display().to_string())?,
        None => tracing::info!("clients log in: the first superuser is {}", planned.name),
    }
    Ok(())
}

/// Removes the file once its password is not that of the superuser any more.
fn forget_old_file(settings: &Settings, metadata: &Metadata) -> Result<()> {
    let path = settings.data_dir().join(PASSWORD_FILE);
    let Ok(written) = fs::read_to_string(&path) else { return Ok(()) };
    let role = metadata.roles.get(&settings.auth_superuser_name);
    let hash = role.and_then(|role| role.password_hash.as_deref());
    if hash.is_some_and(|hash| password::verify(written.trim(), hash)) {
        return Ok(());
    }
    fs::remove_file(&path).with_context(|| path.display().to_string())
}
