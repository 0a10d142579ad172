//! The statements that create the schema and the roles on the target. The target checks all of them before the first one runs.

use std::collections::{BTreeSet, HashMap, HashSet};

use starling_driver::{Batch, BatchKind, CqlError, DriverError, QueryOptions, Session};

use super::persevere;
use crate::language::quoted;

/// A request checks statements until it has this many, or this many bytes. The target takes twice as much.
const STATEMENTS_PER_CHECK: usize = 500;
const BYTES_PER_CHECK: usize = 512 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Keyspace,
    Type,
    Table,
    Index,
    View,
    Role,
    /// A role's permission, or its membership in another role. It has the name of the role that gets it.
    Grant,
}

/// An object's kind and name. The name of a type, table, index or view begins with its keyspace and a dot.
pub(super) type Id = (Kind, String);

pub(super) struct Object {
    pub id: Id,
    /// The statement of a role may contain a password hash, so it is never printed.
    pub statement: String,
    /// The objects that have to be created first.
    pub needs: Vec<Id>,
}

/// The target's reason to refuse an object.
pub(super) struct Refusal {
    pub id: Id,
    pub message: String,
    /// Whether the target could never create the object, unlike one for which a permission is missing.
    pub is_unsupported: bool,
}

impl Refusal {
    /// Names the object, the reason and the remedy.
    pub fn line(&self) -> String {
        let (noun, advice) = match self.id.0 {
            Kind::Keyspace => ("keyspace", "Use --replication-factor, or create the keyspace yourself"),
            Kind::Type => ("type", "Create the type yourself, or leave its keyspace out"),
            Kind::Table => ("table", "Create the table yourself, or name the other tables as arguments"),
            Kind::Index => ("index", "Create the index yourself"),
            Kind::View => ("materialized view", "Create the view yourself"),
            Kind::Role => ("role", "Create the role yourself, or use --no-roles"),
            Kind::Grant => ("grant to the role", "--no-roles skips the roles"),
        };
        format!("{noun} {}: {}. {advice}", self.id.1, self.message.trim_end_matches('.'))
    }
}

/// The statement for a keyspace with this many replicas in each datacenter.
pub(super) fn replicated(keyspace: &str, factor: u8) -> String {
    let replication = format!("{{'class': 'NetworkTopologyStrategy', 'replication_factor': {factor}}}");
    format!("CREATE KEYSPACE IF NOT EXISTS {} WITH replication = {replication}", quoted(keyspace))
}

/// The keyspaces, types, tables, indexes, views and roles that the target has.
pub(super) async fn existing(target: &Session) -> Result<HashSet<Id>, DriverError> {
    let keyspaces: Vec<(String,)> = target.cql("SELECT keyspace_name FROM system_schema.keyspaces", ()).all().await?;
    let mut found: HashSet<Id> = keyspaces.into_iter().map(|(name,)| (Kind::Keyspace, name)).collect();
    for (kind, query) in [
        (Kind::Type, "SELECT keyspace_name, type_name FROM system_schema.types"),
        (Kind::Table, "SELECT keyspace_name, table_name FROM system_schema.tables"),
        (Kind::Index, "SELECT keyspace_name, index_name FROM system_schema.indexes"),
        (Kind::View, "SELECT keyspace_name, view_name FROM system_schema.views"),
    ] {
        let names: Vec<(String, String)> = target.cql(query, ()).all().await?;
        found.extend(names.into_iter().map(|(keyspace, name)| (kind, format!("{keyspace}.{name}"))));
    }
    match target.query("LIST ROLES", &[], &QueryOptions::default()).await {
        // The target has no logins. The check then refuses each role.
        Err(DriverError::Server(CqlError::Unauthorized(_))) => {}
        roles => {
            for row in roles?.rows().iter() {
                found.insert((Kind::Role, row.get("role")?));
            }
        }
    }
    Ok(found)
}

/// An earlier run has granted the role.
fn is_repeated_grant(id: &Id, message: &str) -> bool {
    id.0 == Kind::Grant && message.starts_with(&format!("{} is a member of", id.1))
}

