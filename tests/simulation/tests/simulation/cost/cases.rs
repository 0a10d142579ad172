//! The uses of the database whose costs are compared. A new feature adds its case here.

use super::Case;

const TABLE: &str = "CREATE TABLE sim.t (k int PRIMARY KEY, v int, body text) WITH gc_grace_seconds = 10";
const WIDE_TABLE: &str = "CREATE TABLE sim.t (k int, c int, v int, PRIMARY KEY (k, c)) WITH gc_grace_seconds = 10";
const CAPTURED_WIDE_TABLE: &str =
    "CREATE TABLE sim.t (k int, c int, v int, PRIMARY KEY (k, c)) WITH cdc = {'enabled': true, 'shards': 2}";
const INDEX: &str = "CREATE INDEX ON sim.t (v)";
const VIEW: &str = "CREATE MATERIALIZED VIEW sim.by_v AS SELECT k, v FROM sim.t WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)";
const UPDATE: &str = "UPDATE sim.t SET v = $new WHERE k = $k";

const PLAIN: Case = Case {
    schema: &[TABLE],
    load: &["INSERT INTO sim.t (k, v) VALUES ($k, $k)"],
    change: &[UPDATE, "SELECT v FROM sim.t WHERE k = $k"],
};
const WIDE: Case = Case {
    schema: &[WIDE_TABLE],
    load: &["INSERT INTO sim.t (k, c, v) VALUES (0, $k, $k)"],
    change: &["UPDATE sim.t SET v = 1 WHERE k = 0 AND c = $k", "SELECT v FROM sim.t WHERE k = 0 AND c >= $k LIMIT 5"],
};

#[test]
fn no_changes() {
    const BY_C: &str = "CREATE MATERIALIZED VIEW sim.by_c AS SELECT * FROM sim.t WHERE c IS NOT NULL AND k IS NOT NULL PRIMARY KEY (c, k)";
    Case {
        schema: &[CAPTURED_WIDE_TABLE, INDEX, BY_C],
        load: &["INSERT INTO sim.t (k, c, v) VALUES ($k, $k, $k) USING TTL 86400"],
        change: &[],
    }
    .check();
}

#[test]
fn plain_rows() {
    PLAIN.check();
}

#[test]
fn a_wide_partition() {
    WIDE.check();
}

#[test]
fn appends() {
    Case {
        change: &[
            "INSERT INTO sim.t (k, c, v) VALUES (0, $new, 1)",
            "SELECT v FROM sim.t WHERE k = 0 ORDER BY c DESC LIMIT 5",
        ],
        ..WIDE
    }
    .check();
}

#[test]
fn large_rows() {
    Case { load: &["INSERT INTO sim.t (k, v, body) VALUES ($k, $k, $text)"], ..PLAIN }.check();
}

#[test]
fn expiring_rows() {
    Case {
        load: &["INSERT INTO sim.t (k, v) VALUES ($k, $k) USING TTL 86400"],
        change: &["INSERT INTO sim.t (k, v) VALUES ($k, 1) USING TTL 5"],
        ..PLAIN
    }
    .check();
}

#[test]
fn deleted_partitions() {
    Case { change: &["DELETE FROM sim.t WHERE k = $k"], ..PLAIN }.check();
}

#[test]
fn deleted_rows() {
    Case { change: &["DELETE FROM sim.t WHERE k = 0 AND c = $k"], ..WIDE }.check();
}

#[test]
fn deleted_ranges() {
    Case { change: &["DELETE FROM sim.t WHERE k = 0 AND c >= $k AND c <= $k"], ..WIDE }.check();
}

#[test]
fn a_queue() {
    Case {
        schema: &["CREATE TABLE sim.t (k int, c int, PRIMARY KEY (k, c))"],
        load: &["DELETE FROM sim.t WHERE k = 0 AND c = $k"],
        change: &[
            "INSERT INTO sim.t (k, c) VALUES (0, $new)",
            "SELECT c FROM sim.t WHERE k = 0 LIMIT 1",
            "DELETE FROM sim.t WHERE k = 0 AND c = $new",
        ],
    }
    .check();
}

#[test]
fn counters() {
    Case {
        schema: &["CREATE TABLE sim.t (k int PRIMARY KEY, n counter)"],
        load: &["UPDATE sim.t SET n = n + 1 WHERE k = $k"],
        change: &["UPDATE sim.t SET n = n + 1 WHERE k = $k"],
    }
    .check();
}

#[test]
fn conditional_writes() {
    Case { change: &["UPDATE sim.t SET v = -1 WHERE k = $k IF v = $k"], ..PLAIN }.check();
}

