//! COPY stops if a file has two readings, and the option that it names then works. It prints what it has decided by itself.

use super::Shell;

const SCHEMA: &str =
    "CREATE TABLE t (id int PRIMARY KEY, price double, lat double, at timestamp, email text, name text)";

/// Checks that the import of a file stops with a message that has `cause`, and that `cure` imports it as `expected`.
fn stops_until(shell: &Shell, content: &str, cause: &str, cure: &str, (columns, expected): (&str, &str)) {
    shell.write("t.csv", content);
    let error = shell.error("TRUNCATE t; COPY t FROM 't.csv'");
    assert!(error.contains(cause) && error.contains("Nothing was imported."), "{error}");
    shell.ok(&format!("COPY t FROM 't.csv' WITH {cure}"));
    assert_eq!(
        shell.ok(&format!("FORMAT csv; SELECT {columns} FROM t WHERE id = 1")).split_once('\n').unwrap().1,
        expected,
        "{content}"
    );
}

#[test]
fn a_file_with_two_readings_needs_the_option_that_the_message_names() {
    let shell = Shell::start("copy-readings", SCHEMA);
    let february = ("at", "2024-02-01 13:05:00.000+0000\n");
    for (content, cause, cure, expected) in [
        (
            "id;price;lat\n1;12,50;52.520\n",
            "t.csv:2: lat: in '52.520'",
            "DECIMALSEP(lat) = '.'",
            ("price, lat", "12.5,52.52\n"),
        ),
        ("id,at\n1,1706792700000000\n", "'microseconds'", "DATETIMEFORMAT = 'microseconds'", february),
        ("id,at\n1,20240201130500\n", "'%Y%m%d%H%M%S'", "DATETIMEFORMAT(at) = '%Y%m%d%H%M%S'", february),
        (
            "id\tname\n1\t\"Weird Al\n2\tplain\n3\tthe 12\"\n",
            "QUOTE = ''",
            "QUOTE = ''",
            ("name", "\"\"\"Weird Al\"\n"),
        ),
        ("id,name\n1,\"a\n2,b\"\n", "t.csv:2: a field that begins", "QUOTE = '\"'", ("name", "\"a\n2,b\"\n")),
        (
            "id\tname\temail\n1\ta\\nb\t\\N\n",
            "UNESCAPE = true",
            "NULL = '\\N' AND UNESCAPE = true",
            ("name, email", "\"a\nb\",\n"),
        ),
        ("id,price,name\n1,NA,NA\n", "name: NA can be null or text", "NULL = ''", ("price, name", ",NA\n")),
        ("id,Name,name\n1,a,b\n", "'Name' and 'name'", "SKIPCOLS = 'Name'", ("name", "b\n")),
    ] {
        stops_until(&shell, content, cause, cure, expected);
    }
}

