//! Result pages: the rows of one response to a client.

use bytes::Bytes;

/// A page of result rows, stored as one flat list of cells.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Number of columns.
    pub width: usize,
    /// The cells of all rows in order, `width` per row; `None` is null.
    pub cells: Vec<Option<Bytes>>,
    /// Paging state from which the next page continues; `None` on the last page.
    pub paging_state: Option<Bytes>,
}

impl Page {
    /// The rows, each as a slice of cells.
    pub fn rows(&self) -> impl Iterator<Item = &[Option<Bytes>]> {
        self.cells.chunks(self.width.max(1))
    }

    /// Number of rows.
    pub fn row_count(&self) -> usize {
        self.cells.len().checked_div(self.width).unwrap_or(0)
    }
}
