//! The procedure that sets up a secure cluster, followed as it is written. Stand-ins replace ssh, apt and systemd.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use super::machine::{Machine, hub, shell};
use crate::harness::{manual, namespace, program, wait_until};

const PAGE: &str = "procedures/closed-cluster.md";
const REFERENCE: &str = "setup.md";
const ACTIONS_MAX: usize = 10;
const START: &str = "starling node --config /etc/starling/starling.yaml";

/// The indented blocks of commands in a text.
fn blocks(text: &str) -> Vec<String> {
    let blocks = text.split("\n\n").filter(|part| part.starts_with("    "));
    blocks.map(|part| part.lines().map(str::trim).collect::<Vec<_>>().join("\n")).collect()
}

/// The numbered steps, and the short form.
fn parts() -> (&'static str, &'static str) {
    manual::page(PAGE).split_once("## With your own").unwrap()
}

fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// The operator's own machine, with a directory to work in.
struct Operator {
    machine: Machine,
    folder: PathBuf,
    /// The commands that set up each shell.
    session: String,
}

impl Operator {
    fn new(folder: &Path) -> Operator {
        hub();
        let tests = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("tests");
        shell(folder, "mkdir programs shared");
        for name in ["ssh", "apt-get", "systemctl", "runuser", "chown", "journalctl"] {
            symlink(tests.join("documented/machine_stand_ins.sh"), folder.join("programs").join(name)).unwrap();
        }
        fs::write(folder.join("starling_1_all.deb"), program().to_str().unwrap()).unwrap();
        let session = format!("cd {}; export MACHINES=$PWD PATH=$PWD/programs:$PATH\n", folder.display());
        Operator { machine: Machine::new("10.0.0.9", 24, folder), folder: folder.to_owned(), session }
    }

    fn empty_machine(&self, number: u8) -> Machine {
        let machine = Machine::new(&format!("10.0.0.{number}"), 24, &self.folder);
        fs::write(machine.folder.join("network"), machine.network_flag()).unwrap();
        machine
    }

    fn script(&self, commands: &str) -> String {
        self.session.clone() + &commands.replace("/mnt/shared", self.folder.join("shared").to_str().unwrap())
    }

    fn run(&self, commands: &str) -> String {
        let output = self.machine.run(&self.script(commands));
        assert!(output.status.success(), "{commands}: {}", printed(&output));
        printed(&output)
    }

    fn refused(&self, commands: &str) -> String {
        let output = self.machine.run(&self.script(commands));
        assert!(!output.status.success(), "{commands}: {}", printed(&output));
        printed(&output)
    }

    /// Runs commands that start the nodes of these machines.
    fn deploy(&self, commands: &str, machines: &mut [Machine]) {
        let mut command = self.machine.command(&self.script(commands));
        let mut script = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        for machine in machines.iter_mut() {
            let is_started = || machine.folder.join("started").exists();
            wait_until("the script has started the node", || is_started() || script.try_wait().unwrap().is_some());
            if is_started() {
                machine.start(START);
            }
        }
        let output = script.wait_with_output().unwrap();
        let said = printed(&output);
        assert!(output.status.success() && said.matches("serves clients").count() == machines.len(), "{said}");
    }

    /// Runs commands that start a node, which leaves a file in its data directory and ends.
    fn fail_to_deploy(&self, commands: &str, machine: &Machine) {
        let mut command = self.machine.command(&self.script(commands));
        let script = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        wait_until("the script has started the node", || machine.folder.join("started").exists());
        fs::write(machine.folder.join("data/LOG"), "").unwrap();
        fs::remove_file(machine.folder.join("started")).unwrap();
        let output = script.wait_with_output().unwrap();
        assert!(!output.status.success() && printed(&output).contains("is not running"), "{}", printed(&output));
    }

    /// Follows the steps from the first table to the restore.
    fn back_up_and_restore(&self) {
        let steps = blocks(parts().0);
        let [.., table, backup, verify, restore] = &steps[..] else { panic!("{steps:?}") };
        self.run(table);
        self.run(backup);
        assert!(self.run(verify).contains("can be restored"));
        self.run(restore);
        assert!(self.run("starling shell -e 'CONSISTENCY QUORUM; SELECT * FROM rescue.orders'").contains("ada"));
    }
}

