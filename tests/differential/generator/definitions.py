"""Schema statements that are often illegal, and queries of the schema that they leave behind."""

from random import Random

from steps import KEYSPACE, OTHER_KEYSPACE

from . import datatypes

FIXTURE = [
    "CREATE TYPE u (a int, b text)",
    "CREATE TABLE t (p int, q text, c int, s int STATIC, v text, m map<int, text>, f frozen<list<int>>, "
    "w frozen<u>, d duration, e vector<float, 2>, PRIMARY KEY ((p, q), c))",
]
SCHEMA_QUERIES = [
    f"SELECT {columns} FROM system_schema.{table} WHERE keyspace_name = '{KEYSPACE}'"
    for table, columns in {
        "columns": "*",
        "types": "*",
        "indexes": "*",
        "tables": "table_name, flags, comment, default_time_to_live, gc_grace_seconds, speculative_retry, caching, "
        "bloom_filter_fp_chance, crc_check_chance, min_index_interval, max_index_interval, read_repair",
    }.items()
] + [
    f"SELECT * FROM system_schema.keyspaces WHERE keyspace_name = '{OTHER_KEYSPACE}'",
    *(
        f"DESCRIBE {what}"
        for what in ("TABLES", "TYPES", "TYPE u", "TYPE u2", "TABLE t", "TABLE t0", "INDEX i", "t_v_idx")
    ),
    f"DESCRIBE ONLY KEYSPACE {OTHER_KEYSPACE}",
]
_NAMES = ["p", "c", "s", "v", "m", "f", "w", "d", "e", "x", "y", '"X"', "key"]
_ODD_TYPES = (
    "counter|varchar|u|frozen<u>|missing|list<u>|list<list<int>>|set<duration>|map<duration, int>|list<counter>|"
    "frozen<int>|tuple<>|tuple<list<int>, u>|tuple<counter>|vector<float, 0>|vector<list<int>, 2>|map<int>|"
    "frozen<frozen<set<int>>>|frozen<list<u>>|frozen<tuple<int>>|frozen<vector<int, 1>>|duration|list<duration>"
).split("|")
_OPTIONS = {
    "comment": ["'it''s'", "''", "1"],
    "default_time_to_live": ["0", "60", "'60'", "-1", "630720001", "1.5"],
    "gc_grace_seconds": ["0", "3600", "-1", "'x'"],
    "bloom_filter_fp_chance": ["0.1", "1", "0", "1.5"],
    "crc_check_chance": ["0.5", "2", "-1"],
    "min_index_interval": ["64", "0", "4096"],
    "max_index_interval": ["4096", "1"],
    "memtable_flush_period_in_ms": ["0", "-1"],
    "speculative_retry": ["'50ms'", "'90PERCENTILE'", "'always'", "'NONE'", "'101p'", "'min(99p,5ms)'", "'x'"],
    "read_repair": ["'NONE'", "'blocking'", "'x'"],
    "caching": ["{'keys': 'NONE'}", "{'rows_per_partition': 10}", "{'keys': 'x'}", "{'x': 'ALL'}", "'ALL'"],
    "compaction": ["{'class': 'LeveledCompactionStrategy'}", "{'class': 'x'}", "{'min_threshold': 2}", "{}"],
    "compression": ["{'enabled': false}", "{'class': 'x'}", "{'class': 'LZ4Compressor', 'chunk_length_in_kb': 3}"],
    "unknown": ["1"],
}
_REPLICATION = [
    *(f"'class': 'SimpleStrategy', 'replication_factor': {factor}" for factor in ("1", "'2'", "0", "-1", "'x'", "1.5")),
    "'class': 'org.apache.cassandra.locator.SimpleStrategy', 'replication_factor': 3",
    "'class': 'SimpleStrategy', 'replication_factor': 1, 'datacenter1': 1",
    *(f"'class': 'NetworkTopologyStrategy', '{name}': 1" for name in ("replication_factor", "datacenter1", "missing")),
    "'class': 'NetworkTopologyStrategy', 'replication_factor': 2, 'datacenter1': 1",
    "'class': 'SimpleStrategy'",
    "'class': 'LocalStrategy'",
    "'class': 'Missing', 'replication_factor': 1",
    "'replication_factor': 1",
]


def definition(random: Random) -> str:
    forms = [_create_table] * 3 + [_alter_table] * 3 + [_type_statement] * 2 + [_index_statement] * 2 + [_drop]
    return random.choice([*forms, _keyspace_statement])(random)


def _keyspace_statement(random: Random) -> str:
    options = [f"replication = {{{random.choice(_REPLICATION)}}}"] * (random.random() < 0.85)
    if not options or random.random() < 0.3:
        options.append(random.choice(["durable_writes = false", "durable_writes = 'true'", "unknown = 1"]))
    end = f"{OTHER_KEYSPACE} WITH {' AND '.join(options)}"
    create, alter = (
        f"CREATE KEYSPACE {_maybe(random, 'IF NOT EXISTS ')}",
        f"ALTER KEYSPACE {_maybe(random, 'IF EXISTS ')}",
    )
    drop = f"DROP KEYSPACE {_maybe(random, 'IF EXISTS ')}{OTHER_KEYSPACE}"
    return random.choice([create + end] * 3 + [alter + end] * 2 + [drop])


