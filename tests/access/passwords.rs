//! No password reaches a log, a trace, an error message or the shell's history.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use bytes::BytesMut;
use starling_cql_lite::protocol::Request;
use starling_cql_lite::protocol::client::{Response, encode_request};
use starling_cql_lite::protocol::request::QueryParameters;
use starling_ring::ConsistencyLevel;

use super::{PASSWORD, node_with_logins, printed, run_with_input, shell_command};
use crate::harness::{Cluster, http, program, take_response, wait_until};

/// Each has the password `hunter2`, or a password with that word in it.
const STATEMENTS: [&str; 26] = [
    "CREATE ROLE ann WITH PASSWORD = 'hunter2' AND LOGIN = true",
    "CREATE USER bob WITH PASSWORD $$hunter2$$",
    "CREATE ROLE a WITH PASSWORD = \"hunter2\" AND LOGIN = true",
    "CREATE ROLE a WITH PASSWORD = hunter2 AND LOGIN = true",
    "CREATE ROLE a WITH PASSWORD = my hunter2",
    "CREATE ROLE a WITH PASSWORD = 'it's hunter2' AND LOGIN = true",
    "CREATE ROLE a WITH PASSWORD = 'hunter2",
    "CREATE ROLE a WITH PASSWORD = \u{2018}hunter2\u{2019}",
    "CREATE ROLE a WITH PASSWORD = 'hunter2' AND LOGN = true",
    "CREATE ROLE a WITH PASSWORD = 'x' AND LOGIN = hunter2",
    "CREATE ROLE a WITH PASSWORD 'hunter2'",
    "CREATE ROLE a WITH PASWORD = \"hunter2\"",
    "CREATE ROLE a PASSWORD = 'hunter2'",
    "CREATE ROLE 'a WITH PASSWORD = 'hunter2'",
    "CREATE ROLE a WITH OPTIONS = {'hunter2': 1, 'hunter2': 2}",
    "CREATE ROEL a WITH PASSWORD = \"hunter2\"",
    "CREAT ROLE a WITH PASSWORD = hunter2",
    "CREATE USER a 'hunter2'",
    "CREATE USER a IDENTIFIED BY 'hunter2'",
    "GRANT SELECT ON ALL KEYSPACES TO a IDENTIFIED BY 'hunter2'",
    "ALTER USER ann WITH PASSWORD \"hunter2\"",
    "ALTER ROLE ann WITH HASHED PASSWORD = hunter2",
    "ALTER ROLE ann /* was hunter2 */ WITH LOGIN = true",
    "ALTER TABLE ann WITH PASSWORD = 'hunter2'",
    "DROP ROLE IF EXISTS a; CREATE ROLE a WITH PASSWORD = 'hunter2'",
    "BEGIN BATCH CREATE ROLE a WITH PASSWORD = \"hunter2\" APPLY BATCH",
];

fn assert_hidden(place: &str, text: &str) {
    let leaks: Vec<&str> = text.lines().filter(|line| line.to_lowercase().contains("hunter2")).collect();
    assert!(leaks.is_empty(), "{place}:\n{}", leaks.join("\n"));
}

fn ask(stream: &mut TcpStream, request: &Request<'_>, is_traced: bool) -> Response {
    let (mut buffer, mut chunk) = (BytesMut::new(), [0; 4_096]);
    encode_request(&mut buffer, 4, 1, is_traced, request).unwrap();
    stream.write_all(&buffer.split()).unwrap();
    loop {
        if let Some(response) = take_response(&mut buffer) {
            return response;
        }
        let count = stream.read(&mut chunk).unwrap();
        assert!(count > 0, "the node has closed the connection");
        buffer.extend_from_slice(&chunk[..count]);
    }
}

fn query(query: &str) -> Request<'_> {
    Request::Query { query, parameters: QueryParameters::new(ConsistencyLevel::One) }
}

