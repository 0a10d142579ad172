//! The options that COPY advises. `tests/shell/copy_decisions.rs` follows more of them.

use super::{assert_says, between};
use crate::shell::Shell;

/// Runs a COPY, and returns all that it prints.
fn said(shell: &Shell, statement: &str) -> String {
    let ended = shell.run(statement);
    ended.stdout + &ended.stderr
}

#[test]
fn copy_reads_a_file_right_with_the_advised_option() {
    let shell = Shell::start(
        "advice-copy",
        "CREATE TABLE t (id int PRIMARY KEY, v text, day date, at timestamp, x double); CREATE TABLE words (k text PRIMARY KEY, v text)",
    );
    // The advised option stands between the two parts of the message. It is added to the first options.
    for (file, first, (start, end), expected) in [
        ("id,day\n1,01/02/2024\n", "", ("; set ", " or"), r#""day": "2024-02-01""#),
        ("id,at\n1,19754\n", "", ("; set ", ","), r#""at": "2024-02-01"#),
        ("id;x\n1;1.234\n", "", ("; set ", " or"), r#""x": 1.234"#),
        ("id,v\n1,\"open\n", "", ("Set ", " if"), r#""v": "\"open""#),
        ("id,v\n1,a\\\\b\n", "", ("To keep them, set ", "\n"), r#""v": "a\\\\b""#),
        ("id,v,x\n2,b,2\n1,a", "", ("instead of 3; ", " reads"), r#""v": "a""#),
        ("id\tv\tx\n1\ta\\nb\t\\N\n", "AND NULL = '\\N'", ("If they are escapes, set ", "\n"), r#""v": "a\nb""#),
        ("id,at,day,v,x\n1,,,a,\n2,,,b,\n", "AND SKIPROWS = 1", ("header too, set ", "\n"), r#""v": "a""#),
    ] {
        shell.write("t.csv", file);
        let copy = format!("COPY t FROM 't.csv' WITH FORMAT = 'csv' {first}");
        let option = between(&said(&shell, &format!("TRUNCATE t; {copy}")), start, end);
        assert_says(&shell.ok(&format!("{copy} AND {option}; FORMAT jsonl; SELECT * FROM t WHERE id = 1")), expected);
    }
    shell.write("t.csv", "id,day\n1,01/02/24\n");
    let format = between(&shell.error("COPY t FROM 't.csv'"), "DATETIMEFORMAT such as '", "'");
    assert_says(
        &shell.ok(&format!("COPY t FROM 't.csv' WITH DATETIMEFORMAT = '{format}'; SELECT day FROM t")),
        "2024-02-01",
    );

    for (name, file, (start, end), expected) in [
        ("a.csv", "id,x\n1,\"2,4\"\n2,\"3,25\"\n", ("numbers, set ", ".\n"), r#""x": 2.4"#),
        ("a.csv", "id,x,v\n1,NA,NA\n2,3,b\n", ("means null, set ", ".\n"), r#""x": null"#),
        ("a.json", r#"{"id": 1, "x": {"y": 2}}"#, ("one row, set ", "\n"), r#""id": 1"#),
    ] {
        shell.write(name, file);
        let copy = format!("DROP TABLE IF EXISTS a; COPY a FROM '{name}'");
        let create = between(&shell.error(&copy), "does not exist; ", " creates");
        let option = between(&said(&shell, &format!("COPY FROM '{name}'")), start, end);
        assert_says(&shell.ok(&format!("{copy} {create} AND {option}; FORMAT jsonl; SELECT * FROM a")), expected);
    }

    let note = said(&shell, "INSERT INTO words (k, v) VALUES ('k', 'v'); COPY words TO 'words.csv'; TRUNCATE words");
    shell.ok(&format!("COPY words FROM 'words.csv' {}", between(&note, "import this file ", ".")));
    assert_eq!(shell.rows("SELECT * FROM words"), [r#"{"k": "k", "v": "v"}"#]);
}
