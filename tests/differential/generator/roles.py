"""Statements on roles and permissions, and statements that need permissions.

All scenarios share the servers' roles. So each role's name starts with the scenario's keyspace, and each LIST is
limited to one of these roles or to a resource of the scenario. The actors keep their passwords and are never dropped.
"""

from random import Random

from steps import ACTORS, GROUPS, KEYSPACE, PASSWORD

FIXTURE = [
    "CREATE TABLE t (p int, c int, v int, m text MASKED WITH DEFAULT, PRIMARY KEY (p, c))",
    "INSERT INTO t (p, c, v, m) VALUES (1, 1, 1, 'secret')",
    f"CREATE ROLE {GROUPS[0]}",
]
CREATE_ACTORS = [f"CREATE ROLE {actor} WITH LOGIN = true AND PASSWORD = '{PASSWORD}'" for actor in ACTORS]
FINAL_QUERIES = [f"LIST {what} OF {role}" for what in ("ROLES", "ALL PERMISSIONS") for role in (*ACTORS, *GROUPS)]
_PERMISSIONS = (
    "ALL|ALL PERMISSIONS|SELECT|SELECT|MODIFY|MODIFY PERMISSION|CREATE|ALTER|DROP|AUTHORIZE|DESCRIBE|EXECUTE|UNMASK|"
    "SELECT_MASKED|SELECT, MODIFY"
).split("|")
_GUARDED = [
    "SELECT * FROM t",
    "SELECT p FROM t WHERE m = 'secret' ALLOW FILTERING",
    "SELECT count(*) FROM t2",
    "INSERT INTO t (p, c, v) VALUES (2, 1, 2)",
    "DELETE FROM t WHERE p = 2",
    "UPDATE t SET v = 3 WHERE p = 3 AND c = 1 IF v = 1",
    "BEGIN BATCH UPDATE t SET v = 4 WHERE p = 4 AND c = 1; DELETE FROM t2 WHERE p = 1; APPLY BATCH",
    "TRUNCATE t2",
    "CREATE TABLE t2 (p int PRIMARY KEY, v int)",
    "ALTER TABLE t2 WITH comment = 'changed'",
    "CREATE INDEX i ON t2 (v)",
    "DROP INDEX i",
    "DROP TABLE t2",
    "CREATE TYPE u (a int)",
    "ALTER TYPE u ADD b int",
    "DROP TYPE u",
    "DESCRIBE TABLES",
    f"SELECT table_name FROM system_schema.tables WHERE keyspace_name = '{KEYSPACE}'",
    "SELECT role FROM system_auth.roles WHERE role = 'missing'",
]


def statement(random: Random) -> tuple[str, str | None]:
    """A statement, and the role that runs it. None is the superuser."""
    form = random.choice([_role] * 2 + [_membership] * 2 + [_permission] * 5 + [_list] * 3 + [_guarded] * 7)
    is_actor = random.random() < (0.85 if form is _guarded else 0.3)
    return form(random), random.choice(ACTORS) if is_actor else None


def _maybe(random: Random, text: str, probability: float = 0.25) -> str:
    return text if random.random() < probability else ""


def _any_role(random: Random) -> str:
    return random.choice([*ACTORS, *ACTORS, *GROUPS])


def _role(random: Random) -> str:
    options = ["LOGIN = true", "LOGIN = false", "SUPERUSER = false", "ACCESS TO ALL DATACENTERS"]
    options += ["ACCESS TO DATACENTERS {'datacenter1'}", "ACCESS TO DATACENTERS {'missing'}", "OPTIONS = {'a': 1}"]
    options += ["HASHED PASSWORD = 'x'", random.choice(["SUPERUSER = true", "PASSWORD = 'other'", "LOGIN = true"])]
    chosen = " AND ".join(random.sample(options, random.choice([1, 1, 2])))
    name = random.choice(GROUPS)
    name = f"'{name}'" if random.random() < 0.2 else name
    new, old = _maybe(random, "IF NOT EXISTS "), _maybe(random, "IF EXISTS ")
    forms = [f"CREATE ROLE {new}{name}{_maybe(random, f' WITH {chosen}', 0.5)}"] * 3
    forms += [f"ALTER ROLE {old}{name} WITH {chosen}", f"DROP ROLE {old}{name}", f"DROP USER {old}{name}"]
    forms += [f"CREATE USER {new}{name}{_maybe(random, ' NOSUPERUSER')}", f"ALTER USER {old}{name} NOSUPERUSER"]
    return random.choice(forms)


def _membership(random: Random) -> str:
    granted, member = random.choice([*GROUPS, *GROUPS, ACTORS[0]]), _any_role(random)
    return random.choice([f"GRANT {granted} TO {member}"] * 2 + [f"REVOKE {granted} FROM {member}"])


def _own_resource(random: Random) -> str:
    data = ["t", "t", "TABLE t2", f"{KEYSPACE}.t", f"KEYSPACE {KEYSPACE}", f"ALL TABLES IN KEYSPACE {KEYSPACE}"]
    others = [f"ROLE {random.choice(GROUPS)}", f"ALL FUNCTIONS IN KEYSPACE {KEYSPACE}", "KEYSPACE missing"]
    return random.choice(data * 2 + others)


def _permission(random: Random) -> str:
    shared = ["ALL KEYSPACES", "ALL ROLES", "ALL FUNCTIONS", "ALL MBEANS"]
    resource = random.choice(shared) if random.random() < 0.15 else _own_resource(random)
    verb, preposition = random.choice([("GRANT", "TO"), ("REVOKE", "FROM")])
    return f"{verb} {random.choice(_PERMISSIONS)} ON {resource} {preposition} {_any_role(random)}"


def _list(random: Random) -> str:
    role, direct = _any_role(random), _maybe(random, " NORECURSIVE")
    permission = random.choice(["ALL", "ALL PERMISSIONS", "SELECT", "MODIFY"])
    return random.choice(
        [
            f"LIST ROLES OF {role}{direct}",
            f"LIST {permission} OF {role}{direct}",
            f"LIST {permission} ON {_own_resource(random)} OF {role}{direct}",
            f"LIST {permission} ON {_own_resource(random)} NORECURSIVE",
        ]
    )


def _guarded(random: Random) -> str:
    return random.choice(_GUARDED)
