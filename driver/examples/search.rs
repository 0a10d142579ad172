//! Searches by words, by a vector, and by both: `cargo run -p starling-driver --example search -- 127.0.0.1`
#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use starling_driver::{DriverError, Session, Values};

const SCHEMA: [&str; 5] = [
    "CREATE KEYSPACE IF NOT EXISTS driver_examples
     WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}",
    "USE driver_examples",
    "CREATE TABLE IF NOT EXISTS articles (title text PRIMARY KEY, body text, embedding vector<float, 2>)",
    "CREATE INDEX IF NOT EXISTS ON articles (body) USING 'sai' WITH OPTIONS = {'index_analyzer': 'english'}",
    "CREATE INDEX IF NOT EXISTS ON articles (embedding) USING 'sai'",
];

/// A real embedding comes from a model, and has hundreds of numbers. It binds as an array, a slice or a `Vec`.
const ARTICLES: [(&str, &str, [f32; 2]); 3] = [
    ("Brewing", "Green tea is brewed cooler than black tea.", [1.0, 0.0]),
    ("Pots", "A warm pot keeps the tea hot.", [1.0, 1.0]),
    ("Espresso", "Brew it hot and short.", [0.0, 1.0]),
];

#[tokio::main]
async fn main() -> Result<(), DriverError> {
    let host = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1".to_owned());
    println!("{}", search(&host).await?.join("\n"));
    Ok(())
}

/// Stores the articles, and returns the titles that each kind of search finds.
pub async fn search(host: &str) -> Result<[String; 4], DriverError> {
    let session = Session::builder([host]).connect().await?;
    for statement in SCHEMA {
        session.cql(statement, ()).run().await?;
    }
    for article in ARTICLES {
        session.cql("INSERT INTO articles (title, body, embedding) VALUES (?, ?, ?)", article).run().await?;
    }

    let near = [0.0_f32, 1.0];
    let all_words = titles(&session, "WHERE body : ?", ("brewing teas",)).await?;
    let ranked = titles(&session, "ORDER BY body BM25 OF ? LIMIT 2", ("green tea",)).await?;
    let nearest = titles(&session, "ORDER BY embedding ANN OF ? LIMIT 2", (near,)).await?;
    let both = titles(&session, "ORDER BY body BM25 OF ?, embedding ANN OF ? LIMIT 2", ("warm tea", near)).await?;
    Ok([
        format!("with all words: {all_words}"),
        format!("ranked by words: {ranked}"),
        format!("nearest vectors: {nearest}"),
        format!("words and vector: {both}"),
    ])
}

async fn titles(session: &Session, clause: &str, values: impl Values) -> Result<String, DriverError> {
    let rows: Vec<(String,)> = session.cql(&format!("SELECT title FROM articles {clause}"), values).all().await?;
    Ok(rows.into_iter().map(|(title,)| title).collect::<Vec<_>>().join(", "))
}