#[test]
fn a_header_is_neither_taken_for_a_row_nor_matched_by_chance() {
    let shell = Shell::start(
        "copy-headers",
        "CREATE TABLE t (code text PRIMARY KEY, name text); CREATE TABLE u (id int PRIMARY KEY, email text, name text)",
    );
    shell.write("t.csv", "Code,Country name\nDE,Germany\n");
    assert!(shell.error("COPY t FROM 't.csv'").contains("set HEADER = true or false"));
    assert!(
        shell.run("COPY t FROM 't.csv' WITH HEADER = true").stderr.contains("Country name goes to the column name")
    );
    assert_eq!(shell.rows("SELECT * FROM t"), [r#"{"code": "DE", "name": "Germany"}"#]);
    shell.write("u.csv", "id,firstname,mail\n1,Ada,a@x.org\n");
    assert!(shell.error("COPY u FROM 'u.csv' WITH HEADER = true").contains("List the columns"));
    shell.ok("COPY u (id, name, email) FROM 'u.csv' WITH HEADER = true");
    assert_eq!(shell.rows("SELECT * FROM u"), [r#"{"id": 1, "email": "a@x.org", "name": "Ada"}"#]);
}

#[test]
fn decisions_and_repeated_keys_are_reported() {
    let shell = Shell::start("copy-decisions", SCHEMA);
    shell.write("t.csv", "id;price;at\n1;12,50;01.02.2024\n2;n/a;2024-02-01 10:00:00.0001\n01;1;\n3;1;not yet known\n");
    let said = shell.error("COPY t FROM 't.csv'");
    let block = "Note: this is how t.csv is read:\n  line 1 is the header\n  at: 01.02.2024 is read as 2024-02-01 00:00:00 UTC\n  \
        at: digits below a millisecond are dropped, as in 2024-02-01 10:00:00.0001\n  price: 12,50 is read as 12.5\n  price: n/a is read as null\n";
    assert!(said.starts_with(block), "{said}");
    assert!(
        said.contains("1 row had the same primary key as an earlier row, and replaced it. The first is at t.csv:4."),
        "{said}"
    );
    assert!(
        said.contains("t.csv:5: at: 'not yet known' is not a valid timestamp") && said.contains("3 rows imported"),
        "{said}"
    );
}

#[test]
fn static_counters_and_compact_tables_come_back_the_same() {
    let counters = "(k int, c int, total counter STATIC, n counter, PRIMARY KEY (k, c))";
    let compact = "(k int PRIMARY KEY, v int) WITH COMPACT STORAGE";
    let shell = Shell::start(
        "copy-shapes",
        &format!(
            "CREATE TABLE n {counters}; CREATE TABLE n2 {counters}; CREATE TABLE c {compact}; CREATE TABLE c2 {compact}"
        ),
    );
    let rows: String = (0..3).map(|row| format!("UPDATE n SET n = n + 1 WHERE k = 1 AND c = {row};")).collect();
    shell.ok(&format!("{rows} UPDATE n SET total = total + 10 WHERE k IN (1, 2); INSERT INTO c (k, v) VALUES (1, 2)"));
    shell.ok(
        "COPY n TO 'n.csv' WITH MAXOUTPUTSIZE = 2; COPY n2 FROM 'n.csv.*'; COPY c TO 'c.csv'; COPY c2 FROM 'c.csv'",
    );
    for table in ["n", "c"] {
        assert_eq!(shell.rows(&format!("SELECT * FROM {table}2")), shell.rows(&format!("SELECT * FROM {table}")));
    }
    assert!(shell.error("COPY n2 FROM 'n.csv.0' WITH TTL = 60").contains("TTL does not work with counters"));
}

#[test]
fn an_export_says_what_other_programs_would_misread() {
    let shell = Shell::start(
        "copy-export-notes",
        "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t (id, v) VALUES (1, 'plain')",
    );
    let notes = shell.run("COPY t TO STDOUT").stderr;
    assert!(notes.lines().count() == 1 && notes.contains("not their write times and TTLs"), "{notes}");
    assert!(
        shell.run("INSERT INTO t (id, v) VALUES (1, 'say \"hi\"'); COPY t TO STDOUT").stderr.contains("ESCAPE = '\"'")
    );
    assert_eq!(shell.run("COPY t TO STDOUT WITH ESCAPE = '\"'").stderr, notes);
    assert!(shell.error("COPY t TO 't.xlsx'").contains("SPREADSHEET = true") && !shell.has_file("t.xlsx"));
    assert!(
        shell.run("ALTER TABLE t ALTER v MASKED WITH DEFAULT; COPY t TO STDOUT").stderr.contains("masked values for v")
    );
    assert!(shell.error("SELECT\u{a0}id FROM t").contains("a no-break space"));
}

#[test]
fn rows_that_look_empty_or_like_a_directive_come_back() {
    let shell = Shell::start(
        "copy-empty-keys",
        "CREATE TABLE t (k text, v text, PRIMARY KEY ((k, v))); CREATE TABLE u (k text PRIMARY KEY, v text)",
    );
    for (table, row) in [("t", "'', ''"), ("u", "'sep=', null")] {
        shell.ok(&format!("INSERT INTO {table} (k, v) VALUES ({row}); COPY {table} TO 't.csv'; TRUNCATE {table}; COPY {table} FROM 't.csv'"));
        assert_eq!(shell.rows(&format!("SELECT * FROM {table}")).len(), 1, "{row}");
    }
}

#[test]
fn static_lists_constraints_and_odd_names_come_back_from_an_export() {
    let shell = Shell::start(
        "copy-awkward",
        "CREATE TABLE t (k int, c int, tags list<int> STATIC, \"--\" int CHECK \"--\" > 0, v int NOT NULL, PRIMARY KEY (k, c)); \
         UPDATE t SET tags = [1, 2] WHERE k IN (1, 2); INSERT INTO t (k, c, v) VALUES (1, 1, 1); \
         INSERT INTO t (k, c, v) VALUES (1, 2, 2); UPDATE t SET \"--\" = 5 WHERE k = 1 AND c = 2; \
         CREATE TABLE u (k int PRIMARY KEY, v int, \"ttl(v)\" int)",
    );
    let rows = || shell.ok("SELECT * FROM t");
    let expected = rows();
    for with in ["", "WITH KEEPTIMES = true"] {
        shell.ok(&format!("COPY t TO 't.csv' {with}; TRUNCATE t; COPY t FROM 't.csv' {with}"));
        assert_eq!(rows(), expected, "{with}");
    }
    assert!(shell.error("COPY u TO 'u.csv' WITH KEEPTIMES = true").contains("a column has that name"));
}

#[test]
fn the_delimiter_is_found_although_the_first_row_is_huge() {
    let shell = Shell::start("copy-huge-row", "CREATE TABLE t (id int PRIMARY KEY, v text)");
    shell.write("t.tsv", format!("1\t\"{}\"\n", "a,b,c\n".repeat(200_000)));
    assert!(shell.ok("COPY t FROM 't.tsv'").starts_with("1 row imported"));
}
