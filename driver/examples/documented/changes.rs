use starling_driver::changes::{Change, ChangeError};
use starling_driver::{FromRow, Session};

#[derive(FromRow)]
struct Product {
    id: i32,
    name: String,
}

pub async fn follow_products(session: &Session) -> Result<(), ChangeError> {
    let consumer = session.changes::<Product>("shop", "products").group("search").initial_scan().start().await?;
    let mut events = consumer.into_stream();
    while let Some(event) = events.next_event().await? {
        match event.change {
            Change::Upserted { row, .. } => println!("product {} is called {}", row.id, row.name),
            Change::Deleted { key } => println!("product {} is gone", key.get::<i32>("id")?),
            Change::Truncated => println!("all products are gone"),
        }
    }
    Ok(())
}
