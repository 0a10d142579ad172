//! Starts Java programs that use the Java driver.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

/// The driver's default timeouts are too short for a busy machine. Its reports to a monitoring service are off.
const DRIVER_SETTINGS: &[&str] = &[
    "basic.request.timeout=60s",
    "advanced.connection.connect-timeout=60s",
    "advanced.connection.init-query-timeout=60s",
    "advanced.connection.set-keyspace-timeout=60s",
    "advanced.control-connection.timeout=60s",
    "advanced.metadata.schema.request-timeout=60s",
    "advanced.metadata.schema.debouncer.window=0s",
    "advanced.monitor-reporting.enabled=false",
];

/// A virtual machine with a small heap that starts quickly.
pub fn java() -> Command {
    java_at(Path::new("java"))
}

/// Like `java`, for a program that needs another version than the one on the PATH.
pub fn java_at(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx192m"]);
    command.args(DRIVER_SETTINGS.iter().map(|setting| format!("-Ddatastax-java-driver.{setting}")));
    command
}

/// Runs a class that `.ci/programs` has compiled into the directory `installation`.
pub fn run_class(installation: &OsStr, class: &str) -> Command {
    let installation = Path::new(installation).display();
    let class_path = format!("{installation}/classes:{installation}/lib/*");
    let mut command = java();
    command.args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", &class_path, class]);
    command
}
