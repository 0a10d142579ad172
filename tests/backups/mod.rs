//! Backups: their manifests, damage to their files, uploads and restores.

mod advice;
mod automatic;
mod clones;
mod damage;
mod incomplete;
mod keys;
mod parallel;
mod released;
mod restores;
mod schedule;
mod uploads;

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use starling_ring::ConsistencyLevel::Quorum;
use starling_storage::engine::Engine;
use starling_storage::engine::rocks::{RocksEngine, RocksSettings};

use crate::faults::draw::Draw;
use crate::harness::process::{self, Running};
use crate::harness::{Cluster, Exposition, Node, program, wait_until};
use crate::log::client::Client;
use crate::log::object_store::ObjectStore;

/// Adds `count` nodes that have these environment variables.
fn add_nodes(cluster: &mut Cluster, count: usize, environment: &[(&str, &str)]) {
    for _ in 0..count {
        let mut node = cluster.prepare(&[]);
        environment.iter().for_each(|(name, value)| node.set_environment(name, value));
        cluster.add_prepared(node);
    }
}

/// A cluster whose nodes use a mock object store, with explicit credentials.
fn with_store(name: &str, count: usize, more: &[(&str, &str)]) -> (Cluster, ObjectStore) {
    let mut cluster = Cluster::new(name);
    let store = ObjectStore::start(cluster.address(9));
    let own = store.environment();
    let environment: Vec<(&str, &str)> = own.iter().map(|(name, value)| (*name, value.as_str())).collect();
    add_nodes(&mut cluster, count, &[&environment, more].concat());
    (cluster, store)
}

fn run(address: Ipv4Addr, statements: impl IntoIterator<Item = impl AsRef<str>>) {
    let mut client = Client::connect(address);
    for statement in statements {
        client.query(statement.as_ref(), Quorum).unwrap();
    }
}

fn create_keyspace(address: Ipv4Addr, name: &str, replicas: usize) {
    let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}");
    run(address, [format!("CREATE KEYSPACE {name} WITH replication = {replication}")]);
}

/// Creates a keyspace with the table `t`.
pub fn create(address: Ipv4Addr, keyspace: &str, replicas: usize) {
    create_keyspace(address, keyspace, replicas);
    run(address, [format!("CREATE TABLE {keyspace}.t (k int PRIMARY KEY, v text)")]);
}

pub fn insert(address: Ipv4Addr, table: &str, keys: Range<u32>) {
    run(address, keys.map(|key| format!("INSERT INTO {table} (k, v) VALUES ({key}, 'value {key}')")));
}

/// Inserts rows that take 100 kB in a blob file.
fn insert_large(address: Ipv4Addr, table: &str, keys: Range<u32>) {
    let mut draw = Draw::of(keys.start.into());
    let mut text = || (0..129_000).map(|_| char::from(b'0' + draw.below(75) as u8)).collect::<String>();
    run(address, keys.map(|key| format!("INSERT INTO {table} (k, v) VALUES ({key}, '{}')", text())));
}

/// Restarts the node with all its rows in one sorted file of the last level, which no compaction will rewrite.
fn compact(node: &mut Node) {
    node.kill();
    RocksEngine::open(&node.data_dir, &RocksSettings::default()).unwrap().compact().unwrap();
    node.start();
}

pub fn keys(address: Ipv4Addr, table: &str) -> BTreeSet<u32> {
    let rows = Client::connect(address).query(&format!("SELECT k FROM {table}"), Quorum).unwrap();
    rows.iter().map(|row| u32::from_be_bytes(row[0].as_ref().unwrap()[..].try_into().unwrap())).collect()
}

fn metric(address: Ipv4Addr, name: &str) -> f64 {
    Exposition::of(address).value(name).unwrap_or_else(|| panic!("no metric {name}"))
}

fn wait_until_alive(addresses: &[Ipv4Addr]) {
    let sees_all = |address: &Ipv4Addr| metric(*address, "starling_members_alive") == addresses.len() as f64;
    wait_until("the nodes agree on which of them are alive", || addresses.iter().all(sees_all));
}

/// Starts `starling admin` without waiting for it.
fn start_admin(cluster: &Cluster, address: Ipv4Addr, arguments: &[&str]) -> Running {
    let mut command = Command::new(program());
    command.args(["admin", "--host", &address.to_string()]).args(arguments);
    process::start(command, cluster.folder(), "admin")
}

/// All files below a directory, sorted.
fn files(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths.into_iter().flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// The largest file below a directory that has this extension.
fn largest(directory: &Path, extension: &str) -> PathBuf {
    let found = files(directory).into_iter().filter(|path| path.extension().is_some_and(|own| own == extension));
    found.max_by_key(|path| path.metadata().unwrap().len()).unwrap()
}

/// Replaces `to` with a copy of `from` that shares no file with it.
pub fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    for file in files(from) {
        let target = to.join(file.strip_prefix(from).unwrap());
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        fs::copy(file, target).unwrap();
    }
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut content = fs::read(path).unwrap();
    change(&mut content);
    fs::write(path, content).unwrap();
}

fn flip_middle(content: &mut [u8]) {
    content[content.len() / 2] ^= 1;
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn file_name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}