#[test]
fn the_procedure_has_at_most_ten_actions() {
    let is_step = |line: &&str| line.split_once(". ").is_some_and(|(number, _)| number.parse::<u8>().is_ok());
    let (steps, blocks) = (parts().0.lines().filter(is_step).count(), blocks(parts().0));
    assert!(steps <= ACTIONS_MAX && blocks.len() <= steps, "{steps} steps");
    for block in blocks {
        let (command, _) = block.split_once("<<'EOF'").unwrap_or((&block, ""));
        assert!(!command.contains(['\n', ';', '&', '|']), "more than one command: {block}");
    }
}

#[test]
fn a_closed_cluster_is_made() {
    namespace::within_network("documented::closed_cluster::a_closed_cluster_is_made", follow);
}

fn follow() {
    let folder = tempfile::tempdir().unwrap();
    let mut operator = Operator::new(folder.path());
    let mut machines = [1, 2, 3].map(|number| operator.empty_machine(number));
    let steps = blocks(parts().0);
    // tests/install installs the real package.
    let [_install, setup, deploy, profile, _, _, _, _] = &steps[..] else { panic!("{steps:?}") };
    operator.run(setup);
    operator.deploy(deploy, &mut machines);
    operator.session += &format!("{profile}\n");
    operator.back_up_and_restore();
    assert_eq!(operator.run("starling admin status").matches("UN  10.0.0.").count(), 3);
    wait_until("the first daily backup has begun", || operator.run("ls /mnt/shared/starling").contains("scheduled-"));
    refuses_others(&operator);
    answers_on_the_node(&machines[1]);
    admits_prometheus(&operator);
    keeps_an_audit_log(&operator, &machines[0]);

    let of_reference =
        |start: &str| blocks(manual::page(REFERENCE)).into_iter().find(|block| block.starts_with(start)).unwrap();
    let mut added = [operator.empty_machine(4)];
    let add = of_reference("starling setup add");
    operator.fail_to_deploy(&add, &added[0]);
    operator.deploy(add.lines().last().unwrap(), &mut added);
    assert!(operator.run("starling admin --host 10.0.0.4 status").contains("UN  10.0.0.4"));
    renews_certificates(&operator, &of_reference("starling setup renew"), &machines[0]);
    spares_other_machines(&operator, &machines[0]);
}

/// Nobody gets in who has not been let in, and each refusal names the remedy.
fn refuses_others(operator: &Operator) {
    let (trust, app) = ("--tls-authority cluster/ca.crt", "-u app -p 'a long one'");
    let read = "-e 'SELECT * FROM shop.orders'";
    for (arguments, reason) in [
        (format!("shell 10.0.0.2 --profile none {read}"), "Pass --tls-authority FILE"),
        (format!("shell 10.0.0.2 --profile none {trust} {read}"), "Pass -u ROLE"),
        (format!("shell -u cassandra -p cassandra {read}"), "incorrect"),
        (format!("shell {app} -e 'DROP KEYSPACE shop'"), "no DROP permission"),
        ("admin --profile none --host 10.0.0.2 status".to_owned(), "pass --tls-authority FILE"),
        (format!("admin --profile none --host 10.0.0.2 {trust} status"), "pass -u ROLE"),
        (format!("admin --host 10.0.0.2 status {app}"), "no SELECT permission"),
        ("admin --profile none status".to_owned(), "pass its admin_address with --host"),
    ] {
        let said = operator.refused(&format!("starling {arguments}"));
        assert!(said.contains(reason), "{arguments}: {said}");
    }
    operator.run(&format!("starling shell 10.0.0.2 {app} {read}"));
}

/// On a node's machine, reading needs no flags, and a change needs a login.
fn answers_on_the_node(machine: &Machine) {
    let status = printed(&machine.run("starling admin status"));
    assert!(status.contains("UN  10.0.0.3"), "{status}");
    let refused = machine.run("starling admin drain");
    assert!(!refused.status.success() && printed(&refused).contains("pass -u ROLE"), "{}", printed(&refused));
    let flushed =
        machine.run("STARLING_PASSWORD=$(cat /etc/starling/superuser_password) starling admin -u admin flush");
    assert!(flushed.status.success(), "{}", printed(&flushed));
}

