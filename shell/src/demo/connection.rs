//! Keeps the demo's shell connected while nodes stop, start and begin to require logins.

use std::sync::Arc;

use serde_json::Value;
use starling_driver::{DriverError, SessionBuilder};

use super::{DemoCluster, DemoNode, NodeState, is_wrong_password};
use crate::error_text::Failure;
use crate::run::Shell;
use crate::settings::Settings;
use crate::{LoginArgs, ShellArgs};

const ONLY_IN_DEMO: &str = "This command belongs to the demo, and works only in the shell that starling demo opens. \
                            To inspect or operate another cluster, use starling admin.";

/// The shell's side of a demo.
#[derive(Clone)]
pub(crate) struct Demo {
    pub(super) cluster: Arc<dyn DemoCluster>,
    /// The number of the node that the shell talks to.
    pub(super) node: u8,
    /// The shell's role.
    pub(super) login: LoginArgs,
    /// The superuser, who reads the nodes' reports whatever the shell's role is.
    pub(super) superuser: LoginArgs,
}

/// The message for a role whose password is no longer the one that the demo knows.
fn ask_for_login(login: &LoginArgs) -> String {
    let role = login.username.as_deref().unwrap_or_default();
    format!("The password of {role} has changed. Run LOGIN {role} to give the demo the new password.")
}

impl Demo {
    pub(super) fn new(cluster: Arc<dyn DemoCluster>) -> Demo {
        let superuser = cluster.superuser().unwrap_or_default();
        let node = cluster.nodes().iter().find(|node| node.state != NodeState::Left).map_or(1, |node| node.number);
        Demo { cluster, node, login: superuser.clone(), superuser }
    }

    /// Follows the command LOGIN, which may also bring a new password of the superuser.
    pub fn note_login(&mut self, role: &str, password: &str) {
        let (username, password) = (Some(role.to_owned()), Some(password.to_owned()));
        self.login = LoginArgs { username, password, ..LoginArgs::default() };
        if self.superuser.username == self.login.username {
            self.superuser = self.login.clone();
        }
    }

    pub(super) fn arguments(&self, node: &DemoNode) -> ShellArgs {
        let (host, login) = (node.address.to_string(), self.login.clone());
        ShellArgs { host, execute: None, file: None, keyspace: None, request_timeout: 10, login }
    }

    /// Opens sessions with this node, in the shell's role.
    pub(super) fn builder(&self, node: &DemoNode) -> Result<SessionBuilder, String> {
        Settings::of(&self.arguments(node).into()).map(|settings| settings.builder)
    }

    pub(super) fn node(&self, number: u8) -> Result<DemoNode, String> {
        let nodes = self.cluster.nodes();
        let count = nodes.len();
        let found = nodes.into_iter().find(|node| node.number == number);
        found.ok_or_else(|| format!("There is no node {number}. The last node is node {count}, and ADD NODE adds one."))
    }

    /// The nodes that have not left the cluster.
    pub(super) fn remaining_nodes(&self) -> Vec<DemoNode> {
        self.cluster.nodes().into_iter().filter(|node| node.state != NodeState::Left).collect()
    }

    pub(super) fn nodes_up(&self) -> Vec<DemoNode> {
        self.cluster.nodes().into_iter().filter(|node| node.state == NodeState::Up).collect()
    }

    /// Gets a report from a node's admin API.
    pub(super) async fn report(&self, number: u8, path: &'static str) -> Result<Value, String> {
        let (cluster, login) = (self.cluster.clone(), self.superuser.clone());
        let asking = tokio::task::spawn_blocking(move || cluster.report(number, path, &login));
        let report = asking.await.map_err(|error| error.to_string())?;
        report.map_err(|error| if is_wrong_password(&error) { ask_for_login(&self.superuser) } else { error })
    }
}

impl Shell {
    pub(super) fn the_demo(&self) -> Result<Demo, Failure> {
        self.demo.clone().ok_or_else(|| ONLY_IN_DEMO.into())
    }

    /// In a demo, connects anew if the shell's node has stopped or restarted. The shell stays with its node if that is up.
    pub(crate) async fn follow_demo(&mut self) -> Result<(), Failure> {
        let Some(mut demo) = self.demo.clone() else { return Ok(()) };
        let up = demo.nodes_up();
        let own = up.iter().find(|node| node.number == demo.node);
        if own.is_some() && self.session.is_connected() {
            return Ok(());
        }
        let node = own.or(up.first()).ok_or_else(|| {
            let first = demo.remaining_nodes().first().map_or(1, |node| node.number);
            format!("No node is up. START NODE {first} starts the first node.")
        })?;
        // The settings change even if the login fails, so that LOGIN reaches this node.
        (self.settings.builder, self.settings.host) = (demo.builder(node)?, node.address.to_string());
        self.settings.role.clone_from(&demo.login.username);
        self.logins += 1;
        match self.reconnect().await {
            Err(error) if is_wrong_password(&error.to_string()) => return Err(ask_for_login(&demo.login).into()),
            connected => connected?,
        }
        if demo.node != node.number {
            self.tell(&format!("The shell now talks to node {}.", node.number));
            demo.node = node.number;
            self.demo = Some(demo);
        }
        Ok(())
    }

    /// Keeps the keyspace, unless it has been dropped.
    async fn reconnect(&mut self) -> Result<(), DriverError> {
        let mut session = self.settings.builder.clone().connect_to_node().await?;
        if let Some(keyspace) = self.session.keyspace().map(crate::language::quoted)
            && let Err(error) = session.query(&format!("USE {keyspace}"), &Default::default()).await
        {
            eprintln!("Warning: the keyspace {keyspace} is no longer in use: {error}");
        }
        self.session = session;
        Ok(())
    }
}
