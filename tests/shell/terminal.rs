//! The shell in a real terminal: a tmux server of the test's own.

use std::process::Command;
use std::time::Instant;

use super::Shell;
use crate::harness::{HANG_GUARD, program, skip};

const SCHEMA: &str = "CREATE TABLE orders (customer text, number int, note text, PRIMARY KEY (customer, number));
    INSERT INTO orders (customer, number, note) VALUES ('ada', 1, 'a note that is much too long for a narrow terminal to show in one line')";
const PROMPT: &str = "starling:ks [ONE]>";

struct Terminal {
    shell: Shell,
}

impl Terminal {
    /// `None` if tmux is not installed. `variables` are like `PAGER=less`.
    fn start(name: &str, width: u16, variables: &str) -> Option<Terminal> {
        if Command::new("tmux").arg("-V").output().is_err() {
            skip(name, "tmux is not installed");
            return None;
        }
        let terminal = Terminal { shell: Shell::start(name, SCHEMA) };
        let (home, host) = (terminal.shell.cluster.folder().display(), terminal.shell.host());
        let line = format!(
            "cd {home} && exec env -u NO_COLOR -u XDG_DATA_HOME -u LESS HOME={home} {variables} {} shell {host} -k ks --request-timeout 600",
            program().display()
        );
        terminal.tmux(&["new-session", "-d", "-x", &width.to_string(), "-y", "24", &line]);
        terminal.expect_prompt();
        Some(terminal)
    }

    fn command(&self) -> Command {
        let mut command = Command::new("tmux");
        command
            .args(["-u", "-f", "/dev/null", "-S"])
            .arg(self.shell.cluster.folder().join("tmux"))
            .env("LC_ALL", "C.UTF-8")
            .env("SHELL", "/bin/sh");
        command
    }