/// The role of the manual reads the metrics as the packaged job does: over TLS, with a password.
fn admits_prometheus(operator: &Operator) {
    let page = manual::page("monitoring.md");
    let job = page.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    assert!(include_str!("../../deploy/package/prometheus.yaml").ends_with(job));
    operator.run(&format!("starling shell <<'EOF'\n{}\nEOF", manual::blocks(page)[0].code));
    let request = "printf 'GET /metrics HTTP/1.0\\r\\nAuthorization: Basic %s\\r\\n\\r\\n' $(printf 'prometheus:a long one' | base64)";
    let client =
        "openssl s_client -quiet -verify_return_error -verify_ip 10.0.0.2 -CAfile cluster/ca.crt 10.0.0.2:9180";
    assert!(operator.run(&format!("{request} | {client}")).contains("starling_ready 1"));
}

/// What happened is in the audit log, and a line that is changed in a copy of it is found.
fn keeps_an_audit_log(operator: &Operator, node: &Machine) {
    let verify_copy = "starling admin audit verify --folder copy";
    for script in ["starling admin audit verify", &format!("cp -r {}/data/audit copy; {verify_copy}", node.address)] {
        assert!(operator.run(script).contains("are as they were written"));
    }
    operator.refused(&format!("sed -i 's/\"user\":\"admin\"/\"user\":\"app\"/' copy/*; {verify_copy}"));
}

/// A renewal neither restarts the node, nor undoes a change of its settings.
fn renews_certificates(operator: &Operator, commands: &str, node: &Machine) {
    let read = |name: &str| fs::read_to_string(node.folder.join(name)).unwrap();
    fs::write(node.folder.join("etc/starling.yaml"), read("etc/starling.yaml") + "# edited\n").unwrap();
    let kept = || ["started", "etc/starling.yaml", "etc/data.keys", "etc/node.key"].map(read);
    let (before, certificate) = (kept(), read("etc/node.crt"));
    operator.run(commands);
    assert!(kept() == before && read("etc/node.crt") != certificate);
}

/// The script changes nothing on a machine that has another cluster's keys or data.
fn spares_other_machines(operator: &Operator, node: &Machine) {
    let used = operator.empty_machine(5);
    let files = || operator.run(&format!("cat {}/etc/*; ls {}/etc", node.address, used.address));
    let before = files();
    operator.run("starling setup 10.0.0.1 10.0.0.5 --dir other; mkdir -p 10.0.0.5/data/tables");
    assert!(operator.refused("other/deploy 10.0.0.1").contains("has the keys of another cluster"));
    assert!(operator.refused("other/deploy --package *.deb 10.0.0.5").contains("has the data of another node"));
    assert!(files() == before);
}

#[test]
fn a_cluster_with_another_authority_restores_its_backup() {
    namespace::within_network(
        "documented::closed_cluster::a_cluster_with_another_authority_restores_its_backup",
        follow_short_form,
    );
}

fn follow_short_form() {
    let folder = tempfile::tempdir().unwrap();
    let mut operator = Operator::new(folder.path());
    let mut machines = [1, 2, 3].map(|number| operator.empty_machine(number));
    let yaml: Vec<&str> = parts().1.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    let [certificate, secrets, install] = &blocks(parts().1)[..] else { panic!("the short form has other commands") };
    operator.run(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=ours -keyout ca.key -out ca.crt",
    );
    operator.run(secrets);
    for machine in &mut machines {
        operator.run(&certificate.replace("10.0.0.1", &machine.address));
        operator.run(&machine.own_paths(&install.replace("-o root -g starling ", "")));
        let settings = yaml[0].replace("address: 10.0.0.1", &format!("address: {}", machine.address));
        fs::write(machine.folder.join("etc/starling.yaml"), machine.own_paths(&settings)).unwrap();
        machine.start(START);
    }
    fs::write(folder.path().join("profile.yaml"), yaml[1]).unwrap();
    operator.session += "export STARLING_PROFILE=profile.yaml\n";
    operator.back_up_and_restore();
}
