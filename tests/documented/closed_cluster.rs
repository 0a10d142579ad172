//! The procedure that makes a closed cluster of three machines, followed as it is written.

use std::fs;

use super::machine::{Machine, hub, shell};
use crate::harness::namespace;
use crate::harness::wait_until;

const PAGE: &str = include_str!("../../docs/manual/procedures/closed-cluster.md");

/// The commands of each step, and what the last one shows.
fn steps() -> Vec<String> {
    let steps = PAGE.split("\n\n").filter(|part| part.starts_with("       "));
    steps.map(|part| part.lines().map(str::trim).collect::<Vec<_>>().join("\n")).collect()
}

fn settings() -> String {
    let block = PAGE.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    block.lines().map(|line| format!("{}\n", line.strip_prefix("   ").unwrap_or(line))).collect()
}

#[test]
fn a_closed_cluster_is_made() {
    namespace::within_network("documented::closed_cluster::a_closed_cluster_is_made", follow);
}

fn follow() {
    let folder = tempfile::tempdir().unwrap();
    hub();
    let mut machines = [1, 2, 3].map(|number| Machine::new(&format!("10.0.0.{number}"), 24, folder.path()));
    let steps = steps();
    let [authority, certificates, file_key, start, first_role, roles, look, shown] = &steps[..] else {
        panic!("the page has {} steps", steps.len());
    };
    shell(folder.path(), &format!("{authority}\n{certificates}"));
    for machine in &mut machines {
        let address = machine.address.clone();
        shell(
            folder.path(),
            &format!(
                "cp ca.crt {address}/etc; cp {address}.crt {address}/etc/node.crt; cp {address}.key {address}/etc/node.key"
            ),
        );
        let settings = settings().replace("address: 10.0.0.1", &format!("address: {address}"));
        fs::write(machine.folder.join("etc/starling.yaml"), machine.own_paths(&settings)).unwrap();
        let made = machine.run(file_key);
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        machine.start(start);
    }
    let operator = &machines[0];
    let script = format!("{first_role}\n{roles}\n{look}");
    let output = operator.run(&script);
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    assert!(shown.lines().all(|line| printed.contains(line)), "{printed}");
    refuses_others(&machines);
    keeps_an_audit_log(operator);
    wait_until("the file with the first password is gone", || {
        !operator.folder.join("data/superuser_password").exists()
    });
}

/// Nobody gets in who has not been let in.
fn refuses_others(machines: &[Machine; 3]) {
    let trust = "--tls-authority /etc/starling/ca.crt";
    let read = "-e 'SELECT * FROM system.local'";
    for (script, reason) in [
        (format!("starling shell 10.0.0.2 {read}"), ""),
        (format!("starling shell 10.0.0.2 {trust} {read}"), ""),
        (format!("starling shell 10.0.0.2 {trust} -u cassandra -p cassandra {read}"), "incorrect"),
        (
            format!("starling shell 10.0.0.2 {trust} -u app -p 'another one' -e 'DROP KEYSPACE shop'"),
            "no DROP permission",
        ),
        ("starling admin --host 10.0.0.2 status".to_owned(), "TLS"),
        (format!("starling admin --host 10.0.0.2 {trust} status"), "log in"),
        (format!("starling admin --host 10.0.0.2 {trust} -u app -p 'another one' status"), "no SELECT permission"),
    ] {
        let output = machines[2].run(&script);
        let said = String::from_utf8_lossy(&output.stderr);
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(
            !output.status.success() && (said.contains(reason) || printed.contains(reason)),
            "{script}: {printed}{said}"
        );
    }
    let output = machines[2].run(&format!("starling shell 10.0.0.2 {trust} -u app -p 'another one' {read}"));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// What happened is in the audit log, and a line that is changed in a copy of it is found.
fn keeps_an_audit_log(operator: &Machine) {
    let verify = "STARLING_PASSWORD='a long one' starling admin --host 10.0.0.1 -u ada --tls-authority /etc/starling/ca.crt \
                  audit verify";
    let copied = "cp -r /var/lib/starling/audit /var/lib/starling/copy; starling admin audit verify --folder /var/lib/starling/copy";
    for script in [verify, copied] {
        let output = operator.run(script);
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(printed.contains("are as they were written"), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    }
    let output = operator.run(
        "sed -i 's/\"user\":\"ada\"/\"user\":\"app\"/' /var/lib/starling/copy/*; \
         starling admin audit verify --folder /var/lib/starling/copy",
    );
    assert!(!output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}
