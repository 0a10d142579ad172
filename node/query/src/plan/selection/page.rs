//! Result pages: the rows of one response to a client.

use bytes::{Buf, Bytes};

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

/// A page whose first rows are encoded as in a RESULT frame already.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncodedPage {
    /// The cells of the first rows, each as its length in four bytes (-1 for null) and its value.
    pub encoded: Vec<u8>,
    /// Number of rows in `encoded`.
    pub encoded_rows: usize,
    /// The rows that follow, and the paging state.
    pub rest: Page,
}

impl EncodedPage {
    /// Number of rows.
    pub fn row_count(&self) -> usize {
        self.encoded_rows + self.rest.row_count()
    }

    /// The same page with all rows as lists of cells.
    pub fn decode(self) -> Page {
        if self.encoded.is_empty() {
            return self.rest;
        }
        let mut encoded = Bytes::from(self.encoded);
        let mut cells = Vec::with_capacity(self.encoded_rows * self.rest.width + self.rest.cells.len());
        while !encoded.is_empty() {
            cells.push(usize::try_from(encoded.get_i32()).ok().map(|length| encoded.split_to(length)));
        }
        cells.extend(self.rest.cells);
        Page { cells, ..self.rest }
    }
}

/// Appends a cell to [`EncodedPage::encoded`]; `None` is null. No value is near 2 GiB, the limit of its length.
#[inline]
pub(crate) fn put_cell(out: &mut Vec<u8>, value: Option<&[u8]>) {
    out.extend(value.map_or(-1, |value| value.len() as i32).to_be_bytes());
    out.extend_from_slice(value.unwrap_or_default());
}
