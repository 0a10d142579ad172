//! Backups with damaged, missing and foreign files.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::{
    add_nodes, change, copy, create, create_keyspace, file_name, files, flip_middle, insert, keys, largest, run, text,
    wait_until_alive,
};
use crate::faults::draw::Draw;
use crate::harness::{Cluster, admin, admin_ok, admin_refused};

/// Takes the backups `monday` and `tuesday` of `three.t` (three replicas) and `one.t` (one replica). Tuesday's tables have
/// the keys 10 to 149, and most rows and deletions of `three.t` are on only two replicas.
fn back_up_two_nights(cluster: &mut Cluster, location: &Path) {
    add_nodes(cluster, 3, &[("STARLING_HINTED_HANDOFF_ENABLED", "false"), ("STARLING_ANTI_ENTROPY_ENABLED", "false")]);
    let all = [0, 1, 2].map(|index| cluster.address(index));
    for (keyspace, replicas) in [("three", 3), ("one", 1)] {
        create(all[0], keyspace, replicas);
        insert(all[0], &format!("{keyspace}.t"), 0..30);
    }
    admin_ok(all[0], &["snapshot", "--name", "monday", "--to", text(location)]);
    for down in 0..3u32 {
        cluster.node(down as usize).kill();
        let coordinator = all[(down as usize + 1) % 3];
        insert(coordinator, "three.t", 30 + 40 * down..70 + 40 * down);
        run(
            coordinator,
            (0..10).filter(|key| key % 3 == down).map(|key| format!("DELETE FROM three.t WHERE k = {key}")),
        );
        cluster.node(down as usize).start();
        wait_until_alive(&all);
    }
    insert(all[0], "one.t", 30..150);
    run(all[0], (0..10).map(|key| format!("DELETE FROM one.t WHERE k = {key}")));
    admin_ok(all[0], &["snapshot", "--name", "tuesday", "--to", text(location)]);
    (0..3).for_each(|index| cluster.node(index).kill());
}

/// Damages one file of `backup`. Returns the file and what was done to it.
fn damage(backup: &Path, other_backup: &Path, draw: &mut Draw) -> (PathBuf, &'static str) {
    loop {
        let all = files(backup);
        // Most files are small tables; give the log and the manifests their share.
        let kind = [".sst", ".log", ".json", ""][draw.below(4) as usize];
        let all: Vec<&PathBuf> = all.iter().filter(|path| text(path).ends_with(kind)).collect();
        let file = all[draw.below(all.len() as u64) as usize].clone();
        let before = fs::read(&file).unwrap();
        let at = draw.below(before.len().max(1) as u64) as usize;
        let (how, after) = match draw.below(4) {
            0 if !before.is_empty() => {
                let mut flipped = before.clone();
                flipped[at] ^= 1 << draw.below(8);
                ("flipped", Some(flipped))
            }
            1 => ("cut", Some(before[..at].to_vec())),
            2 => {
                let others = files(&other_backup.join(file_name(file.parent().unwrap())));
                let alike: Vec<&PathBuf> =
                    others.iter().filter(|other| other.extension() == file.extension()).collect();
                let Some(other) = alike.get(draw.below(alike.len().max(1) as u64) as usize) else { continue };
                ("swapped", Some(fs::read(other).unwrap()))
            }
            _ => ("missing", None),
        };
        match after {
            Some(after) if after == before => continue,
            Some(after) => fs::write(&file, after).unwrap(),
            None => fs::remove_file(&file).unwrap(),
        }
        return (file, how);
    }
}

#[test]
fn a_backup_with_one_damaged_file_restores_exactly_or_is_refused() {
    let mut source = Cluster::new("backup-damage");
    let (location, backup) = (source.folder().join("location"), source.folder().join("damaged"));
    back_up_two_nights(&mut source, &location);
    let target = Cluster::of("backup-damage-target", 1);
    let (address, expected) = (target.address(0), (10..150).collect::<BTreeSet<u32>>());
    ["three", "one"].iter().for_each(|keyspace| create_keyspace(address, keyspace, 1));

    let (mut draw, mut restored, mut refused) = (Draw::new(), 0, 0);
    for round in 0..if std::env::var_os("STARLING_FULL_TESTS").is_some() { 600 } else { 24 } {
        copy(&location.join("tuesday"), &backup);
        let (file, how) = damage(&backup, &location.join("monday"), &mut draw);
        let names_it = |said: &str| said.contains(text(&file));
        let keyspace = ["three", "one"][round % 2];
        let output = admin(address, &["restore", text(&backup), keyspace]);
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let context = format!("{keyspace}, {} {how}: {said}", file.display());
        if output.status.success() {
            assert_eq!(keys(address, &format!("{keyspace}.t")), expected, "{context}");
            run(address, [format!("DROP TABLE {keyspace}.t")]);
            restored += 1;
        } else {
            assert!(names_it(&said), "{context}");
            assert!(
                keyspace == "one" || said.contains("mixes different snapshots"),
                "two replicas are intact: {context}"
            );
            refused += 1;
        }
        // This would fail if a refused restore had created its table.
        run(
            address,
            ["CREATE TABLE {}.t (k int PRIMARY KEY)", "DROP TABLE {}.t"].map(|one| one.replace("{}", keyspace)),
        );
        assert!(names_it(&admin_refused(address, &["verify-snapshot", text(&backup)])), "{context}");
    }
    println!("damaged backups: {restored} restored exactly, {refused} refused");
    assert!(restored > 0 && refused > 0);

    let intact = admin_ok(address, &["verify-snapshot", text(&location.join("tuesday"))]);
    assert!(intact.contains("can be restored: 2 tables in 3 checkpoints"), "{intact}");
    two_damaged_replicas_are_too_many(&target, &location.join("tuesday"), &backup);
    two_nights_cannot_be_mixed(&target, &location, &backup);
}

