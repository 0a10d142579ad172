//! The commands that stop, kill, start and add the demo's nodes, and that turn logins on.

use std::time::{Duration, Instant};

use super::listing::members;
use super::{Demo, DemoNode, NodeState, login_advice};
use crate::copy::progress_bar;
use crate::error_text::Failure;
use crate::run::Shell;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The longest wait for the nodes, so that a script ends.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// Asks until the answer is yes. A terminal shows meanwhile what the shell waits for.
pub(super) async fn wait_until(
    what: &str,
    mut is_done: impl AsyncFnMut() -> Result<bool, Failure>,
) -> Result<(), Failure> {
    let (spinner, began) = (progress_bar(None).with_message(format!("Waiting until {what}")), Instant::now());
    while !is_done().await? {
        if began.elapsed() > WAIT_MAX {
            return Err(
                format!("The shell has waited in vain until {what}. NODES shows the state of the nodes.").into()
            );
        }
        spinner.tick();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// `1, 2`, as the commands take it.
pub(super) fn list(numbers: impl IntoIterator<Item = u8>) -> String {
    numbers.into_iter().map(|number| number.to_string()).collect::<Vec<_>>().join(", ")
}

impl Demo {
    /// Fails before anything is done if one of the numbers is wrong.
    fn select(&self, numbers: &[u8]) -> Result<Vec<DemoNode>, String> {
        numbers.iter().map(|number| self.node(*number)).collect()
    }

    pub(super) fn numbers_not_up(&self) -> Vec<u8> {
        self.remaining_nodes().iter().filter(|node| node.state != NodeState::Up).map(|node| node.number).collect()
    }

    async fn wait_for_end(&self, number: u8) -> Result<(), Failure> {
        wait_until(&format!("node {number} has ended"), async || Ok(self.node(number)?.process_id.is_none())).await
    }

    /// Starts the nodes that have no process, and waits until the next statement can count on all these nodes. A node
    /// that has left the cluster ends again at once.
    async fn bring_up(&self, numbers: &[u8]) -> Result<(), Failure> {
        for node in self.select(numbers)? {
            if node.state == NodeState::Stopping {
                self.wait_for_end(node.number).await?;
            }
            if self.node(node.number)?.process_id.is_none() {
                self.cluster.start(node.number)?;
            }
        }
        for number in numbers {
            let is_up = async || match self.node(*number)? {
                DemoNode { state: NodeState::Failed(reason), log, .. } => {
                    Err(format!("Node {number} has failed: {reason}\nIts log is {}.", log.display()).into())
                }
                node => Ok(matches!(node.state, NodeState::Up | NodeState::Left)),
            };
            wait_until(&format!("node {number} is up"), is_up).await?;
        }
        wait_until("the nodes see each other", async || self.see_each_other().await).await
    }

    async fn see_each_other(&self) -> Result<bool, Failure> {
        let up = self.nodes_up();
        for observer in &up {
            let status = self.report(observer.number, "/v1/status").await?;
            if !up.iter().all(|node| members(&status, "nodes", node).any(|member| member["state"] == "UN")) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Shell {
    pub(super) async fn end_nodes(&mut self, numbers: &[u8], is_kill: bool) -> Result<(), Failure> {
        let demo = self.the_demo()?;
        let nodes = demo.select(numbers)?;
        for node in &nodes {
            if is_kill { demo.cluster.kill(node.number)? } else { demo.cluster.stop(node.number)? }
        }
        for DemoNode { number, process_id, .. } in nodes {
            demo.wait_for_end(number).await?;
            self.tell(&match process_id {
                None => format!("Node {number} was not running."),
                Some(id) if is_kill => format!("Node {number} is dead: kill -9 {id}."),
                Some(_) => format!("Node {number} has stopped."),
            });
        }
        if demo.nodes_up().is_empty() {
            self.tell("No node is up now.");
            return Ok(());
        }
        self.follow_demo().await
    }

    pub(super) async fn start_nodes(&mut self, numbers: &[u8]) -> Result<(), Failure> {
        let demo = self.the_demo()?;
        let nodes = demo.select(numbers)?;
        demo.bring_up(numbers).await?;
        for DemoNode { number, state, .. } in nodes {
            if demo.node(number)?.state == NodeState::Left {
                return Err(format!("Node {number} has left the cluster. ADD NODE adds a new node.").into());
            }
            self.tell(&format!("Node {number} {} up.", if state == NodeState::Up { "was already" } else { "is" }));
        }
        self.follow_demo().await
    }

    pub(super) async fn add_node(&mut self) -> Result<(), Failure> {
        let demo = self.the_demo()?;
        let down = list(demo.numbers_not_up());
        if !down.is_empty() {
            return Err(
                format!("The demo adds a node only while all nodes are up. Run START NODE {down} first.").into()
            );
        }
        let number = demo.cluster.add()?;
        demo.bring_up(&[number]).await?;
        self.tell(&format!(
            "Node {number} has joined at {}, and has its share of the data.",
            demo.node(number)?.address
        ));
        Ok(())
    }

    pub(super) async fn set_logins(&mut self, change: Option<bool>) -> Result<(), Failure> {
        let mut demo = self.the_demo()?;
        let numbers: Vec<u8> = demo.remaining_nodes().iter().map(|node| node.number).collect();
        if let Some(are_required) = change.filter(|wanted| *wanted != demo.cluster.superuser().is_some()) {
            self.tell("Restarting all nodes.");
            // Nothing is awaited until all nodes have their signal, so Ctrl-C cannot leave some nodes with the old setting.
            demo.cluster.require_logins(are_required)?;
            // LOGIN may have brought a newer password of the superuser.
            if demo.superuser.username.is_none() {
                demo.superuser = demo.cluster.superuser().unwrap_or_default();
            }
            demo.login = if are_required { demo.superuser.clone() } else { Default::default() };
            self.demo = Some(demo.clone());
            numbers.iter().try_for_each(|number| demo.cluster.stop(*number))?;
            demo.bring_up(&numbers).await?;
            self.follow_demo().await?;
        }
        // A password that the user has chosen is not shown.
        let message = match demo.cluster.superuser() {
            Some(first) if first.password == demo.superuser.password => {
                login_advice(demo.node(demo.node)?.address, &first)
            }
            Some(_) => "Logins are on.".to_owned(),
            None => "Logins are off: every client may do everything.".to_owned(),
        };
        self.tell(&message);
        Ok(())
    }
}
