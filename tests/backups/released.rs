//! Backups that an earlier release has written, which have no checksums.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::{add_nodes, change, copy, create, create_keyspace, file_name, files, insert, keys, largest, run, text};
use crate::harness::{Cluster, admin_ok, admin_refused};

/// Adds the manifest that earlier releases upload with a checkpoint.
fn add_old_manifest(checkpoint: &Path) {
    let entry = |path: &Path| json!({ "name": file_name(path), "bytes": path.metadata().unwrap().len() });
    let listed: Vec<Value> = files(checkpoint).iter().map(|path| entry(path)).collect();
    fs::write(checkpoint.join("part.json"), json!({ "files": listed }).to_string()).unwrap();
}

#[test]
fn a_backup_of_version_5_is_checked_as_far_as_possible_and_restored() {
    let mut cluster = Cluster::new("backup-released");
    let keys_option = format!("{{keys_command: 'echo {}'}}", "5a".repeat(32));
    add_nodes(&mut cluster, 1, &[("STARLING_STORAGE_ENCRYPTION_OPTIONS", &keys_option)]);
    let (address, directory) = (cluster.address(0), cluster.folder());
    let packed =
        Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("tests/upgrade/released/version-5.tar.gz");
    assert!(Command::new("tar").arg("-xzf").arg(packed).arg("-C").arg(directory).status().unwrap().success());
    create_keyspace(address, "secured", 1);
    let backup = directory.join("backup");
    for has_manifests in [false, true] {
        let checkpoints = [1, 2, 3].map(|node| backup.join(node.to_string()));
        for (index, checkpoint) in checkpoints.iter().enumerate() {
            copy(&directory.join(format!("data-127.253.5.{}/snapshots/released", index + 1)), checkpoint);
            has_manifests.then(|| add_old_manifest(checkpoint));
        }
        let said = admin_ok(address, &["restore", text(&backup), "secured"]);
        assert!(said.contains("earlier release and has no checksums"), "{said}");
        assert!(said.contains("roles and their grants are left out"), "{said}");
        assert_eq!(keys(address, "secured.cards"), [1, 2].into());
        run(address, ["DROP TABLE secured.cards"]);

        let logs = checkpoints.each_ref().map(|checkpoint| largest(checkpoint, "log"));
        change(&logs[0], |content| content.truncate(content.len() - 3));
        change(&logs[1], |content| *content.last_mut().unwrap() ^= 1);
        fs::remove_file(&logs[2]).unwrap();
        let said = admin_refused(address, &["restore", text(&backup), "secured"]);
        assert!(said.contains("no intact checkpoint") && said.contains(file_name(&logs[0])), "{said}");
    }
}

#[test]
fn two_nights_without_manifests_cannot_be_mixed() {
    let cluster = Cluster::of("backup-released-mixed", 2);
    let (address, backup) = (cluster.address(0), cluster.folder().join("backup"));
    create(address, "ks", 1);
    for (index, name) in ["monday", "tuesday"].into_iter().enumerate() {
        insert(address, "ks.t", index as u32 * 20..index as u32 * 20 + 20);
        admin_ok(address, &["snapshot", "--name", name]);
        copy(&cluster.nodes()[index].data_dir.join("snapshots").join(name), &backup.join(name));
        admin_ok(address, &["drop-snapshot", name]);
        // A checkpoint of an earlier release has neither file.
        ["part.json", "CHECKPOINT"].iter().for_each(|file| _ = fs::remove_file(backup.join(name).join(file)));
    }
    let said = admin_refused(address, &["restore", text(&backup), "--into", "copy"]);
    assert!(said.contains("mixes different snapshots") && said.contains("backup/monday"), "{said}");
}
