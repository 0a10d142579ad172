//! The manual's transfer and its recipes. The tests race the pages' own statements.

use std::collections::BTreeSet;

use starling_driver::ConsistencyLevel::{Quorum, Serial};
use starling_driver::{QueryOptions, QueryResult, Session, SessionOptions, Value};
use tokio::task::JoinSet;

use crate::harness::{Cluster, HANG_GUARD, manual, wait_until_async};

const CONTENDERS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const OUTSIDER: &str = "outsider";
/// A TTL that does not end during a test, in seconds.
const LONG_S: i32 = 3_600;
/// The pages' literals that the tests vary, each with the bind marker that takes its place.
const MARKERS: [(&str, &str); 9] = [
    ("'me'", ":me"),
    ("account = 'ada'", "account = :payer"),
    ("account = 'bob'", "account = :payee"),
    ("= 30", "= :amount"),
    ("TTL 60", "TTL :seconds"),
    ("fence = null", "fence = :last"),
    ("fence = 1", "fence = :next"),
    ("fence <= 1", "fence <= :next"),
    ("'draft'", ":body"),
];

/// A cluster with the tables of one recipe.
#[derive(Clone)]
struct Recipe {
    session: Session,
    /// The recipe's statements, each beginning with its comment.
    steps: Vec<&'static str>,
}

