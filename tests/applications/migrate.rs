//! golang-migrate runs the files and commands of the page on schema migrations.

use std::path::Path;

use super::fixtures::{run_script, with_binary_on_path};
use crate::harness::{Cluster, installed, manual};
use crate::operators::Client;

#[test]
fn golang_migrate_runs_the_migrations_of_the_manual() {
    let Some(tool) = installed("golang-migrate", "TEST_APPLICATIONS_MIGRATE") else { return };
    let cluster = Cluster::with_long_timeouts("golang-migrate").with_nodes(3);
    let (directory, address) = (cluster.folder(), cluster.address(0).to_string());
    let run = |commands: &str| {
        let commands = commands.replace("127.0.0.1", &address);
        run_script(
            directory,
            &with_binary_on_path(&format!("PATH=$TOOL:$PATH\n{commands}")),
            &[("TOOL", Path::new(&tool))],
        )
    };
    let blocks = manual::blocks(manual::page("schema-migrations.md"));
    let (installation, steps): (Vec<_>, Vec<_>) =
        blocks.iter().filter(|block| block.language == "sh").partition(|block| block.code.starts_with("go install"));
    assert_eq!(installation[0].code, format!("go install {}", include_str!("migrate/program.txt")));
    let printed = run(&steps.iter().map(|block| block.code).collect::<String>());
    for shown in blocks.iter().filter(|block| block.language == "text").flat_map(|block| block.code.lines()) {
        assert!(printed.contains(shown.split('…').next().unwrap()), "{shown}\n{printed}");
    }
    let client = Client::of(&cluster);
    let columns = || {
        client.lines(
            "SELECT column_name FROM system_schema.columns WHERE keyspace_name = 'library' AND table_name = 'books'",
        )
    };
    assert_eq!(columns(), ["isbn", "title"]);

    let url = steps.iter().flat_map(|block| block.code.lines()).find(|line| line.starts_with("DATABASE=")).unwrap();
    let migrate = |words: &str| run(&format!(r#"{url}; migrate -path migrations -database "$DATABASE" {words}"#));
    migrate("up");
    assert_eq!(columns(), ["author", "isbn", "title"]);
    assert!(migrate("up").contains("no change"));

    // The page's way out of a migration that has failed.
    let broken = directory.join("migrations/3_year.up.cql");
    std::fs::write(&broken, "ALTER TABLE books ADD IF NOT EXISTS year int; ALTER TABLE book ADD pages int;").unwrap();
    assert!(migrate("up || true").contains("migration failed"));
    assert!(migrate("up || true").contains("Dirty database version 3"));
    std::fs::write(&broken, "ALTER TABLE books ADD IF NOT EXISTS year int; ALTER TABLE books ADD pages int;").unwrap();
    migrate("force 2");
    migrate("up");
    assert_eq!(columns(), ["author", "isbn", "pages", "title", "year"]);
}
