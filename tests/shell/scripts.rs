//! Output formats, scripts as editors save them, errors, and cqlsh's habits.

use std::fs;

use super::{Shell, ended, utf16, windows_1252};
use crate::harness::Cluster;

const SCHEMA: &str = "CREATE TABLE notes (k int, c int, note text, score double, seen boolean, PRIMARY KEY (k, c));
    INSERT INTO notes (k, c, note, score, seen) VALUES (1, 1, 'a|\"b\"', 0.1234567890123456, true);
    INSERT INTO notes (k, c, note, score) VALUES (1, 2, '', NaN)";

#[test]
fn each_format_prints_only_the_rows() {
    let shell = Shell::start("shell-formats", SCHEMA);
    let objects = [
        r#"{"note": "a|\"b\"", "score": 0.1234567890123456, "seen": true}"#,
        r#"{"note": "", "score": "NaN", "seen": null}"#,
    ];
    for (format, expected) in [
        ("csv", "note,score,seen\n\"a|\"\"b\"\"\",0.1234567890123456,true\n\"\",NaN,\n".to_owned()),
        ("json", format!("[\n{}\n]\n", objects.join(",\n"))),
        ("jsonl", objects.join("\n") + "\n"),
        ("markdown", "| note | score | seen |\n| --- | --- | --- |\n| a\\|\"b\" | 0.1234567890123 | True |\n|  | NaN | null |\n\n".to_owned()),
    ] {
        let script = b"CONSISTENCY ALL\nSELECT note, score, seen FROM notes;";
        let ended = ended(&mut shell.command(&["--format", format, "--color"]), script);
        assert_eq!((ended.code, ended.stdout), (Some(0), expected), "{}", ended.stderr);
    }
    assert_eq!(shell.ok("FORMAT json; SELECT k FROM notes WHERE k = 2"), "[]\n");
    assert!(
        ended(&mut shell.command(&[]), b"SELECT k FROM notes;").stdout.starts_with("\n k\n"),
        "a pipe gets no greeting"
    );
}

#[test]
fn a_script_runs_however_it_was_saved() {
    let shell = Shell::start("shell-saved", SCHEMA);
    let script = "CONSISTENCY ALL -- it's safer\nDESCRIBE TABLE\n  notes;\nINSERT INTO notes (k, c, note)\nVALUES (2, 1, 'Grüße');\n\
                  SELECT note FROM notes WHERE k = 2;\nDELETE FROM notes WHERE k = 2;\n";
    let (expected, windows) = (shell.ok(script), script.replace('\n', "\r\n"));
    assert!(expected.contains("CREATE TABLE ks.notes") && expected.contains("Grüße"), "{expected}");
    for bytes in [
        format!("\u{feff}{windows}").into_bytes(),
        utf16(&windows),
        windows_1252(&windows),
        script.replace('\n', "\r").into(),
    ] {
        shell.write("saved.cql", &bytes);
        for (arguments, input) in
            [(&["-f", "saved.cql"][..], &[][..]), (&["-e", "SOURCE 'saved.cql'"], &[]), (&[], &bytes)]
        {
            let ended = ended(&mut shell.command(arguments), input);
            assert_eq!((ended.code, &ended.stdout), (Some(0), &expected), "{arguments:?} {bytes:?}: {}", ended.stderr);
        }
    }
}

#[test]
fn an_error_names_the_file_the_line_and_what_was_meant() {
    let shell = Shell::start("shell-places", SCHEMA);
    shell.write("a.cql", "-- first\nSELECT k,\n  scroe FROM notes;\n");
    let expected = "a.cql:3: InvalidRequest: Undefined column name scroe in table ks.notes\n    scroe FROM notes\n    ^\nDid you mean score?\n";
    assert_eq!(shell.error("SOURCE 'a.cql'"), expected);
    let piped = ended(&mut shell.command(&[]), b"\nSELECT * FROM notes\n  WHERE score = 1;").stderr;
    assert!(
        piped.starts_with("<stdin>:2: InvalidRequest: ")
            && piped.contains("\n  SELECT * FROM notes\n    WHERE score = 1\nThe table finds rows by k"),
        "{piped}"
    );
    for (statement, meant) in [
        ("SELECT * FROM note", "notes"),
        ("SELECT * FROM sytem.local", "system"),
        ("USE kz", "ks"),
        ("DESC ntoes", "notes"),
    ] {
        let error = shell.error(statement);
        assert!(error.ends_with(&format!("^\nDid you mean {meant}?\n")), "{error}");
    }
}

