"""The rows of the manual's tables of deliberate differences that no rule names, with the reason for each."""

UNREACHED = {
    "needs several nodes or faults": [
        "a schema change while a node is down",
        "a schema change whose outcome is not known",
        "when a write is acknowledged",
        "raising a replication factor",
        "a vector search",
        "a query of a view that is being built",
    ],
    "depends on a server's clock or settings": [
        "the order of list elements that are added at the same time",
        "a timestamp without a time zone",
        "the timestamp of a write if the client sends none",
        "a request that sets `now_in_seconds` (protocol version 5)",
    ],
    "the generator has no such statement": [
        "ALTER KEYSPACE of `system_auth`, `system_traces`, `system_distributed`",
        "`ALTER TABLE ... DROP COMPACT STORAGE`",
        "a vector of counters",
        "a value of more than 64 KiB for a key column of a view",
        "`now()` or `uuid()` in the WHERE clause of a view",
        "a condition on a masked column",
        "a password hash with a bcrypt cost of 19 to 30",
        "a user-defined type in the argument of `mask_replace`",
        "a batch over several partitions",
        "size of statements and results",
        "ANN OF a vector with NaN, or of a zero vector by cosine",
        "a vector index on a primary key column; SASI's StandardAnalyzer",
        "`maximum_node_connections` and `construction_beam_width` of a vector index",
    ],
    "the generator avoids it, because a rule would have to excuse any rows": [
        "`ALTER TABLE ... DROP ... USING TIMESTAMP`",
        "a JSON number with a fraction or exponent in a decimal",
        "a bigint in arithmetic with a decimal",
        "`exp`, `log` and `log10` of decimals and varints",
        "a row whose INSERT has expired, but that still has values from earlier writes",
        "a set or map that a driver sends unsorted",
        "a frozen collection, vector or user-defined type in descending clustering order",
        "IN on a partition key column of a view that is in descending order in the table",
    ],
    "no run has met it, so it is reported until it gets a rule": [
        "dropping a column whose user-defined type is not frozen",
        "adding a duration to a type that is in a clustering key",
        "`=` on an indexed vector, or ANN with predicates on columns without an index, with ALLOW FILTERING",
        "indexing a vector of durations, or adding a duration to an indexed type",
    ],
}
