//! `starling shell`: an interactive CQL shell like cqlsh. It also runs statements from a file or the command line.

#[macro_use]
mod output;

mod command;
mod error_text;
mod help;
mod history;
mod interactive;
mod password;
mod piped;
mod script;
mod shell;
mod table;

use std::io::IsTerminal;
use std::path::PathBuf;

use shell::Shell;
use starling_driver::{Credentials, DriverError, NodeSession, QueryOptions, SessionOptions, TlsOptions};
use tokio::runtime::Runtime;

/// Arguments of `starling shell`.
#[derive(Clone, Debug, clap::Args)]
pub struct ShellArgs {
    /// A node: an address or a name, with or without a port.
    #[arg(default_value = "127.0.0.1")]
    pub host: String,
    /// Run these statements, separated by semicolons, and exit.
    #[arg(short, long, value_name = "STATEMENTS", conflicts_with = "file", allow_hyphen_values = true)]
    pub execute: Option<String>,
    /// Run the statements in this file and exit.
    #[arg(short, long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Begin in this keyspace.
    #[arg(short, long, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// Seconds that a request may take.
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    pub request_timeout: u64,
    /// How to log in.
    #[command(flatten)]
    pub login: LoginArgs,
}

/// Arguments for logging in, and for encrypted connections.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct LoginArgs {
    /// Log in as this role.
    #[arg(short, long, value_name = "ROLE")]
    pub username: Option<String>,
    /// Its password. Others on this machine can see it here: better set STARLING_PASSWORD. On a terminal, without
    /// either, you are asked for it.
    #[arg(short, long, value_name = "PASSWORD", requires = "username")]
    pub password: Option<String>,
    /// Encrypt connections, and trust nodes with a certificate of the authority in this PEM file.
    #[arg(long, value_name = "FILE")]
    pub tls_authority: Option<PathBuf>,
    /// Name that the nodes' certificates have, if it is neither the host name given nor their address.
    #[arg(long, value_name = "NAME", requires = "tls_authority")]
    pub tls_name: Option<String>,
    /// PEM file with a certificate to show.
    #[arg(long, value_name = "FILE", requires_all = ["tls_authority", "tls_private_key"])]
    pub tls_certificate: Option<PathBuf>,
    /// PEM file with its private key.
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    pub tls_private_key: Option<PathBuf>,
}

/// Environment variable with the password, which other users of the machine cannot see.
const PASSWORD_VARIABLE: &str = "STARLING_PASSWORD";

impl LoginArgs {
    /// The role to log in as.
    pub fn credentials(&self) -> Option<Credentials> {
        let user = self.username.as_ref()?;
        let given = self.password.clone().or_else(|| std::env::var(PASSWORD_VARIABLE).ok());
        let ask = || {
            let can_answer = std::io::stdin().is_terminal();
            can_answer.then(|| password::ask(&format!("Password of {user}: ")).ok()).flatten()
        };
        Some(Credentials::new(user, given.or_else(ask).unwrap_or_default()))
    }

    /// How to encrypt connections, if they are.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn tls(&self) -> Result<Option<TlsOptions>, DriverError> {
        let Some(authority) = &self.tls_authority else { return Ok(None) };
        let tls = match (&self.tls_certificate, &self.tls_private_key) {
            (Some(certificate), Some(key)) => TlsOptions::with_certificate(authority, certificate, key)?,
            _ => TlsOptions::new(authority)?,
        };
        self.tls_name.as_ref().map_or(Ok(tls.clone()), |name| tls.server_name(name)).map(Some)
    }
}

/// Runs the shell until it ends and returns the exit code: 0 for success, 1 if a statement of a script failed or the
/// output cannot be written, 2 if the node cannot be reached or the script cannot be read.
pub fn run(args: ShellArgs) -> i32 {
    // A thread of its own keeps the driver's background tasks running while the prompt waits for input.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return fail(&error.to_string()),
    };
    let code = run_on(&runtime, args);
    // A name may still be looked up, which can take long.
    runtime.shutdown_background();
    code
}

fn run_on(runtime: &Runtime, args: ShellArgs) -> i32 {
    let text = match (args.execute, args.file) {
        (Some(text), _) => Some(text),
        (None, Some(path)) => match std::fs::read_to_string(&path) {
            Ok(text) => Some(text),
            Err(error) => return fail(&format!("{}: {error}", path.display())),
        },
        (None, None) => None,
    };
    let tls = match args.login.tls() {
        Ok(tls) => tls,
        Err(error) => return fail(&error.to_string()),
    };
    let options = SessionOptions {
        tls,
        credentials: args.login.credentials(),
        keyspace: args.keyspace,
        defaults: QueryOptions::default().timeout_ms(args.request_timeout.saturating_mul(1_000)),
        ..SessionOptions::default()
    };
    let session = match runtime.block_on(NodeSession::connect(&args.host, options)) {
        Ok(session) => session,
        Err(error) => return fail(&format!("cannot connect to {}: {error}", args.host)),
    };
    let mut shell = Shell::new(session, args.host);
    let code = match text {
        Some(text) => i32::from(!runtime.block_on(shell.run_script(&text))),
        None if std::io::stdin().is_terminal() => interactive::run(runtime, &mut shell),
        None => piped::run(runtime, &mut shell),
    };
    code.max(i32::from(output::has_failed()))
}

fn fail(reason: &str) -> i32 {
    eprintln!("starling shell: {reason}");
    2
}

#[cfg(test)]
#[allow(dead_code, reason = "the driver's tests use the rest")]
#[path = "../../driver/tests/session/stub.rs"]
mod stub;
