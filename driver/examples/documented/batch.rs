use starling_driver::{Batch, BatchKind, DriverError, QueryOptions, Session};

pub async fn add_to_cart(session: &Session, customer: &str, items: &[(&str, i32)]) -> Result<(), DriverError> {
    let insert = session.prepare("INSERT INTO carts (customer, product, amount) VALUES (?, ?, ?)").await?;
    let mut batch = Batch::new(BatchKind::Logged);
    for (product, amount) in items {
        batch.push_values(&insert, (customer, product, amount))?;
    }
    session.batch(&batch, &QueryOptions::default().idempotent()).await?;
    Ok(())
}
