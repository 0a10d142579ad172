//! ORDER BY together with IN. The expected rows are the answers of Apache Cassandra 5.0.9.

use super::support::Db;

fn db(order: &str) -> Db {
    let table = "CREATE TABLE s (shop int, day int, n int, amount int, st int STATIC, PRIMARY KEY (shop, day, n))";
    let mut db = Db::new(&[&format!("{table} WITH CLUSTERING ORDER BY (day {order}, n ASC)")]);
    for row in ["1, 1, 1, 10", "1, 2, 1, 30", "1, 2, 2, 5", "1, 5, 1, 7", "2, 3, 1, 50", "2, 4, 1, 1"] {
        db.run(&format!("INSERT INTO s (shop, day, n, amount) VALUES ({row})"));
    }
    db
}

#[test]
fn aggregates_of_sorted_partitions_cover_all_rows() {
    for order in ["ASC", "DESC"] {
        let db = db(order);
        let select = "SELECT sum(amount), count(*), min(amount), max(day), avg(amount) FROM s WHERE shop IN";
        for end in ["ORDER BY day DESC", "ORDER BY day ASC LIMIT 1", "ORDER BY day DESC LIMIT 10"] {
            assert_eq!(db.rows(&format!("{select} (1, 2) {end}")), ["103|6|1|5|17"]);
            assert_eq!(db.rows(&format!("{select} (8, 9) {end}")), ["0|0|null|null|0"]);
            let paged = db.select_paged(&format!("{select} (1, 2) {end}"), &[], Some(5_000));
            assert!(paged.err().unwrap().to_string().starts_with("Cannot page queries"));
        }
    }
}

#[test]
fn groups_of_several_partitions_are_sorted_before_the_limit() {
    for order in ["ASC", "DESC"] {
        let db = db(order);
        let select = "SELECT shop, day, sum(amount) FROM s WHERE shop IN (1, 2) GROUP BY";
        let rows = |end: &str| db.rows(&format!("{select} {end}"));
        assert_eq!(rows("shop, day ORDER BY day DESC"), ["1|5|7", "2|4|1", "2|3|50", "1|2|35", "1|1|10"]);
        assert_eq!(rows("shop, day ORDER BY day DESC LIMIT 2"), ["1|5|7", "2|4|1"]);
        assert_eq!(rows("shop, day ORDER BY day ASC PER PARTITION LIMIT 1"), ["1|1|10", "2|3|50"]);
        assert_eq!(rows("shop ORDER BY day DESC LIMIT 1"), ["1|5|52"]);
    }
}

#[test]
fn a_partition_with_only_static_columns_is_first_in_storage_order() {
    for (order, reverse) in [("ASC", "DESC"), ("DESC", "ASC")] {
        let mut db = db(order);
        db.run("INSERT INTO s (shop, st) VALUES (4, 4)");
        assert_eq!(db.rows(&format!("SELECT shop FROM s WHERE shop IN (2, 4) ORDER BY day {order}")), ["4", "2", "2"]);
        assert_eq!(
            db.rows(&format!("SELECT shop FROM s WHERE shop IN (2, 4) ORDER BY day {reverse}")),
            ["2", "2", "4"]
        );
    }
}

#[test]
fn in_with_one_value_is_an_equality() {
    let db = db("ASC");
    for relations in ["shop = 1 AND day IN (2)", "shop IN (1) AND (day) IN ((2))"] {
        let cql = format!("SELECT n FROM s WHERE {relations} ORDER BY n DESC");
        assert_eq!(db.select_paged(&cql, &[], Some(1)).unwrap().text(), ["2", "1"]);
    }
    assert_eq!(db.rows("SELECT count(*) FROM s WHERE shop IN (1) GROUP BY day"), ["1", "2", "1"]);
    assert!(db.prepare("SELECT n FROM s WHERE shop = 1 AND day IN (1, 2) ORDER BY n DESC").is_err());
}