/// The paragraphs of the blocks of CQL in a part of a page.
fn paragraphs(text: &'static str) -> impl Iterator<Item = &'static str> {
    manual::blocks(text).into_iter().filter(|block| block.language == "sql").flat_map(|block| block.code.split("\n\n"))
}

impl Recipe {
    /// Runs the page's first paragraph of CQL, and the paragraphs under `heading` that do not begin with a comment.
    async fn start(page: &str, heading: &str) -> (Cluster, Recipe) {
        let page = manual::page(page);
        let section = page.split_once(&format!("# {heading}\n")).unwrap().1.split("\n#").next().unwrap();
        let (steps, mut setup): (Vec<&str>, Vec<&str>) = paragraphs(section).partition(|cql| cql.starts_with("-- "));
        setup.insert(0, paragraphs(page).next().unwrap());
        setup.dedup();
        let cluster = Cluster::of("documented-recipe", 3);
        let session = Session::connect(cluster.contact_points(), SessionOptions::default()).await.unwrap();
        let options = QueryOptions::default().consistency(Quorum).timeout_ms(HANG_GUARD.as_millis() as u64);
        // Lines without a semicolon are commands of the shell.
        for cql in setup.into_iter().flat_map(str::lines).filter(|line| line.ends_with(';')) {
            session.query(cql, &[], &options).await.unwrap();
        }
        (cluster, Recipe { session, steps })
    }

    /// Runs the statement whose comment begins with `step`, with `values` in place of the literals of [`MARKERS`].
    async fn run(&self, step: &str, values: &[(&str, Value)]) -> QueryResult {
        let shown = self.steps.iter().find(|cql| cql.starts_with(&format!("-- {step}"))).expect(step);
        let shown = shown.rsplit_once(';').unwrap().0.to_owned();
        let cql = MARKERS.iter().fold(shown, |cql, (literal, marker)| cql.replace(literal, marker));
        let statement = self.session.prepare(&cql).await.unwrap();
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
    async fn race(&self, step: &'static str, values: &[(&'static str, Value)]) -> (&'static str, Vec<QueryResult>) {
        let mut contenders = JoinSet::new();
        for me in CONTENDERS {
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
fn found(results: &[QueryResult], column: &str) -> BTreeSet<String> {
    results.iter().map(|result| result.first().unwrap().get(column).unwrap()).collect()
}

#[tokio::test]
async fn a_user_name_is_given_to_one_user() {
    let (_cluster, recipe) = Recipe::start("recipes.md", "A unique user name").await;
    let (owner, refusals) = recipe.race("Claim", &[]).await;
    assert_eq!(found(&refusals, "user_id"), [owner.to_owned()].into());
    let as_user = |me: &str| [("me", Value::from(me))];
    assert!(!recipe.applies("Give up", &as_user(OUTSIDER)).await);
    assert!(recipe.applies("Give up", &as_user(owner)).await);
    recipe.race("Claim", &[]).await;
}

#[tokio::test]
async fn transfers_never_overdraw_an_account() {
    let (_cluster, recipe) = Recipe::start("transactions.md", "Transactions").await;
    let order = |payer: &str, payee: &str, amount: i64| {
        [("payer", Value::from(payer)), ("payee", payee.into()), ("amount", amount.into())]
    };
    // Eve has no row, and Fay has a row without a balance.
    let open_account = "INSERT INTO bank.balances (account) VALUES ('fay')";
    recipe.session.query(open_account, &[], &QueryOptions::default().consistency(Quorum)).await.unwrap();
    for payee in ["eve", "fay"] {
        let refused = recipe.run("Transfer", &order("ada", payee, 30)).await;
        assert_eq!(refused.first().unwrap().get::<Option<i64>>("payee.balance").unwrap(), None);
    }
    let mut contenders = JoinSet::new();
    for _ in CONTENDERS {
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
    let (_cluster, recipe) = Recipe::start("recipes.md", "A user with a unique address").await;
    let mut contenders = JoinSet::new();
    for me in CONTENDERS {
        let (recipe, values) = (recipe.clone(), [("me", Value::from(me))]);
        contenders.spawn(async move {
            recipe
                .run("Create", &values)
                .await
                .first()
                .unwrap()
                .get::<Option<String>>("taken.user_id")
                .unwrap()
                .unwrap_or_else(|| me.to_owned())
        });
    }
    let owners = BTreeSet::from_iter(contenders.join_all().await);
    let options = QueryOptions::default().consistency(Quorum);
    let users = recipe.session.query("SELECT id FROM recipes.users", &[], &options).await.unwrap();
    assert_eq!((users.rows().len(), found(&[users], "id")), (1, owners));
}

fn lease(me: &str, token: i64, seconds: i32) -> [(&'static str, Value); 5] {
    [
        ("me", me.into()),
        ("last", Some(token - 1).filter(|last| *last > 0).into()),
        ("next", token.into()),
        ("seconds", seconds.into()),
        ("body", me.into()),
    ]
}

#[tokio::test]
async fn an_expired_lease_is_fenced_off() {
    let (_cluster, recipe) = Recipe::start("recipes.md", "A lease with a fencing token").await;
    let second = OUTSIDER;
    let state = async || {
        let result = recipe.run("Look", &lease(second, 1, LONG_S)).await;
        result.first().map(|row| (row.get::<Option<String>>("holder").unwrap(), row.get::<i64>("fence").unwrap()))
    };
    assert!(recipe.applies("Create", &lease(second, 1, LONG_S)).await);
    assert_eq!(state().await, None);
    let (first, _) = recipe.race("Take", &lease(second, 1, LONG_S)[1..]).await;
    assert_eq!(state().await, Some((Some(first.to_owned()), 1)));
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
    let (_cluster, recipe) = Recipe::start("recipes.md", "Leader election").await;
    let term = |me: &str, seconds: i32| [("me", Value::from(me)), ("seconds", seconds.into())];
    let leader = async || {
        let result = recipe.run("Ask", &term(OUTSIDER, LONG_S)).await;
        result.first().map(|row| row.get::<String>("leader").unwrap())
    };
    let (first, refusals) = recipe.race("Run", &term(OUTSIDER, LONG_S)[1..]).await;
    assert_eq!((found(&refusals, "leader"), leader().await), ([first.to_owned()].into(), Some(first.to_owned())));
    assert!(!recipe.applies("Renew", &term(OUTSIDER, LONG_S)).await);
    assert!(!recipe.applies("Resign", &term(OUTSIDER, LONG_S)).await);

    assert!(recipe.applies("Renew", &term(first, 1)).await);
    wait_until_async("the term ends", async || leader().await.is_none()).await;
    assert!(!recipe.applies("Renew", &term(first, LONG_S)).await);
    let (second, _) = recipe.race("Run", &term(OUTSIDER, LONG_S)[1..]).await;
    assert!(recipe.applies("Resign", &term(second, LONG_S)).await);
    assert_eq!(leader().await, None);
}
