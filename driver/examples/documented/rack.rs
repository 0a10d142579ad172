use starling_driver::{DriverError, Session};

pub async fn connect(host: &str, zone: &str) -> Result<Session, DriverError> {
    Session::builder([host]).local_datacenter("eu").local_rack(zone).connect().await
}
