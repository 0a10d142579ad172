//! The statements of the manual's pages on indexes, materialized views, vector search and text search. The comment after a SELECT lists the names that it returns.

use starling_ring::ConsistencyLevel::Quorum;

use crate::harness::Cluster;
use crate::log::client::Client;

const PAGE: &str = concat!(
    include_str!("../../docs/manual/indexes.md"),
    include_str!("../../docs/manual/materialized-views.md"),
    include_str!("../../docs/manual/vector-search.md"),
    include_str!("../../docs/manual/text-search.md")
);

#[test]
fn the_queries_return_what_their_comments_say() {
    let cluster = Cluster::of("documented-indexes", 1);
    let mut client = Client::connect(cluster.address(0));
    let keyspace = "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
    let blocks = PAGE.split("```sql\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    let mut queries = 0;
    for line in [keyspace].into_iter().chain(blocks.flat_map(str::lines)) {
        match line.split_once(" -- ") {
            Some((query, names)) => {
                assert_eq!(client.texts(query).concat().join(", "), names, "{query}");
                queries += 1;
            }
            None => _ = client.query(line, Quorum).unwrap_or_else(|failure| panic!("{line}: {failure:?}")),
        }
    }
    assert_eq!(queries, PAGE.matches("\nSELECT ").count());
}
