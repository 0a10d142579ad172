//! The marks of a table that a restore has not filled yet, or not in all datacenters.
//!
//! They are kept among the table's [text options](super::TableOptions::texts), under names that no option can have. Every format version
//! stores these, and a release that does not know the names carries them along.
//!
//! # Format
//!
//! A table that a restore has not filled yet has the restore's UUID in the text option `restored by`. Afterwards, `restore lags since`
//! may have the time in seconds, and a line for each datacenter that has missed rows.

use uuid::Uuid;

use super::Table;

pub(super) const MARK: &str = "restored by";
/// The end of the restore in seconds since 1970, and then the lagging datacenters, each in a line.
const LAG: &str = "restore lags since";

impl Table {
    /// The restore that may still add rows to this table.
    #[doc(hidden)]
    pub fn unfinished_restore(&self) -> Option<Uuid> {
        self.options.texts.get(MARK)?.parse().ok()
    }

    /// Sets or removes the mark of [`Table::unfinished_restore`].
    #[doc(hidden)]
    pub fn set_unfinished_restore(&mut self, restore: Option<Uuid>) {
        match restore {
            Some(restore) => self.options.texts.insert(MARK.into(), restore.to_string()),
            None => self.options.texts.remove(MARK),
        };
    }

    /// The end of this table's restore in seconds since 1970, with the datacenters in which a local quorum may still lack rows.
    #[doc(hidden)]
    pub fn restore_lag(&self) -> Option<(i64, impl Iterator<Item = &str>)> {
        let mut lines = self.options.texts.get(LAG)?.lines();
        Some((lines.next()?.parse().ok()?, lines))
    }

    /// Sets [`Table::restore_lag`]. Without datacenters, it removes that mark.
    #[doc(hidden)]
    pub fn set_restore_lag(&mut self, ended_s: i64, datacenters: &[String]) {
        match datacenters.is_empty() {
            true => self.options.texts.remove(LAG),
            false => self.options.texts.insert(LAG.into(), format!("{ended_s}\n{}", datacenters.join("\n"))),
        };
    }

    /// Removes both marks from a copy of a table's definition.
    #[doc(hidden)]
    pub fn forget_restore(&mut self) {
        self.options.texts.retain(|name, _| name != MARK && name != LAG);
    }
}