#[test]
fn logged_batches() {
    Case {
        change: &[
            "BEGIN BATCH UPDATE sim.t SET v = 1 WHERE k = $k; UPDATE sim.t SET v = 1 WHERE k = $new; APPLY BATCH",
        ],
        ..PLAIN
    }
    .check();
}

#[test]
fn an_index() {
    Case { schema: &[TABLE, INDEX], change: &[UPDATE, "SELECT k FROM sim.t WHERE v = $new"], ..PLAIN }.check();
}

#[test]
fn an_index_on_the_partition_key_of_expiring_rows() {
    Case {
        schema: &[
            "CREATE TABLE sim.t (k int, day int, c int, PRIMARY KEY ((k, day), c))",
            "CREATE INDEX ON sim.t (day)",
        ],
        load: &["INSERT INTO sim.t (k, day, c) VALUES ($k % 50, 1, $k) USING TTL 86400"],
        change: &["SELECT c FROM sim.t WHERE day = 1 LIMIT 5"],
    }
    .check();
}

#[test]
fn vectors() {
    Case {
        schema: &[
            "CREATE TABLE sim.t (k int PRIMARY KEY, v vector<float, 8>)",
            "CREATE INDEX ON sim.t (v) USING 'sai'",
        ],
        load: &["INSERT INTO sim.t (k, v) VALUES ($k, $vector)"],
        change: &["UPDATE sim.t SET v = $vector WHERE k = $k"],
    }
    .check();
}

/// A search of the whole table must score more vectors as the table grows. A search within a filter must not.
#[test]
fn filtered_vector_searches() {
    Case {
        schema: &[
            "CREATE TABLE sim.t (k int, c int, tag int, v vector<float, 8>, PRIMARY KEY (k, c))",
            "CREATE INDEX ON sim.t (v) USING 'sai'",
            "CREATE INDEX ON sim.t (tag)",
        ],
        load: &["INSERT INTO sim.t (k, c, tag, v) VALUES ($k / 10, $k, $k / 10, $vector)"],
        change: &[
            "SELECT c FROM sim.t WHERE k = $k / 10 ORDER BY v ANN OF $vector LIMIT 3",
            "SELECT c FROM sim.t WHERE tag = $k / 10 ORDER BY v ANN OF $vector LIMIT 3",
        ],
    }
    .check();
}

/// Every row has the common word, so a search may not read all its postings. The other words fill the pages of the small table too.
#[test]
fn text_searches() {
    Case {
        schema: &[TABLE, "CREATE INDEX ON sim.t (body) USING 'sai' WITH OPTIONS = {'index_analyzer': 'standard'}"],
        load: &["INSERT INTO sim.t (k, body) VALUES ($k, 'common w$k a$k b$k c$k d$k e$k f$k g$k h$k i$k j$k l$k m$k n$k o$k x$k y$k z$k')"],
        change: &[
            "SELECT k FROM sim.t WHERE body : 'common w$k'",
            "SELECT k FROM sim.t ORDER BY body BM25 OF 'w$k' LIMIT 3",
            "UPDATE sim.t SET body = 'common w$new' WHERE k = $k",
        ],
    }
    .check();
}

#[test]
fn a_view_whose_keys_change() {
    Case { schema: &[TABLE, VIEW], change: &[UPDATE, "SELECT k FROM sim.by_v WHERE v = $new"], ..PLAIN }.check();
}

#[test]
fn a_view_whose_keys_stay() {
    Case { schema: &[TABLE, VIEW], change: &["UPDATE sim.t SET body = 'a' WHERE k = $k"], ..PLAIN }.check();
}

#[test]
fn a_view_of_large_rows() {
    Case {
        schema: &[TABLE, VIEW],
        load: &["INSERT INTO sim.t (k, v, body) VALUES ($k, $k, $text)"],
        change: &["UPDATE sim.t SET body = 'a' WHERE k = $k"],
    }
    .check();
}

#[test]
fn a_stream() {
    Case { schema: &[CAPTURED_WIDE_TABLE], ..WIDE }.check();
}

#[test]
fn a_stream_with_expiring_values() {
    Case {
        schema: &[CAPTURED_WIDE_TABLE],
        change: &["UPDATE sim.t USING TTL 5 SET v = 1 WHERE k = 0 AND c = $k"],
        ..WIDE
    }
    .check();
}

#[test]
fn transactions() {
    Case {
        schema: &["CREATE TABLE sim.t (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'"],
        change: &[
            "BEGIN TRANSACTION UPDATE sim.t SET v -= 1 WHERE k = $k; UPDATE sim.t SET v = 1 WHERE k = $new; COMMIT TRANSACTION",
            "BEGIN TRANSACTION SELECT v FROM sim.t WHERE k IN ($k, $new); COMMIT TRANSACTION",
        ],
        ..PLAIN
    }
    .check();
}