def _maybe(random: Random, text: str, probability: float = 0.25) -> str:
    return text if random.random() < probability else ""


def _type(random: Random) -> str:
    if random.random() < 0.5:
        return random.choice(_ODD_TYPES)
    return str(random.choice([datatypes.frozen, datatypes.composite])(random, []))


def option(random: Random) -> str:
    name = random.choice(list(_OPTIONS))
    return f"{name} = {random.choice(_OPTIONS[name])}"


def _create_table(random: Random) -> str:
    types = [_type(random) if random.random() < 0.35 else "int" for _ in range(4)]
    columns = [f"{name} {of}{_maybe(random, ' STATIC', 0.08)}" for name, of in zip("abcd", types, strict=False)]
    keys = ["a", "a, b", "a, b", "(a, b), c", "a, b, c", "a, b, c, d", "a, a", "a, z"]
    columns += [f"PRIMARY KEY ({random.choice(keys)})" for _ in range(random.choice([1] * 18 + [0, 2]))]
    columns += ["a int"] * (random.random() < 0.03)
    order = random.choice(["b DESC", "b ASC, c DESC", "c DESC", "c DESC, b ASC", "a DESC", "b DESC, b ASC"])
    options = [f"CLUSTERING ORDER BY ({order})", "COMPACT STORAGE", option(random), option(random)]
    options = [option for option in options if random.random() < 0.2]
    name = random.choice(["t", '"a-b"', "missing.t"]) if random.random() < 0.1 else f"t{random.randrange(12)}"
    end = f" WITH {' AND '.join(options)}" if options else ""
    return f"CREATE TABLE {_maybe(random, 'IF NOT EXISTS ')}{name} ({', '.join(columns)}){end}"


def _alter_table(random: Random) -> str:
    first, second = random.choice(_NAMES), random.choice(_NAMES)
    changes = [
        f"ADD {_maybe(random, 'IF NOT EXISTS ')}{first} {_type(random)}{_maybe(random, ' STATIC')}",
        f"ADD ({first} int, {second} {_type(random)})",
        f"DROP {_maybe(random, 'IF EXISTS ')}{random.choice([first, f'({first}, {second})'])}",
        f"RENAME {_maybe(random, 'IF EXISTS ')}{first} TO {second}",
        f"ALTER {first} TYPE blob",
        f"WITH {option(random)}",
        f"WITH {option(random)}",
    ]
    return (
        f"ALTER TABLE {_maybe(random, 'IF EXISTS ')}{random.choice(['t'] * 9 + ['missing'])} {random.choice(changes)}"
    )


def _type_statement(random: Random) -> str:
    name, first, second = random.choice(["u", "u", "u2", "missing.u"]), random.choice("abc"), random.choice("abc")
    return random.choice(
        [
            f"CREATE TYPE {_maybe(random, 'IF NOT EXISTS ')}{name} ({first} int, {second} {_type(random)})",
            f"ALTER TYPE {_maybe(random, 'IF EXISTS ')}{name} "
            f"ADD {_maybe(random, 'IF NOT EXISTS ')}{first} {_type(random)}",
            f"ALTER TYPE {name} RENAME {_maybe(random, 'IF EXISTS ')}{first} TO {second}",
            f"ALTER TYPE {name} ALTER {first} TYPE blob",
        ]
    )


def _index_statement(random: Random) -> str:
    column = random.choice(_NAMES)
    target = f"{random.choice(['KEYS', 'VALUES', 'ENTRIES', 'FULL'])}({column})" if random.random() < 0.3 else column
    options = ["'case_sensitive': 'false'", "'normalize': 'x'", "'similarity_function': 'cosine'", "'unknown': '1'"]
    using = random.choice(["", "", " USING 'sai'", " USING 'StorageAttachedIndex'", " USING 'legacy_local_table'"])
    end = _maybe(random, f" WITH OPTIONS = {{{random.choice(options)}}}", 0.2)
    start = f"CREATE {_maybe(random, 'CUSTOM ', 0.15)}INDEX {_maybe(random, 'IF NOT EXISTS ')}{_maybe(random, 'i ')}"
    return f"{start}ON t ({target}{_maybe(random, ', v', 0.05)}){using}{end}"


def _drop(random: Random) -> str:
    kind, name = random.choice([("TYPE", "u"), ("TYPE", "u2"), ("INDEX", "i"), ("INDEX", "t_v_idx"), ("TABLE", "t0")])
    return f"DROP {kind} {_maybe(random, 'IF EXISTS ', 0.5)}{_maybe(random, 'missing.', 0.1)}{name}"
