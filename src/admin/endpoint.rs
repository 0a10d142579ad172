//! The node that a command talks to. The address may be a load balancer's, so the command stays with the node that
//! answers first, and the other nodes pass its requests on.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use serde_json::Value;
use starling_shell::LoginArgs;
use uuid::Uuid;

use super::http::{Client, Response};

/// How long a command that waits for an operation goes on asking without an answer.
const PATIENCE: Duration = Duration::from_secs(30);
/// Pause before a question is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Number of connections that are tried until one reaches the right node, where nodes cannot pass requests on.
const ATTEMPTS_MAX: usize = 40;
/// Number of requests that find out whether several nodes share the address. With three nodes, a balancer that chooses at
/// random goes unnoticed less than once in 100,000 times.
const PROBES: usize = 12;

const MISDIRECTED: u16 = 421;
/// Statuses with which a node or a proxy says that the node in question has not answered.
const UNANSWERED: [u16; 4] = [MISDIRECTED, 502, 503, 504];

/// Why a request has failed.
enum Failure {
    /// Asking again may help.
    Unanswered(anyhow::Error),
    /// The node has refused the request, or the response makes no sense.
    Final(anyhow::Error),
}

impl From<Failure> for anyhow::Error {
    fn from((Failure::Unanswered(error) | Failure::Final(error)): Failure) -> Self {
        error
    }
}

/// The admin API of one node.
pub struct Endpoint {
    client: Client,
    /// The node that `--node` names, or else the node that has answered first.
    node: Cell<Option<Uuid>>,
    is_named: Cell<bool>,
    /// The process of that node that has answered first.
    run: RefCell<Option<String>>,
}

impl Endpoint {
    /// # Errors
    /// If the certificates cannot be read, or a password would be sent to another machine unencrypted.
    pub fn new(host: &str, port: u16, login: &LoginArgs) -> Result<Self> {
        let client = Client::new(host, port, login)?;
        Ok(Endpoint { client, node: Cell::default(), is_named: Cell::default(), run: RefCell::default() })
    }

    /// Sends all further requests to this member.
    pub fn choose_node(&self, node: Uuid) {
        self.node.set(Some(node));
        self.is_named.set(true);
        self.run.take();
    }

    /// The node that `--node` names.
    pub fn named_node(&self) -> Option<Uuid> {
        self.node.get().filter(|_| self.is_named.get())
    }

    /// Fails if several nodes answer at the address and `--node` does not say which is meant. For commands that would do
    /// harm on the wrong node.
    pub fn require_one_node(&self) -> Result<()> {
        if self.is_named.get() {
            return Ok(());
        }
        for _ in 0..PROBES {
            let response = self.client.request("GET", "/livez", None)?;
            // A refusal would be repeated, and wrong passwords count against the client.
            self.parse("/livez", &response)?;
            self.note_sender(&response);
            if response.node != self.node.get() {
                bail!(
                    "several nodes answer at {}, so nothing was done: say which node is meant with `starling admin --node \
                     HOST_ID_OR_IP ...`",
                    self.client.address()
                );
            }
        }
        Ok(())
    }

    /// Asks the node for information.
    pub fn get(&self, path: &str) -> Result<Value> {
        Ok(self.parse(path, &self.ask_node("GET", path)?)?)
    }

    /// Asks the node to do something.
    pub fn post(&self, path: &str) -> Result<Value> {
        Ok(self.parse(path, &self.ask_node("POST", path)?)?)
    }

    /// Asks the node about work that it keeps track of in memory. Asks again for a while if there is no answer.
    ///
    /// # Errors
    /// Also if the node has restarted since its first answer.
    pub fn poll(&self, path: &str) -> Result<Value> {
        persevere(|| {
            let response = self.ask_node("GET", path)?;
            if response.run.is_some() && response.run != *self.run.borrow() {
                let error =
                    anyhow!("the node has restarted, and has forgotten this command's work: run the command again");
                return Err(Failure::Final(error));
            }
            self.parse(path, &response)
        })
    }

    /// Asks about something that all nodes know. Any node may answer. Asks again for a while if there is no answer.
    pub fn poll_any_node(&self, path: &str) -> Result<Value> {
        persevere(|| self.parse(path, &self.client.request("GET", path, None).map_err(Failure::Unanswered)?))
    }

    fn ask_node(&self, method: &str, path: &str) -> Result<Response, Failure> {
        let wanted = self.node.get();
        let mut attempts = 1;
        loop {
            let response = self.client.request(method, path, wanted).map_err(Failure::Unanswered)?;
            // A node of an older release ignores the header that names the node, and answers for itself.
            let is_from_other = wanted.is_some() && response.status == 200 && response.node != wanted;
            if is_from_other && (method == "POST" || attempts == ATTEMPTS_MAX) {
                let error = anyhow!("another node, which runs an older release, has answered {method} {path}");
                return Err(Failure::Final(error));
            }
            if !(is_from_other || response.status == MISDIRECTED) || attempts == ATTEMPTS_MAX {
                self.note_sender(&response);
                return Ok(response);
            }
            attempts += 1;
        }
    }

    fn note_sender(&self, response: &Response) {
        self.node.set(self.node.get().or(response.node));
        if response.node == self.node.get() && self.run.borrow().is_none() {
            self.run.replace(response.run.clone());
        }
    }

    fn parse(&self, path: &str, response: &Response) -> Result<Value, Failure> {
        let (Response { status, body, .. }, address) = (response, self.client.address());
        let json: Option<Value> = serde_json::from_str(body).ok().filter(Value::is_object);
        let error = match (status, json) {
            (200, Some(json)) => return Ok(json),
            (200, None) if !path.starts_with("/v1/") && body.starts_with("ok") => return Ok(Value::Null),
            (200, _) => anyhow!("the server at {address} is not a Starling node: its response makes no sense"),
            (_, Some(json)) if json["error"].is_string() => anyhow!(with_remedy(*status, super::plain(&json["error"]))),
            (404, None) if body.trim().is_empty() => {
                anyhow!(
                    "the node does not know this command (status 404). If it runs an older release, upgrade all nodes first"
                )
            }
            _ => anyhow!("{address} answered with status {status}: {}", body.trim()),
        };
        Err(if UNANSWERED.contains(status) { Failure::Unanswered(error) } else { Failure::Final(error) })
    }
}

/// Adds the remedy to the refusals that have Cassandra's words.
fn with_remedy(status: u16, error: &str) -> String {
    match status {
        401 if error.contains("password are incorrect") => {
            format!("{error}\nCheck the role's name, and the password in STARLING_PASSWORD, -p or the profile.")
        }
        403 if error.contains("permission on <all mbeans>") => {
            format!(
                "{error}\nUse a superuser, or let a superuser grant this role that permission on ALL MBEANS. \
                 See security.md#the-admin-api in the manual."
            )
        }
        _ => error.to_owned(),
    }
}

/// Repeats a question until it is answered, for at most [`PATIENCE`].
fn persevere(ask: impl Fn() -> Result<Value, Failure>) -> Result<Value> {
    let began = Instant::now();
    loop {
        match ask() {
            Err(Failure::Unanswered(_)) if began.elapsed() < PATIENCE => std::thread::sleep(RETRY_PAUSE),
            Err(Failure::Unanswered(error)) => {
                return Err(
                    error.context(format!("no answer for {} s, so the outcome is not known", PATIENCE.as_secs()))
                );
            }
            answered => return Ok(answered?),
        }
    }
}
