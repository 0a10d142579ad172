//! Keeps other users of the machine away from the node's files, and warns of keys that they can read.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rustix::fs::Mode;
use rustix::process::umask;
use starling_settings::Settings;

const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;
/// Marks a directory that all users share, such as /tmp.
const STICKY: u32 = 0o1000;

/// Makes the data directory private, and every file that this process creates from now on. The umask covers RocksDB's
/// files too, whose modes cannot be set otherwise.
pub(crate) fn restrict(settings: &Settings) {
    let directory = settings.data_dir();
    let mode = mode_of(directory).filter(|_| directory.is_dir());
    // A directory that admits its group but no others, as with mode 750, was set up so on purpose: for a backup tool, say.
    let admits_group = mode.is_some_and(|mode| mode & GROUP != 0 && mode & OTHERS == 0);
    let denied = if admits_group { Mode::WGRP | Mode::RWXO } else { Mode::RWXG | Mode::RWXO };
    umask(umask(denied) | denied);
    if let Some(mode) = mode.filter(|mode| mode & OTHERS != 0) {
        close_directory(directory, mode);
    }
    warn_of_readable_secrets(settings);
}

/// Closes a data directory that `mkdir` or an earlier release has created. This protects the files in it too.
fn close_directory(directory: &Path, mode: u32) {
    let (path, private) = (directory.display(), mode & !(GROUP | OTHERS));
    if mode & STICKY != 0 {
        tracing::warn!(
            "all users share the data directory {path} (mode {mode:o}): give the node a directory of its own"
        );
    } else if let Err(error) = fs::set_permissions(directory, Permissions::from_mode(private)) {
        tracing::warn!(
            "other users can enter the data directory {path} (mode {mode:o}), and the node cannot change that ({error}); \
             the files that it creates there are private"
        );
    } else {
        tracing::info!("changed the mode of the data directory {path} from {mode:o} to {private:o}");
    }
}

/// Access for the group causes no warning: Kubernetes gives a pod its secrets that way.
fn warn_of_readable_secrets(settings: &Settings) {
    for (setting, path) in [
        ("storage_encryption_options.keys_file", &settings.storage_encryption_options.keys_file),
        ("server_encryption_options.private_key", &settings.server_encryption_options.private_key),
        ("client_encryption_options.private_key", &settings.client_encryption_options.private_key),
        ("auth_superuser_password_file", &settings.auth_superuser_password_file),
    ] {
        let Some(path) = path else { continue };
        if let Some(mode) = mode_of(path).filter(|mode| mode & OTHERS != 0) {
            let path = path.display();
            tracing::warn!(
                "{setting}: {path} is open to all users of this machine (mode {mode:o}): run chmod 600 {path}"
            );
        }
    }
}

/// The permission bits; `None` if the file cannot be examined, which the code that opens it reports.
fn mode_of(path: &Path) -> Option<u32> {
    fs::metadata(path).ok().map(|metadata| metadata.permissions().mode() & 0o7777)
}
