use std::collections::HashMap;
use std::sync::Mutex;

use starling_driver::Session;
use starling_driver::changes::{Change, ChangeError};

/// Keeps the price of every product in memory, until the task is dropped.
pub async fn follow_prices(session: &Session, cache: &Mutex<HashMap<i32, i64>>) -> Result<(), ChangeError> {
    let mut consumer = session.changes::<(i32, i64)>("shop", "prices").initial_scan().start().await?;
    loop {
        let batch = consumer.next_batch().await?;
        let mut cache = cache.lock().expect("no thread panics");
        for event in batch {
            match event.change {
                Change::Upserted { row: (product, cents), .. } => _ = cache.insert(product, cents),
                Change::Deleted { key } => _ = cache.remove(&key.get("product")?),
                Change::Truncated => cache.clear(),
            }
        }
    }
}
