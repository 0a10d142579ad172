//! A node whose only address is IPv6, with the wildcard addresses that containers are usually given.

use std::path::Path;

use super::printed;
use crate::documented::machine::{Machine, hub};
use crate::harness::{namespace, skip};

#[test]
fn the_ipv4_wildcard_serves_ipv6_clients_of_an_ipv6_node() {
    let name = "access::ipv6::the_ipv4_wildcard_serves_ipv6_clients_of_an_ipv6_node";
    if !Path::new("/proc/net/if_inet6").exists() {
        return skip(name, "this machine has no IPv6");
    }
    namespace::within_network(name, || {
        let directory = tempfile::tempdir().unwrap();
        hub();
        let [mut pod, client] = ["fd00::1", "fd00::2"].map(|address| Machine::new(address, 64, directory.path()));
        pod.start(
            "env STARLING_LISTEN_ADDRESS=fd00::1 STARLING_RPC_ADDRESS=0.0.0.0 STARLING_ADMIN_ADDRESS=0.0.0.0 \
             STARLING_ADMIN_OPEN_PROBES=true STARLING_AUTH_SUPERUSER_PASSWORD=secret STARLING_DEV_CA=/etc/starling/ca \
             starling node --data-dir /var/lib/starling",
        );
        for (machine, script, is_allowed) in [
            (&client, "starling admin --host fd00::1 ready", true),
            (&client, "starling shell fd00::1 -u cassandra -p secret -e 'SHOW VERSION'", true),
            (&client, "starling admin --host fd00::1 status", false),
            (&pod, "starling admin --host 127.0.0.1 status", true),
            (&pod, "starling admin --host ::1 status", true),
        ] {
            let output = machine.run(script);
            assert_eq!(output.status.success(), is_allowed, "{script}: {}", printed(&output));
        }
    });
}