    fn tmux(&self, arguments: &[&str]) -> String {
        let output = self.command().args(arguments).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    fn type_in(&self, text: &str) {
        let bytes: Vec<String> = text.bytes().map(|byte| format!("{byte:x}")).collect();
        self.tmux(&["send-keys", "-H"].into_iter().chain(bytes.iter().map(String::as_str)).collect::<Vec<_>>());
    }

    fn wait_for(&self, what: &str, mut holds: impl FnMut(&str) -> bool) -> String {
        let began = Instant::now();
        loop {
            let screen = self.tmux(&["capture-pane", "-p"]);
            if holds(screen.trim_end()) {
                return screen;
            }
            assert!(began.elapsed() < HANG_GUARD, "the screen does not show {what}:\n{screen}");
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
    }

    fn expect(&self, part: &str) -> String {
        self.wait_for(part, |screen| screen.contains(part))
    }

    fn expect_end(&self, end: &str) -> String {
        self.wait_for(end, |screen| screen.ends_with(end))
    }

    fn expect_prompt(&self) -> String {
        self.expect_end(PROMPT)
    }

    /// Clears the screen, enters a line, and waits until the screen has this part and the next prompt.
    fn run(&self, line: &str, part: &str) -> String {
        self.type_in("\x0c");
        self.wait_for("only the prompt", |screen| screen == PROMPT);
        self.type_in(&format!("{line}\r"));
        self.expect(part);
        self.expect_prompt()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // The server ends by itself after EXIT.
        let _ = self.command().arg("kill-server").output();
    }
}

#[test]
fn statements_are_completed_highlighted_and_found_again() {
    let Some(terminal) = Terminal::start("terminal-editing", 120, "") else { return };
    terminal.run("CREATE TABLE fresh (identifier int PRIMARY KEY);", "s)");
    terminal.type_in("sel\t* fr\tfre");
    // The schema is loaded in the background.
    terminal.wait_for("the new table", |screen| {
        let is_complete = screen.ends_with("from fresh");
        terminal.type_in(if is_complete { "" } else { "\t" });
        is_complete
    });
    terminal.type_in("\rwh\tide\t = 7");
    terminal.expect_end("select * from fresh\nwhere identifier = 7");
    let colored = terminal.tmux(&["capture-pane", "-p", "-e"]);
    assert!(colored.contains("\x1b[1mselect") && colored.contains("\x1b[35m7"), "{colored:?}");
    // Up moves within the statement.
    terminal.type_in(";\x1b[A\x01");
    terminal.type_in("/* edited */ \r");
    terminal.expect("(0 rows, ");
    terminal.expect_prompt();

    terminal.run("CREATE ROLE edited WITH PASSWORD = 'hunter2';", "\n");
    terminal.type_in("\x0c\x12edited");
    let screen = terminal.expect("`edited': /* edited */ select * from fresh\nwhere");
    assert!(!screen.contains("hunter2"), "{screen}");
}

#[test]
fn results_fit_the_terminal() {
    let Some(terminal) = Terminal::start("terminal-results", 120, "") else { return };
    let wide = terminal.run("SELECT * FROM orders;", "(1 row, ");
    assert!(
        wide.contains(" customer │ number │ note\n text     │ int    │ text\n") && wide.contains("to show in one line"),
        "{wide}"
    );
    terminal.tmux(&["resize-window", "-x", "50"]);
    terminal.wait_for("the new size", |_| terminal.tmux(&["display", "-p", "#{pane_width}"]).trim() == "50");
    terminal.wait_for("a vertical row", |_| terminal.run("SELECT * FROM orders;", "(1 row, ").contains("─ row 1 ─"));
    terminal.run("SELECT nmber FROM orders;", "         ^\nDid you mean number?");
    terminal.type_in("CONSISTENCY ALL\r");
    terminal.expect_end("starling:ks [ALL]>");
}

#[test]
fn a_long_result_is_paged() {
    for (pager, question) in [("less", ":"), ("no-such-pager", "q ends)")] {
        if Command::new(pager).arg("--version").output().is_err() && pager == "less" {
            return skip("terminal-pager", "less is not installed");
        }
        let Some(terminal) = Terminal::start("terminal-pager", 100, &format!("PAGER={pager}")) else { return };
        terminal.type_in("SELECT table_name, column_name FROM system_schema.columns;\r");
        let screen = terminal.expect_end(question);
        assert!(screen.contains(" table_name ") && !screen.contains("ESC") && !screen.contains("rows, "), "{screen}");
        terminal.type_in(if pager == "less" { "q" } else { "q\r" });
        terminal.expect_prompt();
    }
}

#[test]
fn drop_asks_first_and_control_c_cancels() {
    let Some(terminal) = Terminal::start("terminal-questions", 120, "") else { return };
    for (answer, rows) in [("\r", "(1 row, "), ("y\r", "(0 rows, ")] {
        terminal.type_in("TRUNCATE orders;\r");
        terminal.expect_end("Really TRUNCATE orders? [y/N]");
        terminal.type_in(answer);
        terminal.expect_prompt();
        terminal.run("SELECT * FROM orders;", rows);
    }
    terminal.type_in("\\watch 0.05\r");
    terminal.wait_for("a later run", |screen| screen.contains("Ctrl-C ends it") && !screen.contains("run 1."));
    terminal.type_in("\x03");
    terminal.expect_prompt();

    terminal.shell.cluster.nodes()[0].pause();
    terminal.type_in("\x0cSELECT * FROM orders;\r");
    // An early Ctrl-C would only clear the line.
    terminal.wait_for("that the statement runs", |screen| {
        screen.ends_with("orders;") && terminal.tmux(&["display", "-p", "#{cursor_x}"]).trim() == "0"
    });
    terminal.wait_for("that it was cancelled", |screen| {
        terminal.type_in("\x03");
        screen.contains("Cancelled.")
    });
    terminal.shell.cluster.nodes()[0].resume();
    terminal.expect_prompt();
    terminal.run("SELECT * FROM orders;", "(0 rows, ");
}

#[test]
fn no_line_is_dropped_and_a_pasted_script_stops_at_its_error() {
    let Some(terminal) = Terminal::start("terminal-pasting", 120, "") else { return };
    let insert = |number: u32| format!("INSERT INTO orders (customer, number) VALUES ('bob', {number});\r");
    terminal.type_in(&((0..30).map(insert).collect::<String>() + "SELECT count(*) AS total FROM orders;\r"));
    terminal.expect("31\n\n(1 row, ");
    terminal.expect_prompt();

    let delete = "DELETE FROM orders WHERE customer = 'ada';";
    terminal.type_in(&format!("\x1b[200~USE stagng;\n{delete}\x1b[201~\r"));
    terminal.expect_end(&format!("The Up key brings it back.\n{PROMPT}"));
    assert_eq!(terminal.shell.rows("SELECT number FROM orders WHERE customer = 'ada'").len(), 1);
    terminal.type_in("\x1b[A");
    terminal.expect_end(&format!("{PROMPT} {delete}"));

    // A line that is typed ahead must not become a part of the comment before it.
    terminal.type_in(&format!("\x15USE ks;\rSELECT nope FROM orders; SELECT * FROM orders; -- note\r{delete}\r"));
    terminal.wait_for("that the last line has run", |_| {
        terminal.shell.rows("SELECT number FROM orders WHERE customer = 'ada'").is_empty()
    });
}

#[test]
fn a_table_and_a_trace_are_shown_briefly() {
    let Some(terminal) = Terminal::start("terminal-briefly", 100, "") else { return };
    terminal.run("ALTER TABLE orders WITH default_time_to_live = 600;", "s)");
    terminal.run("\\d orders", ") WITH CLUSTERING ORDER BY (number ASC)\n    AND default_time_to_live = 600;");
    terminal.run("TRACING ON", "Tracing is on.");
    terminal.run("SELECT number FROM orders WHERE customer = 'ada';", "│ Request complete");
}

#[test]
fn tab_opens_a_menu_and_an_unfinished_statement_says_so() {
    let Some(terminal) = Terminal::start("terminal-menu", 100, "") else { return };
    terminal.wait_for("that the schema is loaded", |screen| {
        let is_loaded = screen.ends_with("FROM orders");
        terminal.type_in(if is_loaded { "" } else { "\x15SELECT * FROM ord\t" });
        is_loaded
    });
    terminal.type_in("\x05\x15\x0cSELECT * FROM orders\r");
    terminal.expect_end("orders\n... end the statement with ; or press Ctrl-C");
    terminal.type_in("WHERE n\t");
    terminal.wait_for("the menu", |screen| screen.contains("\nWHERE n\n  ") && screen.contains("number"));
    terminal.type_in("\t");
    terminal.wait_for("the first choice", |screen| screen.contains("WHERE note") && screen.contains("\n> note"));
    terminal.type_in("\t= 1 ALLOW FILTERING;\r");
    let screen = terminal.expect("(1 row, ");
    assert!(screen.contains("orders\nWHERE number") && !screen.contains("> number"), "{screen}");
}

#[test]
fn lines_after_a_failed_use_do_not_change_the_old_keyspace() {
    let Some(terminal) = Terminal::start("terminal-failed-use", 120, "") else { return };
    let delete = "DELETE FROM orders WHERE customer = 'ada';\r";
    terminal.type_in(&format!("USE stagng;\r{delete}SELECT number FROM orders;\r"));
    assert!(terminal.expect("(1 row, ").contains("Not run, because the last USE has failed"));
    terminal.type_in(&format!("USE ks;\r{delete}SELECT number FROM orders;\r"));
    terminal.expect("(0 rows, ");
}

#[test]
fn keys_during_a_copy_leave_no_progress_bar_behind() {
    let Some(terminal) = Terminal::start("terminal-bar", 120, "") else { return };
    let file = terminal.shell.cluster.folder().join("orders.csv");
    std::fs::write(&file, (0..200_000).map(|number| format!("bob,{number},x\n")).collect::<String>()).unwrap();
    terminal.type_in(&format!("COPY orders FROM '{}' WITH INGESTRATE = 1000;\r", file.display()));
    terminal.expect(" left");
    terminal.wait_for("that the progress is saved", |_| terminal.shell.has_file("import_ks_orders.resume"));
    terminal.type_in("\r\r\x03");
    terminal.expect("WITH RESUME = true.");
    let screen = terminal.expect_prompt();
    assert!(!screen.contains(" left"), "{screen}");
}

#[test]
fn control_c_advises_resume_only_if_that_works() {
    let Some(terminal) = Terminal::start("terminal-resume", 120, "") else { return };
    terminal.shell.ok("CREATE TABLE hits (k int PRIMARY KEY, n counter); CREATE TABLE t (k int PRIMARY KEY, n int)");
    terminal.shell.write("t.csv", (0..10_000).map(|key| format!("{key},1\n")).collect::<String>());
    for (table, can_resume) in [("t", true), ("hits", false)] {
        terminal.run("ELAPSED", "Elapsed time");
        terminal.type_in(&format!("COPY {table} FROM 't.csv' WITH INGESTRATE = 500;\r"));
        terminal
            .wait_for("progress", |screen| screen.contains(" left") && terminal.shell.has_file("import_ks_t.resume"));
        terminal.type_in("\x03");
        terminal.expect("Cancelled.");
        assert_eq!(terminal.expect_prompt().contains("repeat it WITH RESUME = true"), can_resume);
    }
    terminal.shell.ok("COPY t FROM 't.csv' WITH RESUME = true");
    assert_eq!(terminal.shell.rows("SELECT k FROM t").len(), 10_000);
}

#[test]
fn views_and_streams_are_listed_and_statements_say_what_they_have_done() {
    let Some(terminal) = Terminal::start("terminal-views", 70, "PAGER=cat") else { return };
    let view = "CREATE MATERIALIZED VIEW IF NOT EXISTS by_number AS SELECT * FROM orders \
        WHERE number IS NOT NULL AND customer IS NOT NULL PRIMARY KEY (number, customer);";
    terminal.run(view, "\nCreated view ks.by_number (");
    terminal.run(view, "\nNothing was changed: view ks.by_number already exists (");
    terminal.run("ALTER TABLE orders WITH cdc = true;", "\nAltered table ks.orders (");
    let listed = terminal.run("\\d", "by_number (of orders)");
    assert!(listed.contains("orders_changes (of orders)"), "{listed}");
    let described = terminal.run("\\d orders", "(number, customer)\n WITH CLUSTERING ORDER BY (customer ASC);");
    assert!(described.contains("AND cdc = true;"), "{described}");
    terminal.run("DESCRIBE MATERIALIZED VIEWS", "│ by_number │ orders");
    terminal.run("SHOW STREAMS", "│ orders");
    terminal.run("BEGIN;", "A transaction is one statement");
    terminal.wait_for("the name of the stream", |screen| {
        let is_complete = screen.ends_with("FROM orders_changes");
        terminal.type_in(if is_complete { "" } else { "\x15SELECT * FROM orders_\t" });
        is_complete
    });
    // Scripts print what cqlsh prints.
    assert_eq!(terminal.shell.ok("ALTER TABLE orders ADD total int; DESCRIBE TABLES"), "\norders\n\n");
}
