//! Every guardrail, each declared once, with Cassandra's names.

/// The type of a guardrail's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Whether a feature may be used.
    Switch,
    /// A set of consistency levels, with one bit for each code.
    Levels,
    /// The highest count.
    AtMost,
    /// The lowest count.
    AtLeast,
    /// The largest size, in bytes.
    Size,
    /// The longest duration, in milliseconds.
    Duration,
}

pub(super) struct Definition {
    pub kind: Kind,
    /// The name in messages and metrics.
    pub name: &'static str,
    /// The setting that warns, if there is one, and the setting that refuses.
    pub keys: [Option<&'static str>; 2],
    /// The feature or the quantity, as a part of a sentence.
    pub subject: &'static str,
}

macro_rules! guardrails {
    (@keys Switch $name:literal) => { [None, Some(concat!($name, "_enabled"))] };
    (@keys Switch $name:literal $key:literal) => { [None, Some($key)] };
    (@keys Levels $name:literal) => { [Some(concat!($name, "_warned")), Some(concat!($name, "_disallowed"))] };
    (@keys $kind:ident $name:literal) => { [Some(concat!($name, "_warn_threshold")), Some(concat!($name, "_fail_threshold"))] };
    ($($variant:ident: $kind:ident $name:literal $(key $key:literal)?, $subject:literal;)+) => {
        /// A feature or a quantity of requests that an operator can restrict.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Guardrail {
            $(#[doc = concat!("Restricts ", $subject, ".")] $variant,)+
        }

        /// In the order of [`Guardrail`].
        pub(super) const DEFINITIONS: &[Definition] =
            &[$(Definition { kind: Kind::$kind, name: $name, keys: guardrails!(@keys $kind $name $($key)?), subject: $subject },)+];
    };
}

guardrails! {
    AllowFiltering: Switch "allow_filtering", "ALLOW FILTERING";
    UserTimestamps: Switch "user_timestamps", "USING TIMESTAMP";
    DropOrTruncateTable: Switch "drop_truncate_table_enabled" key "drop_truncate_table_enabled", "dropping or truncating a table";
    DropKeyspace: Switch "drop_keyspace_enabled" key "drop_keyspace_enabled", "DROP KEYSPACE";
    AlterColumns: Switch "alter_table", "adding, dropping or renaming a column";
    CreateIndex: Switch "secondary_indexes", "CREATE INDEX";
    SimpleStrategy: Switch "simplestrategy", "SimpleStrategy";
    ReadLevels: Levels "read_consistency_levels", "the consistency level of the read";
    WriteLevels: Levels "write_consistency_levels", "the consistency level of the write";
    MinimumReplicas: AtLeast "minimum_replication_factor", "the replication factor";
    MaximumReplicas: AtMost "maximum_replication_factor", "the replication factor";
    SelectedPartitions: AtMost "partition_keys_in_select", "the number of selected partitions";
    Combinations: AtMost "in_select_cartesian_product", "the number of keys that IN selects";
    PageRows: AtMost "page_size", "the page size";
    ValueSize: Size "column_value_size", "the size of a value";
    CollectionSize: Size "collection_size", "the size of a collection";
    CollectionItems: AtMost "items_per_collection", "the number of items in a collection";
    Keyspaces: AtMost "keyspaces", "the number of keyspaces";
    Tables: AtMost "tables", "the number of tables";
    Columns: AtMost "columns_per_table", "the number of the table's columns";
    Indexes: AtMost "secondary_indexes_per_table", "the number of the table's indexes";
    Views: AtMost "materialized_views_per_table", "the number of the table's views";
    TimestampLead: Duration "maximum_timestamp", "the timestamp's distance into the future";
    TimestampAge: Duration "minimum_timestamp", "the timestamp's age";
}
