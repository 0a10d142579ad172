//! Sets the wall clocks of nodes ahead, and back.

use std::fs;
use std::path::PathBuf;

use super::{Cluster, Node, preload};

/// A clock that some nodes of a cluster share. It is right until [`WrongClock::set_ahead`] is called.
pub struct WrongClock {
    library: PathBuf,
    /// The clock is ahead by the length of this file, in seconds.
    switch: PathBuf,
}

impl WrongClock {
    /// Compiles the library that changes the clock.
    pub fn new(cluster: &Cluster) -> WrongClock {
        let library = preload::compile(cluster, "clock_ahead");
        WrongClock { library, switch: cluster.folder().join("ahead") }
    }

    /// Adds a node that uses this clock.
    pub fn add_node<'a>(&self, cluster: &'a mut Cluster) -> &'a mut Node {
        self.add_node_with(cluster, &[])
    }

    pub fn add_node_with<'a>(&self, cluster: &'a mut Cluster, arguments: &[&str]) -> &'a mut Node {
        let mut node = cluster.prepare(arguments);
        self.apply_to(&mut node);
        cluster.add_prepared(node)
    }

    /// Has a node use this clock from its next start on.
    pub fn apply_to(&self, node: &mut Node) {
        node.set_environment("LD_PRELOAD", self.library.to_str().unwrap());
        node.set_environment("CLOCK_AHEAD_FILE", self.switch.to_str().unwrap());
    }

    /// Sets the clock ten minutes ahead.
    pub fn set_ahead(&self) {
        self.set_ahead_by(600);
    }

    pub fn set_ahead_by(&self, lead_s: u64) {
        fs::File::create(&self.switch).unwrap().set_len(lead_s).unwrap();
    }

    pub fn correct(&self) {
        fs::remove_file(&self.switch).unwrap();
    }
}
