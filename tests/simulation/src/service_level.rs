//! Some clients log in as a role with a service level. The oracles of their workloads then check that a refused request has no effect.

use std::sync::Arc;

use starling_assembly::Node;
use starling_assembly::client::{ClientRequest, Session};
use starling_catalog::auth::{Role, Roles};
use starling_cluster::ChangeRequest;
use starling_cql_lite::ast::service_level::LevelStatement;
use starling_cql_lite::parser::parse_level_statement;

use crate::world::{Phase, World};

const ROLE: &str = "team";

impl World {
    /// Asks a node to create the role, with a level that has these options.
    pub(crate) fn limit_role(&mut self, node: usize, options: &'static str) {
        let Some(running) = self.machines[node].life.as_ref().map(|life| life.node.clone()) else { return };
        self.trace.add_line(self.now(), format_args!("node {node} is asked for a service level with {options}"));
        let request = ChangeRequest::service_levels(options, move |metadata| {
            let (mut roles, mut levels) = (Roles::clone(&metadata.roles), metadata.service_levels().clone());
            roles
                .by_name
                .insert(ROLE.into(), Arc::new(Role { can_login: true, is_superuser: true, ..Role::default() }));
            for text in [
                "DROP SERVICE LEVEL IF EXISTS own",
                &format!("CREATE SERVICE LEVEL own WITH {options}"),
                &format!("ATTACH SERVICE LEVEL own TO {ROLE}"),
            ] {
                let Some(Ok(LevelStatement::Change(change))) = parse_level_statement(text) else { panic!("{text}") };
                levels = levels.after(&change, &roles, ROLE)?;
            }
            Ok((roles, levels))
        });
        running.epoch_log.change(request, Box::new(|_| ()));
        self.carry_out(node);
    }

    /// A new session of the role, for a script or every other client. A prepared statement needs the session that has prepared it.
    pub(crate) fn session_of_role(&self, node: &Node, client: usize, request: &ClientRequest) -> Option<Session> {
        let is_chosen = self.phase == Phase::Faults
            && (self.clients[client].is_scripted || client % 2 == 1)
            && matches!(request, ClientRequest::Query { .. } | ClientRequest::Batch { .. });
        let (cluster, session) = (
            node.cluster_state().filter(|cluster| is_chosen && cluster.metadata.roles.get(ROLE).is_some())?,
            Session::closed(),
        );
        session.log_in(&cluster, ROLE, None, false).ok()?;
        self.clients[client].session.keyspace().inspect(|keyspace| session.set_keyspace(keyspace));
        node.open_account(&session).map(|_| session)
    }
}
