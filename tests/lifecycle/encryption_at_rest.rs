//! Encrypted files: turned on for a node that has data, given a new key, and kept with the keys that they need.

use std::fs;
use std::path::Path;

use starling_driver::Session;

use super::data::{connect, is_there, make_table, write};
use crate::harness::{Cluster, Node, admin_ok, wait_until};

/// A part of each value that `write` stores.
const SECRET: &[u8] = b"value 1";

/// Names of the files below a directory that hold it.
fn telling(folder: &Path) -> Vec<String> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            names.extend(telling(&path));
        } else if fs::read(&path).is_ok_and(|file| file.windows(SECRET.len()).any(|part| part == SECRET)) {
            names.push(path.display().to_string());
        }
    }
    names
}

async fn write_some(session: &Session, keys: std::ops::Range<i64>) {
    for key in keys {
        write(session, key).await.unwrap();
    }
}

/// Restarts the node with these keys, and waits until its own files have no other.
fn restart_with(node: &mut Node, keys_file: &Path, keys: &[&str]) {
    fs::write(keys_file, keys.join("\n")).unwrap();
    node.stop();
    node.start();
    wait_until("all files have the new key", || {
        let said = admin_ok(node.address, &["encryption"]);
        let (newest, others): (Vec<&str>, Vec<&str>) = said.lines().skip(1).partition(|row| row.contains("new files"));
        // The number of files is in the second column. A row without a key says "not encrypted", and has no number there.
        newest.len() == 1 && others.iter().all(|row| row.split_whitespace().nth(1) == Some("0"))
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_are_encrypted_and_get_new_keys() {
    let mut cluster = Cluster::new("encryption-at-rest");
    let (settings, keys_file) = (cluster.folder().join("node.yaml"), cluster.folder().join("keys"));
    fs::write(&settings, "").unwrap();
    let node = cluster.prepare(&["--config", settings.to_str().unwrap()]);
    let address = cluster.add_prepared(node).address;
    let session = connect(&cluster).await;
    make_table(&session, 1).await;
    write_some(&session, 1..20).await;
    assert!(admin_ok(address, &["encryption"]).contains("not encrypted"));
    assert!(!telling(&cluster.nodes()[0].data_dir).is_empty(), "the test looks in the wrong way");

    let (old, new) = ("0a".repeat(32), "0b".repeat(32));
    fs::write(&settings, format!("storage_encryption_options: {{keys_file: {}}}", keys_file.display())).unwrap();
    restart_with(cluster.node(0), &keys_file, &[&old]);
    let session = connect(&cluster).await;
    write_some(&session, 20..40).await;
    admin_ok(address, &["snapshot", "--name", "kept"]);
    assert_eq!(telling(&cluster.nodes()[0].data_dir), [""; 0]);

    restart_with(cluster.node(0), &keys_file, &[&new, &old]);
    assert!(admin_ok(address, &["encryption"]).contains("snapshots: kept"));
    let kept = cluster.nodes()[0].data_dir.join("snapshots/kept");
    let said = admin_ok(address, &["restore", kept.to_str().unwrap(), "life", "--into", "before"]);
    assert!(said.contains("Restored 1 table, 39 partitions"), "{said}");

    // Only the snapshot still needs the old key.
    restart_with(cluster.node(0), &keys_file, &[&new]);
    let session = connect(&cluster).await;
    for key in 1..40 {
        assert!(is_there(&session, key).await);
    }

    cluster.node(0).stop();
    fs::write(&keys_file, old).unwrap();
    let refused = cluster.node(0).refused();
    assert!(refused.contains("is encrypted with the key") && refused.contains("which is missing"), "{refused}");
}
