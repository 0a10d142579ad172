use starling_driver::{DriverError, Session, TlsOptions};

pub async fn connect(host: &str, ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<Session, DriverError> {
    let tls = TlsOptions::from_pem_with_certificate(ca, certificate, key)?;
    Session::builder([host]).tls(tls).connect().await
}
