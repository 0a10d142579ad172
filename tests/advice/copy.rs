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

#[test]
fn a_new_table_is_that_of_the_clean_file_or_a_message_names_the_option() {
    let shell = Shell::start("advice-copy-create", "DESCRIBE TABLES");
    let copy = |options: &str| format!("DROP TABLE IF EXISTS t; COPY t FROM 't.csv' WITH CREATE = true {options}");
    let result = |file: &[u8], options: &str| {
        shell.write("t.csv", file);
        let table = between(&shell.ok(&copy(options)), "CREATE TABLE", ";");
        (table, shell.rows("SELECT * FROM t"))
    };
    let clean = result("id,city,people,area\n1001,Köln,1200,2.0\n1002,Zürich,35,4.0\n".as_bytes(), "");
    assert!(clean.0.contains("people int,\n    area double,\n    PRIMARY KEY (id)"), "{clean:?}");
    for file in [
        "id,city,people,area\n1001.0,Köln,1200,2.0\n1002.0,Zürich,35,4.0\n",
        "id;city;people;area\n1001,00;Köln;1200;2,0\n1002,00;Zürich;35;4,0\n",
        "id,city,people,area\n1'001.0,Köln,1200,2.0\n1'002.0,Zürich,35,4.0\n",
    ] {
        assert_eq!(result(file.as_bytes(), ""), clean, "{file}");
    }
    for units in [",,persons,km²\n", ",,-,-\n", "-,-,-,[km2]\n", "Number,Name,Inhabitants,Area\n,,,km²\n"] {
        let file = format!("id,city,people,area\n{units}1001,Köln,1200,2.0\n1002,Zürich,35,4.0\n");
        shell.write("t.csv", &file);
        let error = shell.error(&copy(""));
        let [skip, keep] =
            ["the columns, set ", "is data, set "].map(|start| between(&error.replace('\n', "."), start, "."));
        assert_eq!(result(file.as_bytes(), &format!("AND {skip}")), clean, "{units}");
        assert_eq!(result(file.as_bytes(), &format!("AND {keep}")).1.len(), 2 + units.lines().count());
    }
    assert_eq!(result(b"name,age\nAda,unknown\nBob,30\nEve,40\n", "").1.len(), 3);
    assert_says(&shell.ok(&copy("")), "line 2 has unknown");

    for file in [
        "id,n\n1,123 456\n",
        "id,n\n1,1 200\n2,35\n",
        "id,n\n1,1\u{202f}200\n",
        "id,n\n1,1'200\n",
        "id,n\n1,\"1,234,567\"\n",
    ] {
        assert!(result(file.as_bytes(), "").0.contains("n text"), "{file}");
        let option = between(&shell.ok(&copy("")), "is a number, set ", ".\n");
        assert!(result(file.as_bytes(), &format!("AND {option}")).0.contains("n int"), "{file}");
    }

    assert!(result(b"id,n\n1,\"1,200\"\n", "AND DECIMALSEP = '.'").0.contains("n int"));

    shell.write("t.csv", "id,n\n1,1.1\n2,1.10\n");
    assert_says(&shell.ok(&copy("")), "create the table with a decimal column");
    shell.ok("DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, n decimal); COPY t FROM 't.csv'");
    assert_says(&shell.rows("SELECT sum(n) FROM t").concat(), "2.20");

    let mixed = b"id,city\n1,K\xc3\xb6ln\n2,Z\xfcrich\n";
    shell.write("t.csv", mixed);
    let option = between(&shell.error(&copy("")), "as in ", " for COPY");
    assert_says(&result(mixed, &format!("AND {option}")).1.concat(), "Zürich");
    shell.write("t.csv", b"id,city\n2,Z\xfcrich\n1,K\xc3\xb6ln\n");
    assert_says(&said(&shell, &copy("")), "partly UTF-8: its ö is read as Ã¶");
}