#[test]
fn no_statement_leaves_its_password_in_a_log_a_trace_or_an_error() {
    let mut cluster = Cluster::new("password-leaks");
    let mut node = node_with_logins(&cluster);
    node.set_environment("STARLING_AUDIT_LOGGING_OPTIONS", "{included_categories: []}");
    node.set_environment("STARLING_LOG", "starling=trace");
    let node = cluster.add_prepared(node);
    let mut stream = TcpStream::connect((node.address, 9042)).unwrap();
    ask(&mut stream, &Request::Startup(vec![("CQL_VERSION", "3.0.0")]), false);
    ask(&mut stream, &Request::AuthResponse(Some(format!("\0cassandra\0{PASSWORD}").as_bytes())), false);
    let mut answers = String::new();
    for statement in STATEMENTS {
        for request in [query(statement), Request::Prepare { query: statement, keyspace: None }] {
            answers += &format!("{:?}\n", ask(&mut stream, &request, true));
        }
    }
    // Nothing tells the parser that this is a password, so only the client's own error may quote it.
    ask(&mut stream, &query("hunter2"), true);
    http(node.address, "POST", "/v1/nowhere?to=s3://key:hunter2@bucket", "").unwrap();
    ask(&mut stream, &query("CREATE ROLE the_last"), false);

    let mut audit_log = String::new();
    wait_until("the audit log has the last statement", || {
        let files = fs::read_dir(node.data_dir.join("audit")).unwrap();
        audit_log = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
        audit_log.contains("CREATE ROLE the_last")
    });
    assert_hidden("the audit log", &audit_log);
    assert!(audit_log.contains("CREATE ROLE ann WITH PASSWORD = ? AND LOGIN = true"), "{audit_log}");
    assert_hidden("errors", &answers);
    assert!(answers.contains("line 1:30 syntax error at the end of (CREATE ROLE a WITH PASSWORD = ?)"), "{answers}");
    assert_hidden("the log", &fs::read_to_string(&node.stderr_path).unwrap());
    let mut shell = shell_command(&node.address.to_string());
    shell.args(["-u", "cassandra", "-p", PASSWORD]);
    let traces = printed(&run_with_input(&mut shell, "SELECT parameters FROM system_traces.sessions;"));
    assert!(traces.contains("CREATE ROLE ann"), "{traces}");
    assert_hidden("traces", &traces);
    assert_hidden("the shell's errors", &printed(&run_with_input(&mut shell, STATEMENTS[2..5].join(";\n"))));
}

#[test]
fn an_error_in_the_settings_does_not_quote_a_password() {
    let cluster = Cluster::new("password-settings");
    let file = cluster.folder().join("starling.yaml");
    for text in [
        "auth_superuser_password: hunter2\n  rack: [\n",
        "auth_superuser_password: 'hunter2\n",
        "auth_superuser_password: *hunter2\n",
        "auth_superuser_password: !hunter2 x\nrack: [\n",
        "auth_superuser_password: hunter2\nauth_superuser_password: hunter2\n",
        "auth_superuser_password: 20242024\n",
    ] {
        fs::write(&file, text).unwrap();
        let log = cluster.prepare(&["--config", file.to_str().unwrap()]).refused();
        assert_hidden("the log", &log);
        assert!(!log.contains("20242024"), "{log}");
        assert!(log.contains("line ") || log.contains("auth_superuser_password"), "{log}");
    }
}

/// `script` gives the shell a terminal.
#[test]
fn the_history_file_has_no_passwords() {
    let cluster = Cluster::of("password-history", 1);
    let history = cluster.folder().join("starling/shell-history");
    fs::create_dir(history.parent().unwrap()).unwrap();
    fs::write(&history, "#V2\nALTER ROLE old WITH PASSWORD = 'hunter2';\nSHOW HOST\n").unwrap();
    let mut terminal = Command::new("script");
    terminal.args(["-qec", &format!("{} shell {}", program().display(), cluster.address(0)), "/dev/null"]);
    // With this terminal type the shell reads whole lines, so that the test can type ahead.
    terminal.env("XDG_DATA_HOME", cluster.folder()).env("TERM", "dumb").stdin(Stdio::piped()).stdout(Stdio::piped());
    let typed = "CREATE ROLE a WITH PASSWORD =\n'hunter2';\nCREATE USER a hunter2;\nLOGIN a hunter2\n\
                 SELECT key FROM system.local;\nEXIT\n";
    let mut child = terminal.spawn().unwrap();
    let mut keyboard = child.stdin.take().unwrap();
    keyboard.write_all(typed.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", printed(&output));
    assert_eq!(fs::read_to_string(history).unwrap(), "#V2\nSHOW HOST\nSELECT key FROM system.local;\nEXIT\n");
}
