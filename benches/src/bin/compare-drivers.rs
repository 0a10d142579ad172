//! Runs the same requests through the `scylla` crate and through our driver over TCP, TLS and QUIC, in turns.
//! `benches/clients/drivers.sh` starts a node and runs this.

#![allow(clippy::print_stdout, reason = "it prints its figures")]

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Parser;
use hdrhistogram::Histogram;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::prepared::PreparedStatement;
use starling_bench::processes::Processes;
use starling_driver::{Session, TlsOptions};
use tokio::task::JoinSet;

const SCHEMA: [&str; 2] = [
    "CREATE KEYSPACE IF NOT EXISTS drivers WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE IF NOT EXISTS drivers.t (k bigint PRIMARY KEY, n int, v text)",
];
const INSERT: &str = "INSERT INTO drivers.t (k, n, v) VALUES (?, ?, ?)";
const SELECT: &str = "SELECT n, v FROM drivers.t WHERE k = ?";
const KEYS_PER_TASK: i64 = 100;

#[derive(Parser)]
struct Arguments {
    /// A node that accepts plain TCP, TLS and QUIC.
    host: String,
    /// The certificate of its certificate authority.
    authority: PathBuf,
    /// Requests in flight.
    #[arg(long, default_value_t = 64)]
    concurrency: i64,
    /// Seconds per client and round.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Rounds, after one for warming up.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
}

enum Client {
    Scylla(Box<(scylla::client::session::Session, PreparedStatement, PreparedStatement)>),
    Ours(Session, starling_driver::PreparedStatement, starling_driver::PreparedStatement),
}

impl Client {
    async fn ours(builder: starling_driver::SessionBuilder) -> Result<Client> {
        let session = builder.connect().await?;
        for statement in SCHEMA {
            session.cql(statement, ()).run().await?;
        }
        let (insert, select) = (session.prepare(INSERT).await?, session.prepare(SELECT).await?);
        Ok(Client::Ours(session, insert, select))
    }

    async fn scylla(host: &str) -> Result<Client> {
        let session = SessionBuilder::new().known_node(host).build().await?;
        let (insert, select) = (session.prepare(INSERT).await?, session.prepare(SELECT).await?);
        Ok(Client::Scylla(Box::new((session, insert, select))))
    }

    async fn write(&self, row: (i64, i32, &str)) -> Result<()> {
        match self {
            Client::Scylla(client) => drop(client.0.execute_unpaged(&client.1, row).await?),
            Client::Ours(session, insert, _) => drop(session.cql(insert, row).run().await?),
        }
        Ok(())
    }

    async fn read(&self, key: i64) -> Result<(i32, String)> {
        Ok(match self {
            Client::Scylla(client) => {
                client.0.execute_unpaged(&client.2, (key,)).await?.into_rows_result()?.single_row()?
            }
            Client::Ours(session, _, select) => session.cql(select, (key,)).one().await?,
        })
    }

    /// Writes a row and reads it back, until the time is up. Returns the latencies in microseconds.
    async fn work(self: Arc<Self>, task: i64, until: Instant) -> Result<Histogram<u64>> {
        let (mut latencies, text, mut step) = (Histogram::new(3)?, "v".repeat(100), 0);
        while Instant::now() < until {
            let (key, began) = (task * KEYS_PER_TASK + i64::from(step) % KEYS_PER_TASK, Instant::now());
            self.write((key, step, &text)).await?;
            let written = Instant::now();
            ensure!(self.read(key).await?.0 == step, "a read did not return the last write");
            for latency in [written - began, written.elapsed()] {
                latencies.record(latency.as_micros() as u64)?;
            }
            step += 1;
        }
        Ok(latencies)
    }
}

/// Requests per second, the client's CPU time per request, and the 99th percentile of the latency. Times are in microseconds.
async fn measure(client: &Arc<Client>, arguments: &Arguments) -> Result<[f64; 3]> {
    let own = Processes::new(&[std::process::id()])?;
    let (before, began, mut tasks) = (own.sample()?, Instant::now(), JoinSet::new());
    for task in 0..arguments.concurrency {
        tasks.spawn(client.clone().work(task, began + Duration::from_secs(arguments.seconds)));
    }
    let mut latencies = Histogram::<u64>::new(3)?;
    for result in tasks.join_all().await {
        latencies.add(result?)?;
    }
    let cpu: Duration = own.sample()?.since(&before).0.iter().map(|usage| usage.user + usage.system).sum();
    let requests = latencies.len() as f64;
    Ok([
        requests / began.elapsed().as_secs_f64(),
        cpu.as_micros() as f64 / requests,
        latencies.value_at_quantile(0.99) as f64,
    ])
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let plain = Session::builder([&arguments.host]);
    let encrypted = plain.clone().tls(TlsOptions::new(&arguments.authority)?);
    let clients = [
        ("ours, TCP", Client::ours(plain).await?),
        ("scylla, TCP", Client::scylla(&arguments.host).await?),
        ("ours, TLS", Client::ours(encrypted.clone()).await?),
        ("ours, QUIC", Client::ours(encrypted.quic()).await?),
    ];
    let mut clients = clients.map(|(name, client)| (name, Arc::new(client), Vec::new()));
    for round in 0..=arguments.rounds {
        for (_, client, results) in &mut clients {
            let result = measure(client, &arguments).await?;
            results.extend((round > 0).then_some(result));
        }
    }
    println!("| medians | requests per second | client's CPU per request, us | p99, us |\n| --- | --- | --- | --- |");
    for (name, _, mut results) in clients {
        let [rate, cpu, p99] = [0, 1, 2].map(|figure| {
            results.sort_by(|one, other| one[figure].total_cmp(&other[figure]));
            results[results.len() / 2][figure]
        });
        println!("| {name} | {rate:.0} | {cpu:.1} | {p99:.0} |");
    }
    Ok(())
}
