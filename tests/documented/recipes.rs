//! The recipes of the manual's page on transactions. The tests run the page's own statements.

use std::collections::BTreeSet;

use starling_driver::ConsistencyLevel::{Quorum, Serial};
use starling_driver::{QueryOptions, QueryResult, Session, SessionOptions, Value};
use tokio::task::JoinSet;
use uuid::Uuid;

use crate::harness::{Cluster, HANG_GUARD, manual, wait_until_async};

const PAGE: &str = "transactions.md";
const CONTENDERS: u128 = 8;
/// A TTL that does not end during a test, in seconds.
const LONG_S: i32 = 3_600;

/// A cluster with the tables of one recipe.
#[derive(Clone)]
struct Recipe {
    session: Session,
    /// The recipe's statements, each beginning with its comment.
    statements: Vec<&'static str>,
}

impl Recipe {
    async fn start(heading: &str) -> (Cluster, Recipe) {
        let section =
            manual::page(PAGE).split_once(&format!("\n### {heading}\n")).unwrap().1.split("\n#").next().unwrap();
        let blocks = section.split("```sql\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
        let statements: Vec<&str> = blocks.flat_map(|block| block.split("\n\n")).collect();
        let cluster = Cluster::of("documented-recipe", 3);
        let session = Session::connect(cluster.contact_points(), SessionOptions::default()).await.unwrap();
        let keyspace = "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
        for cql in [keyspace].iter().chain(&statements).filter(|cql| cql.starts_with("CREATE")) {
            session.query(cql, &[], &QueryOptions::default()).await.unwrap();
        }
        (cluster, Recipe { session, statements })
    }

    /// Runs the statement whose comment begins with `step`, with values for its named bind markers.
    async fn run(&self, step: &str, values: &[(&str, Value)]) -> QueryResult {
        let cql = self.statements.iter().find(|cql| cql.starts_with(&format!("-- {step}"))).expect(step);
        let statement = self.session.prepare(cql).await.unwrap();
        let value = |name: &str| values.iter().find(|(given, _)| *given == name).expect(name).1.clone();
        let values: Vec<Value> = statement.variables().iter().map(|marker| value(&marker.name)).collect();
        let level = if cql.contains("\nSELECT") { Serial } else { Quorum };
        let options = QueryOptions::default().consistency(level).timeout_ms(HANG_GUARD.as_millis() as u64);
        self.session.execute(&statement, &values, &options).await.unwrap()
    }

    async fn applies(&self, step: &str, values: &[(&str, Value)]) -> bool {
        self.run(step, values).await.was_applied().unwrap()
    }

    /// Lets all contenders run a step at once, each with its own `:me`. Returns the only one whose write was applied,
    /// and the results of the others.
    async fn race(&self, step: &'static str, values: &[(&'static str, Value)]) -> (Uuid, Vec<QueryResult>) {
        let mut contenders = JoinSet::new();
        for me in (1..=CONTENDERS).map(Uuid::from_u128) {
            let (recipe, values) = (self.clone(), [values, &[("me", me.into())]].concat());
            contenders.spawn(async move { (me, recipe.run(step, &values).await) });
        }
        let (winners, losers): (Vec<_>, Vec<_>) =
            contenders.join_all().await.into_iter().partition(|(_, result)| result.was_applied().unwrap());
        assert_eq!(winners.len(), 1, "{winners:?}");
        (winners[0].0, losers.into_iter().map(|(_, result)| result).collect())
    }
}

/// The values that failed conditions have found in a column.
fn found(results: &[QueryResult], column: &str) -> BTreeSet<Uuid> {
    results.iter().map(|result| result.first().unwrap().get(column).unwrap()).collect()
}

#[tokio::test]
async fn a_user_name_is_given_to_one_user() {
    let (_cluster, recipe) = Recipe::start("A unique user name").await;
    let name = [("name", Value::from("ada"))];
    let (owner, refusals) = recipe.race("Claim", &name).await;
    assert_eq!(found(&refusals, "user_id"), [owner].into());
    let as_user = |me: Uuid| [name[0].clone(), ("me", me.into())];
    assert!(!recipe.applies("Give up", &as_user(Uuid::nil())).await);
    assert!(recipe.applies("Give up", &as_user(owner)).await);
    recipe.race("Claim", &name).await;
}

#[tokio::test]
async fn transfers_never_overdraw_an_account() {
    let (_cluster, recipe) = Recipe::start("A transfer").await;
    let order = |payer: &str, payee: &str, amount: i64| {
        [("payer", Value::from(payer)), ("payee", payee.into()), ("amount", amount.into())]
    };
    assert!(recipe.applies("Open", &order("ada", "", 100)).await && recipe.applies("Open", &order("bob", "", 0)).await);
    let to_nobody = recipe.run("Transfer", &order("ada", "eve", 30)).await;
    assert_eq!(to_nobody.first().unwrap().get::<Option<i64>>("payee.balance").unwrap(), None);
    let mut contenders = JoinSet::new();
    for _ in 0..CONTENDERS {
        let (recipe, values) = (recipe.clone(), order("ada", "bob", 30));
        contenders
            .spawn(async move { recipe.run("Transfer", &values).await.first().unwrap().get("payer.balance").unwrap() });
    }
    let mut seen: Vec<i64> = contenders.join_all().await;
    seen.sort_unstable();
    assert_eq!(seen, [10, 10, 10, 10, 10, 40, 70, 100]);
    let balances = recipe.run("Read", &order("ada", "bob", 0)).await;
    assert_eq!(Vec::from_iter(balances.rows().iter().map(|row| row.get::<i64>("balance").unwrap())), [10, 90]);
}

