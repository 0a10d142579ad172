//! State of a client's connection: who has logged in, and the keyspace that USE has set.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use starling_catalog::auth::{ANONYMOUS, Grants};
use starling_cluster::LogPosition;
use starling_cql_lite::protocol::error::CqlError;

use super::described::Described;
use crate::shared::cluster_state::ClusterState;
use crate::shared::workloads::RoleAccount;

/// State of a client's connection.
#[derive(Default)]
pub struct Session {
    keyspace: Mutex<Option<Arc<str>>>,
    login: Mutex<Login>,
    /// Where the client is.
    address: Option<IpAddr>,
    pub(crate) described: Mutex<Described>,
    /// Set by [`Node::open_account`](crate::Node::open_account).
    pub(crate) account: OnceLock<Arc<RoleAccount>>,
}

/// Whether somebody has logged in.
#[derive(Default)]
enum Login {
    /// Nobody has to.
    #[default]
    NotNeeded,
    /// Somebody has to.
    Missing,
    Done(User),
}

struct User {
    role: Arc<str>,
    /// Position of the log entry that created the role.
    created: LogPosition,
    address: Option<IpAddr>,
    /// Whether it may do everything, whatever was granted to it.
    is_unrestricted: bool,
    /// What the role may do, as of a position of the log.
    grants: Option<(LogPosition, Arc<Grants>)>,
}

impl Session {
    /// A session in which somebody has to log in first.
    pub fn closed() -> Self {
        Session { login: Mutex::new(Login::Missing), ..Session::default() }
    }

    /// The same for a client at this address.
    #[must_use]
    pub fn from(self, address: Option<IpAddr>) -> Self {
        Session { address, ..self }
    }

    /// Where the client is, if that is known.
    pub fn address(&self) -> Option<IpAddr> {
        self.address
    }

    /// The keyspace of the last USE, if there was one.
    pub fn keyspace(&self) -> Option<Arc<str>> {
        self.keyspace.lock().clone()
    }

    /// Sets the session's keyspace.
    pub fn set_keyspace(&self, keyspace: &str) {
        *self.keyspace.lock() = Some(Arc::from(keyspace));
    }

    /// Notes that a client has proved to be this role. If it `is_unrestricted`, permissions do not matter.
    ///
    /// # Errors
    /// `Unauthorized` if the role may not log in, or not here, or not from this address.
    pub fn log_in(
        &self,
        cluster: &ClusterState,
        role: &str,
        address: Option<IpAddr>,
        is_unrestricted: bool,
    ) -> Result<(), CqlError> {
        let created = cluster.metadata.roles.get(role).map(|role| role.created).unwrap_or_default();
        let mut user = User { role: Arc::from(role), created, address, is_unrestricted, grants: None };
        user.current(cluster)?;
        *self.login.lock() = Login::Done(user);
        Ok(())
    }

    /// The role that has logged in.
    pub fn role(&self) -> Option<String> {
        self.user().map(|role| role.to_string())
    }

    /// The same, without a copy.
    pub(crate) fn user(&self) -> Option<Arc<str>> {
        match &*self.login.lock() {
            Login::Done(user) => Some(user.role.clone()),
            Login::NotNeeded | Login::Missing => None,
        }
    }

    /// Whether somebody has logged in for whom permissions do not matter.
    pub(crate) fn is_unrestricted(&self) -> bool {
        matches!(&*self.login.lock(), Login::Done(user) if user.is_unrestricted)
    }

    /// Calls `act` with what the client may do at present.
    ///
    /// # Errors
    /// `Unauthorized` if it has to log in first, or its role is gone or restricted; and those of `act`.
    pub fn with_grants<T>(
        &self,
        cluster: &ClusterState,
        act: impl FnOnce(&Grants) -> Result<T, CqlError>,
    ) -> Result<T, CqlError> {
        match &mut *self.login.lock() {
            Login::NotNeeded => act(&ANONYMOUS),
            Login::Missing => Err(CqlError::Unauthorized("You have not logged in".into())),
            Login::Done(user) => act(user.current(cluster)?),
        }
    }
}

impl User {
    /// The role's permissions as of the cluster state's log entry.
    fn current(&mut self, cluster: &ClusterState) -> Result<&Grants, CqlError> {
        let position = cluster.metadata.position;
        if self.grants.as_ref().is_none_or(|(known, _)| *known != position) {
            self.grants = Some((position, self.look_up(cluster)?));
        }
        self.grants.as_ref().map(|(_, grants)| &**grants).ok_or_else(|| CqlError::Server("no grants".into()))
    }

    fn look_up(&self, cluster: &ClusterState) -> Result<Arc<Grants>, CqlError> {
        let name = &self.role;
        let refused = |message: String| Err(CqlError::Unauthorized(message));
        let grants = cluster.grants(name).filter(|grants| grants.created == self.created);
        let roles = &cluster.metadata.roles;
        let (Some(grants), Some(role)) = (grants, roles.get(name)) else {
            return refused(format!("Role {name} doesn't exist any more"));
        };
        if !role.can_login {
            return refused(format!("{name} is not permitted to log in"));
        }
        // Whoever can change the restrictions is not restricted.
        if grants.is_superuser {
            return Ok(grants);
        }
        if !role.datacenters.is_empty() && !role.datacenters.contains(&cluster.local_datacenter) {
            return refused(format!("You do not have access to this datacenter ({})", cluster.local_datacenter));
        }
        match self.address {
            Some(address) if !roles.allows_address(role, address) => {
                refused(format!("You do not have access from this IP {address}"))
            }
            None if !role.cidrs.is_empty() => refused("You do not have access from an unknown address".into()),
            _ if self.is_unrestricted => Ok(Arc::new(Grants::clone(&grants).with_everything())),
            _ => Ok(grants),
        }
    }
}
