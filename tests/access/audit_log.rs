//! Which requests the audit log records.

use std::fs;

use starling_ring::ConsistencyLevel::Quorum;

use crate::harness::{Cluster, wait_until};
use crate::log::client::Client;

#[test]
fn a_transaction_is_recorded_both_as_a_read_and_as_a_write() {
    for category in ["QUERY", "DML"] {
        let mut cluster = Cluster::new("audit-transactions");
        let mut node = cluster.prepare(&[]);
        let options = format!("{{enabled: true, included_categories: [{category}]}}");
        node.set_environment("STARLING_AUDIT_LOGGING_OPTIONS", &options);
        let node = cluster.add_prepared(node);
        let mut client = Client::connect(node.address);
        for statement in [
            "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE ks.t (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'",
            "BEGIN TRANSACTION SELECT v FROM ks.t WHERE k = 1; UPDATE ks.t SET v = 1 WHERE k = 2; COMMIT TRANSACTION",
        ] {
            client.query(statement, Quorum).unwrap();
        }
        let expected = format!(r#""category":"{category}","operation":"TRANSACTION""#);
        wait_until("the audit log has the transaction", || {
            let mut files = fs::read_dir(node.data_dir.join("audit")).unwrap();
            files.any(|file| fs::read_to_string(file.unwrap().path()).unwrap().contains(&expected))
        });
    }
}
