//! COPY TO and COPY FROM against real nodes. The shell's own tests have a property test of the formats.

use std::process::Command;

use super::{Shell, ended};
use crate::harness::balancer::Balancer;
use crate::harness::{Cluster, installed, process};

const EVERY_TYPE: &str = r#"
    CREATE TYPE place (name text, "Tags" frozen<set<text>>);
    CREATE TABLE a (k int, c text, st text STATIC, t text, "A s" ascii, bi bigint, bl blob, bo boolean, da date, de decimal,
        db double, du duration, fl float, ip inet, si smallint, ti time, ts timestamp, tu timeuuid, ty tinyint, uu uuid, va varint,
        li list<text>, se set<frozen<place>>, ma map<frozen<list<int>>, double>, tp tuple<int, text>, ve vector<float, 2>, pl place,
        fr frozen<map<int, int>>, PRIMARY KEY (k, c));
    CREATE TABLE b LIKE a;
    INSERT INTO a (k, c, st, t, "A s", bi, bl, bo, da, de, db, du, fl, ip, si, ti, ts, tu, ty, uu, va, li, se, ma, tp, ve, pl, fr)
    VALUES (1, '', 'shared', blob_as_text(0x5c6e0a0d00222c27c3a4), ' =1 ', -9223372036854775808, 0x00ff, false, '1582-10-04', 1.50,
        NaN, -1y2d3ns, -Infinity, '::1', -32768, '23:59:59.999999999', -1, 50554d6e-29bb-11e5-b345-feff819cdc9f, 127,
        123e4567-e89b-42d3-a456-426614174000, 18446744073709551616, ['b', '', 'null', 'b'], {{name: 'it''s', "Tags": {'\'}}},
        {[1, 2]: -0.0, []: 5e-324}, (null, ''), [0.1, 3.4e38], {name: ''}, {}) USING TIMESTAMP 1000;
    INSERT INTO a (k, c, t, bl) VALUES (1, 'empty', '', 0x) USING TIMESTAMP 2000;
    UPDATE a USING TIMESTAMP 3000 AND TTL 100000 SET bo = true WHERE k = 1 AND c = 'empty';
    INSERT INTO a (k, c) VALUES (2, 'only a key');
    INSERT INTO a (k, st) VALUES (3, 'no rows')"#;

#[test]
fn every_type_survives_every_format() {
    let shell = Shell::on(Cluster::with_long_timeouts("copy-types").with_nodes(3), EVERY_TYPE);
    let expected = shell.rows("SELECT * FROM a");
    assert_eq!(expected.len(), 4);
    for file in ["a.csv", "a.tsv.gz", "a.json", "a.jsonl.gz", "a.parquet"] {
        let said = shell.ok(&format!("COPY a TO '{file}'; TRUNCATE b; COPY b FROM '{file}'"));
        assert!(said.starts_with("4 rows exported to") && said.contains("\n4 rows imported in"), "{said}");
        assert_eq!(shell.rows("SELECT * FROM b"), expected, "{file}");
    }
    for options in ["FORMAT = 'csv'", "FORMAT = 'jsonl' AND GZIP = true", "FORMAT = 'parquet'"] {
        let exported = shell.command(&["-e", &format!("COPY a TO STDOUT WITH {options}")]).output().unwrap();
        let imported = ended(&mut shell.command(&["-e", "TRUNCATE b; COPY b FROM STDIN"]), &exported.stdout);
        assert_eq!(shell.rows("SELECT * FROM b"), expected, "{options}: {imported:?}");
    }
    let balancer = Balancer::start(&shell.cluster, 9042);
    let through = ended(
        shell.bare().args([&balancer.address.to_string(), "-e", "COPY ks.a TO 'b.csv' WITH MAXOUTPUTSIZE = 3"]),
        b"",
    );
    assert!(through.stdout.starts_with("4 rows exported to 2 files"), "{through:?}");
    assert!(shell.ok("TRUNCATE b; COPY b FROM 'b.csv.*'").starts_with("4 rows imported"));
}

#[test]
fn write_times_and_ttls_can_be_kept() {
    let shell = Shell::start("copy-times", EVERY_TYPE);
    let times = "SELECT k, c, writetime(st), writetime(t), writetime(bo), writetime(li), ttl(t), ttl(bo) / 50001 FROM";
    for file in ["a.csv", "a.parquet"] {
        shell.ok(&format!("COPY a TO '{file}' WITH KEEPTIMES = true; DROP TABLE b; CREATE TABLE b LIKE a"));
        assert!(shell.error(&format!("COPY b FROM '{file}' WITH HEADER = true")).contains("set KEEPTIMES = true"));
        shell.ok(&format!("COPY b FROM '{file}' WITH KEEPTIMES = true"));
        assert_eq!(shell.rows("SELECT * FROM b"), shell.rows("SELECT * FROM a"));
        assert_eq!(shell.rows(&format!("{times} b")), shell.rows(&format!("{times} a")));
    }
}

#[test]
fn counters_are_added_and_the_last_row_with_a_key_wins() {
    let shell = Shell::start(
        "copy-order",
        "CREATE TABLE n (k int PRIMARY KEY, a counter, b counter); CREATE TABLE t (k int PRIMARY KEY, l list<int>, v int)",
    );
    let script = b"COPY n FROM STDIN;\n1,5,\n1,-2,7\n\\.\nCOPY t FROM STDIN;\n1,[9],9\n1,[1],\n\\.\nCOPY nothing FROM STDIN;\nTRUNCATE t;\n\\.\n";
    let ended = ended(&mut shell.command(&[]), script);
    assert!(
        ended.code == Some(1) && ended.stderr.contains("\n<stdin>:9: the table ks.nothing does not exist"),
        "{ended:?}"
    );
    assert_eq!(shell.rows("SELECT * FROM n"), [r#"{"k": 1, "a": 3, "b": 7}"#]);
    assert_eq!(shell.rows("SELECT k, l, v FROM t"), [r#"{"k": 1, "l": [1], "v": null}"#]);
}

#[test]
fn rejected_rows_can_be_loaded_again() {
    let shell = Shell::start("copy-rejected", "CREATE TABLE t (k text PRIMARY KEY, n int CHECK n < 100, v text)");
    let csv = "k;n;v\na;1;\"two\nlines\"\nb;many;\"x;\"\"y\"\"\"\nc;500;z\n;4;z\ne;5\nf;6;z\n";
    let json = "{\"k\": \"a\", \"n\": 1}\n\n{\"k\": \"b\", \"n\": \"many\", \"v\": \"x;\\\"y\\\"\"}\n{\"k\": \"d\", \n{\"k\": \"c\", \"n\": 500}\n";
    for (file, content, lines, counts) in
        [("t.csv", csv, &[4, 5, 6, 7][..], "2 rows imported"), ("t.jsonl", json, &[3, 4, 5], "1 row imported")]
    {
        shell.write(file, content);
        let error = shell.error(&format!("TRUNCATE t; COPY t FROM '{file}'"));
        assert!(lines.iter().all(|line| error.contains(&format!("{file}:{line}: "))), "{error}");
        assert!(
            error.contains(counts) && error.contains(&format!("{} rows rejected: see import_ks_t.err", lines.len())),
            "{error}"
        );
        let rejected = shell.read("import_ks_t.err");
        assert!(rejected.contains("n: 'many' is not a valid int"), "{rejected}");
        shell.write("import_ks_t.err", rejected.replace("many", "2").replace("500", "3"));
        let error = shell.error("COPY t FROM 'import_ks_t.err'");
        assert!(error.contains("2 rows imported"), "{error}");
        assert_eq!(shell.rows("SELECT n, v FROM t WHERE k = 'b'"), [r#"{"n": 2, "v": "x;\"y\""}"#]);
    }
    assert!(shell.error("COPY t FROM 't.csv' WITH MAXPARSEERRORS = 1").contains("than MAXPARSEERRORS allows"));
    assert!(shell.error("COPY t FROM 't.csv' WITH HAEDER = true").contains("Did you mean HEADER?"));
    assert!(shell.error("COPY t TO '/dev/full'").contains("No space left"));
}

#[test]
fn a_spreadsheet_gets_formulas_as_text() {
    let shell = Shell::start(
        "copy-formulas",
        "CREATE TABLE t (k int PRIMARY KEY, v text); INSERT INTO t (k, v) VALUES (-1, '=\"a\\\"')",
    );
    assert_eq!(shell.ok("COPY t TO STDOUT WITH SPREADSHEET = true"), "\u{feff}k,v\n-1,\"'=\"\"a\\\"\"\"\n");
}

#[test]
fn cqlsh_loads_our_csv_and_we_load_its() {
    let Some(cqlsh) = installed("copy-cqlsh", "TEST_CLIENTS_CQLSH") else { return };
    let schema = r#"CREATE TYPE place (name text, zip int);
        CREATE TABLE a (k int PRIMARY KEY, t text, b blob, y boolean, d date, e decimal, f double, i inet, m time, s timestamp, u uuid,
            l list<text>, p map<text, timestamp>, o frozen<place>, v vector<float, 2>);
        CREATE TABLE b LIKE a;
        INSERT INTO a (k, t, b, y, d, e, f, i, m, s, u, l, p, o, v) VALUES (1, blob_as_text(0x615c6e0a222c27c3a4), 0xff, false,
            '2024-02-29', 1.50, -0.25, '::1', '01:02:03.000000004', '2024-02-29 01:02:03.5', 123e4567-e89b-42d3-a456-426614174000,
            ['it''s', 'a, "b"\'], {'a:': '2020-01-01'}, {name: 'x', zip: 1}, [0.5, 2]);
        INSERT INTO a (k, f) VALUES (2, NaN)"#;
    let shell = Shell::start("copy-cqlsh", schema);
    let expected = shell.rows("SELECT * FROM a");
    shell.ok("COPY a TO 'ours.csv'");
    let mut command = Command::new(cqlsh);
    let statements = "COPY ks.b FROM 'ours.csv' WITH NUMPROCESSES = 1; COPY ks.a TO 'theirs.csv' WITH NUMPROCESSES = 1";
    command.args([&shell.host(), "--connect-timeout", "60", "--request-timeout", "60", "-e", statements]);
    command
        .current_dir(shell.cluster.folder())
        .env("HOME", shell.cluster.folder())
        .env("LC_ALL", "C.UTF-8")
        .env("TZ", "UTC");
    let ended = process::run(command, shell.cluster.folder(), "cqlsh");
    assert_eq!(shell.rows("SELECT * FROM b"), expected, "{}", ended.stderr);
    shell.ok("TRUNCATE b; COPY b FROM 'theirs.csv' WITH UNESCAPE = true");
    assert_eq!(shell.rows("SELECT * FROM b"), expected, "{}", shell.read("theirs.csv"));
}
