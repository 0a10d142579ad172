//! LangChain's Cassandra vector store, on cassio. The checks are in `langchain/test_vector_store.py`.

use std::process::Command;

use super::{installed_for_soak, source};
use crate::harness::{Cluster, process};

#[test]
fn langchain_adds_searches_and_deletes_documents() {
    let Some(python) = installed_for_soak("langchain", "TEST_APPLICATIONS_LANGCHAIN") else {
        return;
    };
    let cluster = Cluster::with_long_timeouts("langchain").with_nodes(3);
    let mut command = Command::new(python);
    command
        .args(["-B", "-W", "ignore", "-m", "unittest", "-v", "test_vector_store"])
        .current_dir(source("langchain"))
        // LangChain sends traces to a service if the environment asks for that.
        .env_clear()
        .env("LANGSMITH_TRACING", "false")
        .env("TEST_CONTACT_POINTS", cluster.contact_points().join(","));
    let ended = process::run(command, cluster.folder(), "langchain");
    assert!(ended.success, "{}", ended.stderr);
}