#[test]
fn the_commands_of_cqlsh_work() {
    let shell = Shell::start("shell-habits", &format!("{SCHEMA}; CREATE TABLE \"Upper\" (k int PRIMARY KEY)"));
    assert_eq!(shell.ok("DESC TABLES"), "\n\"Upper\"  notes\n\n");
    let all =
        ended(shell.bare().args([&shell.host(), "9042", "--no-color", "--cqlversion", "3.4.7", "-e", "\\d"]), b"")
            .stdout;
    assert!(all.starts_with("\nKeyspace ks\n-----------\n\"Upper\"  notes\n\nKeyspace system\n"), "{all}");

    let traced = shell.ok("TRACING ON; SELECT k FROM notes; TRACING OFF; SELECT c FROM notes");
    assert!(traced.matches("Tracing session: ").count() == 1 && traced.contains("Request complete"), "{traced}");
    let said = shell.ok("CAPTURE '~/out.txt'; SELECT score FROM notes; CAPTURE OFF; SELECT seen FROM notes");
    assert!(shell.read("out.txt").contains("NaN") && !said.contains("NaN") && said.contains("True"), "{said}");
    assert_eq!(shell.ok("SELECT c FROM notes; \\watch 0.01 2").matches("(2 rows)").count(), 3);
    let sample = shell.ok("SAMPLE\nSELECT name, diameter_km FROM sample.planets;\n\\chart");
    assert!(sample.contains("(8 rows)") && sample.contains("Jupiter 142984 ████"), "{sample}");
    // SAMPLE can be repeated, and the queries that it suggests work.
    let suggested = shell.ok("SAMPLE");
    let suggested: Vec<&str> = suggested.lines().filter(|line| line.starts_with("  SELECT")).collect();
    let found = shell.ok(&suggested.join("\n"));
    assert!(suggested.len() == 4 && found.contains("Cassini") && found.contains("Curiosity"), "{found}");
    for command in ["TOUR", "NODES", "KILL NODE 1", "ADD NODE", "LOGINS ON"] {
        assert!(shell.error(command).contains("belongs to the demo"), "{command}");
    }
}

#[test]
fn cqlshrc_gives_the_role_and_login_changes_it() {
    let mut cluster = Cluster::new("shell-cqlshrc");
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_AUTHENTICATOR", "PasswordAuthenticator");
    node.set_environment("STARLING_AUTHORIZER", "CassandraAuthorizer");
    node.set_environment("STARLING_AUTH_SUPERUSER_PASSWORD", "a; #1");
    cluster.add_prepared(node);
    fs::create_dir(cluster.folder().join(".cassandra")).unwrap();
    fs::write(
        cluster.folder().join(".cassandra/credentials"),
        "[PlainTextAuthProvider]\nusername = cassandra\npassword = a; #1\n",
    )
    .unwrap();
    let shell = Shell::on(cluster, &format!("{SCHEMA}; CREATE ROLE ada WITH LOGIN = true AND PASSWORD = 'hunter2'"));
    let error = shell.error("LOGIN ada 'hunter2'; COPY notes TO STDOUT");
    assert!(error.starts_with("Unauthorized: ") && error.contains("ada") && error.contains("ks.notes"), "{error}");
    let kept = ended(&mut shell.command(&[]), b"LOGIN ada 'hunter3'\nSELECT k FROM notes;");
    assert!(kept.code == Some(1) && kept.stdout.contains("(2 rows)") && !kept.stderr.contains("hunter"), "{kept:?}");

    // Nothing listens at the address in the file.
    let nobody = shell.cluster.address(9);
    shell.write(
        ".cassandra/cqlshrc",
        format!("; cqlsh's\n[connection]\nhostname = {nobody}\n[authentication]\nkeyspace = system\n"),
    );
    let at_prompt = ended(shell.bare().arg("--tty"), b"");
    assert!(at_prompt.stderr.contains(&format!("cannot connect to {nobody}")), "{at_prompt:?}");
    let select = [&shell.host(), "-e", "SELECT key FROM local"];
    let script = ended(shell.bare().args(select), b"");
    assert!(script.code == Some(1) && script.stderr.contains("only with --cqlshrc"), "{script:?}");
    assert_eq!(ended(shell.bare().args(select).args(["--cqlshrc", ".cassandra/cqlshrc"]), b"").code, Some(0));
}
