//! Copies the compressed blocks of a key range from RocksDB's files into new files. Decision 28 gives the reasons.
//! Only the crates under `storage` are meant to use this crate.
//!
//! On the source, a [`Cut`] makes an [`Extent`] of each large file. On the new replica, a [`Splicer`] joins the extents of one file. Each copied
//! block gets a label, which [`relabel`] applies whenever RocksDB reads that block.
//!
//! # Format
//!
//! A data block of `rows` with the compression type `81` has another block, that block's compression type, and the 8 bytes with which
//! its keys begin when they are read. All its entries count as merge operands. A filter that ends with `9C` and `Strl` has another
//! filter, and the 8 bytes with which that filter's keys began.
#![doc(hidden)]

mod block;
mod codec;
mod cut;
mod extent;
mod layout;
mod source;
mod splicer;

pub use block::relabel;
pub use codec::{compress, decompress};
pub use cut::{Cut, Finished};
pub use extent::Extent;
pub use source::FileBounds;
pub use splicer::{LastFilter, Splicer};

/// The start of a key: the ids of its table, and of its incarnation or window. All keys of a copied range have the same prefix.
pub type Prefix = [u8; PREFIX_BYTES];
const PREFIX_BYTES: usize = 8;

fn malformed(what: &str) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, format!("{what} cannot be decoded"))
}