/// The third replica alone lacks rows that the other two had acknowledged.
fn two_damaged_replicas_are_too_many(target: &Cluster, intact: &Path, backup: &Path) {
    copy(intact, backup);
    let nodes = fs::read_dir(backup).unwrap().take(2);
    let logs: Vec<PathBuf> = nodes.map(|node| largest(&node.unwrap().path(), "log")).collect();
    logs.iter().for_each(|log| change(log, |content| flip_middle(content)));
    let said = admin_refused(target.address(0), &["restore", text(backup), "three"]);
    assert!(logs.iter().all(|log| said.contains(text(log))), "{said}");
    let said = admin_ok(target.address(0), &["restore", text(backup), "three", "--force"]);
    assert!(said.contains("Because of --force"), "{said}");
    assert!(keys(target.address(0), "three.t").range(30..).count() < 120, "each replica should lack some rows");
}

fn two_nights_cannot_be_mixed(target: &Cluster, location: &Path, backup: &Path) {
    copy(&location.join("tuesday"), backup);
    let node = fs::read_dir(backup).unwrap().next().unwrap().unwrap().file_name();
    copy(&location.join("monday").join(&node), &backup.join(&node));
    let said = admin_refused(target.address(0), &["restore", text(backup), "one", "--force"]);
    assert!(said.contains("mixes different snapshots") && said.contains(node.to_str().unwrap()), "{said}");
}

#[test]
fn a_node_refuses_to_start_on_a_damaged_backup() {
    let mut cluster = Cluster::of("backup-start", 1);
    let (address, backup) = (cluster.address(0), cluster.folder().join("backup"));
    create(address, "ks", 1);
    insert(address, "ks.t", 0..100);
    cluster.node(0).kill_and_restart();
    insert(address, "ks.t", 100..200);
    admin_ok(address, &["snapshot", "--name", "nightly"]);
    let node = cluster.node(0);
    node.kill();
    let data = node.data_dir.clone();
    copy(&data.join("snapshots/nightly"), &backup);
    type Damage = fn(&Path) -> PathBuf;
    let damages: [Damage; 5] = [
        |data| changed(largest(data, "log"), |content| content.truncate(content.len() / 2)),
        |data| changed(largest(data, "sst"), |content| content[10] ^= 1),
        |data| removed(largest(data, "log")),
        |data| removed(data.join("part.json")),
        |data| fs::copy(largest(data, "log"), data.join("999999.log")).map(|_| data.join("999999.log")).unwrap(),
    ];
    for damage in damages {
        copy(&backup, &data);
        let file = damage(&data);
        node.begin();
        assert!(node.ready_or_ended().is_some_and(|status| !status.success()), "it has started without {file:?}");
        assert!(node.log_tail().contains(text(&file)), "{}", node.log_tail());
        fs::write(&node.stderr_path, "").unwrap();
    }
    copy(&backup, &data);
    node.start();
    insert(address, "ks.t", 200..201);
    node.kill();
    // An earlier release that was started on a backup has left the manifest in the data directory.
    fs::copy(backup.join("part.json"), data.join("part.json")).unwrap();
    node.start();
    assert_eq!(keys(address, "ks.t").len(), 201);
}

fn changed(path: PathBuf, how: impl FnOnce(&mut Vec<u8>)) -> PathBuf {
    change(&path, how);
    path
}

fn removed(path: PathBuf) -> PathBuf {
    fs::remove_file(&path).unwrap();
    path
}

#[test]
fn a_snapshot_does_not_delete_the_snapshot_with_tmp_after_its_name() {
    let cluster = Cluster::of("backup-tmp", 1);
    let address = cluster.address(0);
    create(address, "ks", 1);
    insert(address, "ks.t", 0..3);
    admin_ok(address, &["snapshot", "--name", "nightly.tmp"]);
    admin_ok(address, &["snapshot", "--name", "nightly"]);
    let checkpoint = cluster.nodes()[0].data_dir.join("snapshots/nightly.tmp");
    admin_ok(address, &["restore", text(&checkpoint), "--into", "copy"]);
    assert_eq!(keys(address, "copy.t").len(), 3);
}

/// A write at LOCAL_QUORUM may be in no other datacenter, so a majority of all replicas is not enough.
#[test]
fn each_datacenter_needs_a_majority_of_its_replicas() {
    let mut cluster = Cluster::new("backup-datacenters");
    add_nodes(&mut cluster, 2, &[("STARLING_DATACENTER", "east")]);
    add_nodes(&mut cluster, 1, &[("STARLING_DATACENTER", "west")]);
    let (address, location) = (cluster.address(0), cluster.folder().join("location"));
    let keyspace = "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'east': 2, 'west': 1}";
    run(address, [keyspace, "CREATE TABLE ks.t (k int PRIMARY KEY)"]);
    admin_ok(address, &["snapshot", "--name", "nightly", "--to", text(&location)]);
    let west = cluster.nodes()[2].ready("host_id");
    fs::remove_dir_all(location.join("nightly").join(&west)).unwrap();
    let said = admin_refused(address, &["restore", text(&location.join("nightly")), "--into", "copy"]);
    assert!(said.contains(&west) && said.contains("could be lost"), "{said}");
}