#[tokio::test]
async fn an_address_is_given_to_one_user() {
    let (_cluster, recipe) = Recipe::start("A user with a unique address").await;
    let mut contenders = JoinSet::new();
    for me in (1..=CONTENDERS).map(Uuid::from_u128) {
        let (recipe, values) = (recipe.clone(), [("email", "ada@example.org".into()), ("me", me.into())]);
        contenders.spawn(async move {
            recipe
                .run("Create", &values)
                .await
                .first()
                .unwrap()
                .get::<Option<Uuid>>("taken.user_id")
                .unwrap()
                .unwrap_or(me)
        });
    }
    let owners = BTreeSet::from_iter(contenders.join_all().await);
    let options = QueryOptions::default().consistency(Quorum);
    let users = recipe.session.query("SELECT id FROM app.users", &[], &options).await.unwrap();
    assert_eq!((users.rows().len(), found(&[users], "id")), (1, owners));
}

fn lease(me: Uuid, token: i64, seconds: i32) -> [(&'static str, Value); 6] {
    [
        ("me", me.into()),
        ("name", "report".into()),
        ("last", Some(token - 1).filter(|last| *last > 0).into()),
        ("next", token.into()),
        ("seconds", seconds.into()),
        ("body", me.to_string().into()),
    ]
}

#[tokio::test]
async fn an_expired_lease_is_fenced_off() {
    let (_cluster, recipe) = Recipe::start("A lease with a fencing token").await;
    let second = Uuid::nil();
    let state = async || {
        let result = recipe.run("Look", &lease(second, 1, LONG_S)).await;
        result.first().map(|row| (row.get::<Option<Uuid>>("holder").unwrap(), row.get::<i64>("fence").unwrap()))
    };
    assert!(recipe.applies("Create", &lease(second, 1, LONG_S)).await);
    assert_eq!(state().await, None);
    let (first, _) = recipe.race("Take", &lease(second, 1, LONG_S)[1..]).await;
    assert_eq!(state().await, Some((Some(first), 1)));
    assert!(recipe.applies("Write", &lease(first, 1, LONG_S)).await);
    assert!(!recipe.applies("Take", &lease(second, 2, LONG_S)).await, "the lease is held");

    assert!(recipe.applies("Renew", &lease(first, 1, 1)).await);
    wait_until_async("the lease expires and its token stays", async || state().await == Some((None, 1))).await;
    assert!(!recipe.applies("Take", &lease(second, 1, LONG_S)).await, "a token is given out once");
    assert!(recipe.applies("Take", &lease(second, 2, LONG_S)).await);
    assert!(recipe.applies("Write", &lease(second, 2, LONG_S)).await);
    for step in ["Write", "Renew", "Release"] {
        assert!(!recipe.applies(step, &lease(first, 1, LONG_S)).await, "{step} by the former holder");
    }
    assert!(recipe.applies("Release", &lease(second, 2, LONG_S)).await);
    assert_eq!(state().await, Some((None, 2)));
}

#[tokio::test]
async fn one_leader_is_elected_and_replaced_when_it_stops_renewing() {
    let (_cluster, recipe) = Recipe::start("Leader election").await;
    let term =
        |me: Uuid, seconds: i32| [("me", Value::from(me)), ("service", "billing".into()), ("seconds", seconds.into())];
    let outsider = Uuid::nil();
    let leader = async || {
        let result = recipe.run("Ask", &term(outsider, LONG_S)).await;
        result.first().map(|row| row.get::<Uuid>("leader").unwrap())
    };
    let (first, refusals) = recipe.race("Run", &term(outsider, LONG_S)[1..]).await;
    assert_eq!((found(&refusals, "leader"), leader().await), ([first].into(), Some(first)));
    assert!(!recipe.applies("Renew", &term(outsider, LONG_S)).await);
    assert!(!recipe.applies("Resign", &term(outsider, LONG_S)).await);

    assert!(recipe.applies("Renew", &term(first, 1)).await);
    wait_until_async("the term ends", async || leader().await.is_none()).await;
    assert!(!recipe.applies("Renew", &term(first, LONG_S)).await);
    let (second, _) = recipe.race("Run", &term(outsider, LONG_S)[1..]).await;
    assert!(recipe.applies("Resign", &term(second, LONG_S)).await);
    assert_eq!(leader().await, None);
}