/// Has the target check the objects without creating them. Returns `None` if it is too old for that. An object that fails only
/// because its table or role has failed is not returned.
pub(super) async fn check(target: &Session, objects: &[&Object]) -> Result<Option<Vec<Refusal>>, DriverError> {
    let places: HashMap<&Id, usize> = objects.iter().enumerate().map(|(place, object)| (&object.id, place)).collect();
    let (mut refusals, mut next) = (Vec::<Refusal>::new(), 0);
    while next < objects.len() {
        // Each request also has the earlier objects that its own objects need.
        let (first, mut sent, mut bytes) = (next, BTreeSet::new(), 0);
        while next < objects.len() && sent.len() < STATEMENTS_PER_CHECK && bytes < BYTES_PER_CHECK {
            let mut wanted = vec![next];
            while let Some(place) = wanted.pop() {
                if sent.insert(place) {
                    bytes += objects[place].statement.len();
                    wanted.extend(objects[place].needs.iter().filter_map(|id| places.get(id)));
                }
            }
            next += 1;
        }
        let Some(errors) = rehearse(target, sent.iter().map(|place| objects[*place])).await? else { return Ok(None) };
        for (place, error) in sent.into_iter().zip(errors).filter(|(place, _)| *place >= first) {
            let (Object { id, needs, .. }, Some((code, message))) = (objects[place], error) else { continue };
            let is_cause =
                |refused: &Refusal| matches!(refused.id.0, Kind::Table | Kind::Role) && needs.contains(&refused.id);
            if !is_repeated_grant(id, &message) && !refusals.iter().any(is_cause) {
                let is_unsupported = ["0x2000", "0x2200", "0x2300"].contains(&code.as_str());
                refusals.push(Refusal { id: id.clone(), message, is_unsupported });
            }
        }
    }
    Ok(Some(refusals))
}

/// The code and message of each object's error.
async fn rehearse(
    target: &Session,
    objects: impl Iterator<Item = &Object>,
) -> Result<Option<Vec<Option<(String, String)>>>, DriverError> {
    let (mut batch, mut rows, mut count) = (Batch::new(BatchKind::Unlogged), Vec::new(), 0);
    for Object { id: (kind, name), statement, .. } in objects {
        batch.push(format!("EXPLAIN {statement}"));
        rows.push(count);
        count += 1;
        if *kind == Kind::Keyspace {
            // If the keyspace is refused, a keyspace with one replica stands in, so that its tables are checked too.
            batch.push(format!("EXPLAIN {}", replicated(name, 1)));
            count += 1;
        }
    }
    let options = QueryOptions::default().idempotent();
    let result = match persevere(|| target.batch(&batch, &options)).await {
        Err(DriverError::Server(CqlError::Syntax(_))) => return Ok(None),
        result => result?,
    };
    let answers = result.rows();
    let error = |row: usize| {
        let answer = answers.get(row).ok_or_else(|| DriverError::Protocol("a statement was not checked".to_owned()))?;
        Ok(answer.get::<Option<String>>("code")?.zip(answer.get::<Option<String>>("message")?))
    };
    rows.into_iter().map(error).collect::<Result<_, _>>().map(Some)
}

/// Runs the statements. Roles that exist keep their passwords and options, and get the permissions in addition.
pub(super) async fn create(target: &Session, objects: &[&Object]) -> Result<(), String> {
    for Object { id, statement, .. } in objects {
        match persevere(|| target.cql(statement.as_str(), ()).run()).await {
            Err(DriverError::Server(CqlError::Invalid(message))) if is_repeated_grant(id, &message) => {}
            Err(error) => {
                let refusal = Refusal { id: id.clone(), message: error.to_string(), is_unsupported: false };
                let shown = if id.0 == Kind::Role { "" } else { statement };
                return Err(format!("the target refuses the {}.\n{shown}", refusal.line()));
            }
            Ok(_) => {}
        }
    }
    Ok(())
}
