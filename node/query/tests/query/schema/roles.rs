//! Names and password hashes of roles, and the permissions of statements about objects that cannot exist yet.

use std::collections::BTreeSet;
use std::sync::Arc;

use starling_catalog::auth::change::{RolesContext, apply};
use starling_catalog::auth::needed::check_schema_change;
use starling_catalog::auth::{Grants, Role, Roles, password};
use starling_catalog::schema::Schema;
use starling_cql_lite::protocol::error::CqlError;

use super::session::{Session, UNAUTHORIZED, parse};

pub fn roles() -> Roles {
    let mut roles = Roles::default();
    roles.by_name.insert("admin".to_owned(), Arc::new(Role { can_login: true, is_superuser: true, ..Role::default() }));
    roles
}

/// Runs a statement as a superuser, and returns its warnings.
fn run(roles: &mut Roles, cql: &str) -> Result<Vec<String>, CqlError> {
    run_in(&Session::new().schema, roles, cql)
}

pub fn run_in(schema: &Schema, roles: &mut Roles, cql: &str) -> Result<Vec<String>, CqlError> {
    let context = RolesContext {
        roles,
        schema,
        position: Role::default().created,
        datacenters: &BTreeSet::new(),
        actor: "admin",
        keyspace: None,
        password_hash: None,
    };
    let outcome = apply(&context, &parse(cql))?;
    *roles = outcome.roles;
    Ok(outcome.warnings)
}

#[test]
fn names_of_users_keep_their_case_and_names_of_roles_do_not() {
    let mut roles = roles();
    for cql in [
        "CREATE USER MixedCase",
        "CREATE ROLE MixedCase",
        "ALTER USER MixedCase SUPERUSER",
        "ADD IDENTITY Cert TO ROLE MixedCase",
    ] {
        run(&mut roles, cql).unwrap();
    }
    assert!(roles.is_superuser("MixedCase") && !roles.is_superuser("mixedcase"));
    assert_eq!(roles.identities["Cert"], "MixedCase");
    run(&mut roles, "DROP IDENTITY Cert").unwrap();
    run(&mut roles, "DROP USER MixedCase").unwrap();
    assert_eq!(roles.by_name.keys().collect::<Vec<_>>(), ["admin", "mixedcase"]);
}

#[test]
fn bcrypt_hashes_of_every_cost_are_accepted() {
    let mut roles = roles();
    let hash = |cost: u32| format!("$2a${cost:02}$JSJEMFm6GeaW9XxT5JIheuEtPvat6i7uKbnTcxX3c1wshIIsGyUtG");
    for cost in 4..=30 {
        let warnings =
            run(&mut roles, &format!("CREATE ROLE r{cost} WITH HASHED PASSWORD = '{}'", hash(cost))).unwrap();
        assert_eq!(warnings.len(), usize::from(cost > 18), "{warnings:?}");
    }
    assert!(run(&mut roles, &format!("CREATE ROLE r31 WITH HASHED PASSWORD = '{}'", hash(31))).is_err());
    // Checking this hash would take most of a day.
    assert!(!password::verify("x", &hash(30)));
}

/// Like Cassandra, Starling asks for no permission on an object that does not exist.
#[test]
fn a_statement_that_needs_no_permission_changes_nothing() {
    let mut roles = roles();
    run(&mut roles, "CREATE ROLE nobody").unwrap();
    let grants = Grants::of(&roles, "nobody").unwrap();
    let mut session = Session::new();
    for cql in [
        "DROP INDEX IF EXISTS x",
        "DROP MATERIALIZED VIEW IF EXISTS x",
        "ALTER MATERIALIZED VIEW IF EXISTS x WITH comment = ''",
        "DROP FUNCTION IF EXISTS x",
        "DROP AGGREGATE IF EXISTS x",
    ] {
        check_schema_change(&grants, &session.schema, &parse(cql), Some("ks")).unwrap();
        assert!(session.run(cql).change().is_none());
    }
}

#[test]
fn replacing_functions_and_creating_aggregates_need_further_permissions() {
    let function = "FUNCTION f (a int) CALLED ON NULL INPUT RETURNS int LANGUAGE java AS 'return a;'";
    for (cql, needed) in [
        (format!("CREATE {function}"), &["CREATE"][..]),
        (format!("CREATE OR REPLACE {function}"), &["CREATE", "ALTER"]),
        ("CREATE AGGREGATE a (int) SFUNC f STYPE int".to_owned(), &["CREATE", "EXECUTE"]),
    ] {
        let mut roles = roles();
        run(&mut roles, "CREATE ROLE dev").unwrap();
        let check = |roles: &Roles| {
            check_schema_change(&Grants::of(roles, "dev").unwrap(), &Schema::empty(), &parse(&cql), Some("ks"))
        };
        for permission in needed {
            assert_eq!(check(&roles).unwrap_err().code(), UNAUTHORIZED, "{cql} without {permission}");
            run(&mut roles, &format!("GRANT {permission} ON ALL FUNCTIONS IN KEYSPACE ks TO dev")).unwrap();
        }
        check(&roles).unwrap();
    }
}
