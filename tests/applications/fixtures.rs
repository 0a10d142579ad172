//! The examples of the page on testing: the wheel with its fixtures for pytest, and the recipe for JUnit.

use std::path::Path;
use std::process::Command;

use crate::harness::{installed, manual, process, program};

/// The first block of the page in this language.
fn shown(language: &str) -> &'static str {
    manual::blocks(manual::page("testing.md")).into_iter().find(|block| block.language == language).unwrap().code
}

/// Runs commands that must succeed, with `directory` as their working directory. Returns their output.
pub fn run_script(directory: &Path, script: &str, variables: &[(&str, &Path)]) -> String {
    let mut command = Command::new("bash");
    command.args(["-euo", "pipefail", "-c", script]).current_dir(directory).env_remove("STARLING_BINARY");
    command.envs(variables.iter().copied());
    let ended = process::run(command, directory, "script");
    assert!(ended.success, "{script}\n{}\n{}", ended.stdout, ended.stderr);
    format!("{}{}", ended.stdout, ended.stderr)
}

/// A script that puts `starling` on the PATH.
pub fn with_binary_on_path(script: &str) -> String {
    format!("mkdir -p bin; ln -sf '{}' bin/starling; PATH=$PWD/bin:$PATH\n{script}", program().display())
}

#[test]
fn the_wheel_runs_the_example_of_the_manual() {
    let Some(libraries) = installed("the wheel", "TEST_APPLICATIONS_WHEELS") else { return };
    let (directory, root) = (tempfile::tempdir().unwrap(), manual::directory().join("../.."));
    let (directory, binary) = (directory.path(), program());
    let temporary = directory.join("temporary");
    // The libraries suit the Python that has fetched them, which need not be the default outside the checkout.
    let path = format!("{}/pip/bin:{}", libraries.display(), std::env::var("PATH").unwrap());
    let variables = [
        ("PATH", Path::new(&path)),
        ("ROOT", root.as_path()),
        ("BINARY", &binary),
        ("PIP_FIND_LINKS", Path::new(&libraries)),
        ("PIP_NO_INDEX", Path::new("1")),
        ("HOME", directory),
        ("TMPDIR", &temporary),
    ];
    // The archive of `make dist`, with only the files that the wheel takes from it.
    let build = r#"
        name="starling-$("$BINARY" --version | cut -d ' ' -f 2)-linux-$(uname -m)"
        mkdir -p "$TMPDIR" "$name/share/doc/starling" .cache/starling/target/packages
        install -D --strip "$BINARY" "$name/bin/starling"
        echo licences | gzip >"$name/share/doc/starling/THIRD-PARTY-LICENSES.gz"
        cd .cache/starling/target/packages
        tar -C "$HOME" -cf "$name.tar.gz" "$name"
        "$ROOT/deploy/wheel/build" .
        sha256sum --check SHA256SUMS"#;
    assert!(run_script(directory, build, &variables).contains("-py3-none-manylinux_2_"));

    std::fs::write(directory.join("test_orders.py"), shown("python")).unwrap();
    let printed = run_script(directory, shown("sh"), &variables);
    assert!(printed.contains("1 passed"), "{printed}");
    println!("{}", printed.lines().find(|line| line.contains("1 passed")).unwrap());

    // Without the activated environment, the binary is not on the PATH.
    let more = r#"cp "$ROOT/tests/applications/wheel/test_fixtures.py" .; .venv/bin/pytest -o starling_datacenter=eu test_fixtures.py"#;
    assert!(run_script(directory, more, &variables).contains("5 passed"));
    let names = std::fs::read_dir(&temporary).unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(names.filter(|name| name.to_string_lossy().contains("starling")).count(), 0);
}

#[test]
fn the_recipe_for_junit_passes() {
    let Some(driver) = installed("JUnit", "TEST_CLIENTS_JAVA") else { return };
    let Some(junit) = installed("JUnit", "TEST_APPLICATIONS_JUNIT") else { return };
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("OrdersTest.java"), shown("java")).unwrap();
    let script = with_binary_on_path(
        r#"export CLASSPATH=".:$DRIVER/lib/*:$JUNIT/lib/*"
        javac -proc:none OrdersTest.java
        java -XX:TieredStopAtLevel=1 org.junit.platform.console.ConsoleLauncher execute --select-class OrdersTest"#,
    );
    let printed = run_script(directory.path(), &script, &[("DRIVER", driver.as_ref()), ("JUNIT", junit.as_ref())]);
    assert!(printed.contains(" 1 tests successful"), "{printed}");
}
