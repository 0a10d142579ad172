use std::error::Error;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use starling_driver::{QueryOptions, Session};

pub struct Page {
    pub products: Vec<String>,
    pub next_cursor: Option<String>,
}

pub async fn cart_page(session: &Session, customer: &str, cursor: Option<&str>) -> Result<Page, Box<dyn Error>> {
    let mut options = QueryOptions::default().page_size(20);
    if let Some(cursor) = cursor {
        options = options.paging_state(BASE64_URL_SAFE_NO_PAD.decode(cursor)?.into());
    }
    let select = session.cql("SELECT product FROM carts WHERE customer = ?", (customer,));
    let result = select.options(options).run().await?;
    let products = result.rows_as::<(String,)>()?.map(|row| row.map(|(product,)| product)).collect::<Result<_, _>>()?;
    Ok(Page { products, next_cursor: result.paging_state().map(|state| BASE64_URL_SAFE_NO_PAD.encode(state)) })
}
