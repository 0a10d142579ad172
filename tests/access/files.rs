//! Other users of the machine cannot read a node's files.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::node_with_logins;
use crate::harness::{Cluster, Node, admin_ok};

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// The files and directories from `path` down that have one of these permission bits.
fn with_bits(path: &Path, bits: u32) -> Vec<PathBuf> {
    let below = fs::read_dir(path).into_iter().flatten().flat_map(|entry| with_bits(&entry.unwrap().path(), bits));
    below.chain((mode(path) & bits != 0).then(|| path.to_owned())).collect()
}

fn node_with_usual_umask(cluster: &Cluster) -> Node {
    let mut node = node_with_logins(cluster);
    node.set_launcher(&["sh", "-c", r#"umask 022 && exec "$@""#, "sh"]);
    node
}

#[test]
fn data_is_private_unless_the_directory_admits_its_group() {
    let cluster = Cluster::new("file-modes");
    let mut node = node_with_usual_umask(&cluster);
    node.start();
    admin_ok(node.address, &["snapshot", "--name", "private"]);
    node.stop();
    assert_eq!(with_bits(&node.data_dir, 0o077), Vec::<PathBuf>::new());

    // As an earlier release has left it.
    set_mode(&node.data_dir, 0o755);
    node.start();
    node.stop();
    assert_eq!(with_bits(&node.data_dir, 0o077), Vec::<PathBuf>::new());

    set_mode(&node.data_dir, 0o750);
    node.start();
    node.stop();
    assert_eq!((mode(&node.data_dir), mode(&node.data_dir.join("CURRENT"))), (0o750, 0o640));
}

#[test]
fn a_key_file_that_everybody_can_read_causes_a_warning() {
    let cluster = Cluster::new("key-modes");
    let keys = cluster.folder().join("data.keys");
    fs::write(&keys, "0a".repeat(32)).unwrap();
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_STORAGE_ENCRYPTION_OPTIONS", &format!("{{keys_file: {}}}", keys.display()));
    for (mode, is_warned) in [(0o440, false), (0o644, true)] {
        set_mode(&keys, mode);
        node.kill_and_restart();
        let log = fs::read_to_string(&node.stderr_path).unwrap();
        assert_eq!(log.contains(&format!("chmod 600 {}", keys.display())), is_warned, "{mode:o}: {log}");
    }
}
