//! Nodes of two releases: they talk in the older one's format, until the cluster needs the newer one.

use starling_format::FormatVersion;
use starling_message::Destination;

use crate::endpoint::{Endpoint, cluster, control, wait_until};

const OLDEST: FormatVersion = FormatVersion::OLDEST;
const NEWEST: FormatVersion = FormatVersion::NEWEST;

/// A node of the first release and one of today's, which know each other.
fn pair() -> (tempfile::TempDir, Endpoint, Endpoint) {
    let folder = tempfile::tempdir().unwrap();
    let authority = folder.path().join("ca");
    let (old, new) = (Endpoint::open_as(OLDEST, 1, &authority), Endpoint::open_as(NEWEST, 2, &authority));
    old.learn(new.host_id, new.address);
    new.learn(old.host_id, old.address);
    (folder, old, new)
}

#[tokio::test]
async fn whoever_dials_both_understand_each_other() {
    let (_folder, old, new) = pair();
    old.send(new.host_id, control(1));
    wait_until("the newer one hears the older one", || new.count() == 1).await;
    new.send(old.host_id, control(2));
    wait_until("the older one hears the newer one", || old.count() == 1).await;
    let (_folder, old, new) = pair();
    new.send(old.host_id, control(3));
    wait_until("the newer one can dial too", || old.count() == 1).await;
    assert_eq!(old.arrived(), [(new.host_id, control(3))]);
}

#[tokio::test]
async fn once_the_cluster_needs_the_newer_format_an_older_release_is_refused() {
    let (_folder, old, new) = pair();
    new.links.set_cluster(cluster(1), OLDEST);
    old.links.set_cluster(cluster(1), OLDEST);
    old.send(new.host_id, control(1));
    wait_until("they talk", || new.count() == 1).await;
    new.links.set_cluster(cluster(1), NEWEST);
    wait_until("the link is over", || new.links.open_links() == 0 && old.links.open_links() == 0).await;
    old.links.send(Destination::Address(new.address), control(2));
    new.send(old.host_id, control(3));
    wait_until("both have given up", || old.dropped() == 1 && new.dropped() == 1).await;
    assert_eq!((old.count(), new.count()), (0, 1));
}
