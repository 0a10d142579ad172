//! Short statements that would build, read or write far more than their bytes.

use bytes::Bytes;
use starling_query::plan::{BoundValue, BoundValues};

use super::support::{Db, int, list_of_ints, text};

fn large(count: usize) -> BoundValue {
    let mut list = Vec::with_capacity(4 + 4 * count);
    list.extend_from_slice(&(count as u32).to_be_bytes());
    list.resize(4 + 4 * count, 0);
    BoundValue::Value(Bytes::from(list))
}

fn refused(db: &Db, selection: &str) -> String {
    db.select(&format!("SELECT {selection} FROM h")).map(|_| String::new()).unwrap_or_else(|error| error.to_string())
}

#[test]
fn one_value_named_many_times() {
    let mut db = Db::new(&[
        "CREATE TABLE h (k int PRIMARY KEY, t text, l list<text>, f frozen<list<text>>, ff frozen<list<frozen<list<text>>>>)",
    ]);
    let megabyte = text(&"x".repeat(1 << 20));
    let many = vec![":a"; 20].join(", ");
    let error = db.write(&format!("UPDATE h SET f = [{many}] WHERE k = 1"), &vec![megabyte.clone(); 20]).unwrap_err();
    assert_eq!(error.to_string(), "A value of more than 16777216 bytes would be built");
    db.write("INSERT INTO h (k, t) VALUES (1, ?)", &[megabyte]).unwrap();
    let all = vec!["t"; 20].join(", ");
    for selection in [format!("[{all}]"), format!("[[{all}]]"), format!("to_json([{all}])")] {
        assert_eq!(refused(&db, &selection), "A value of more than 16777216 bytes would be built");
    }
    let copies = vec!["to_json(t)"; 40].join(", ");
    assert_eq!(refused(&db, &copies), "A row of more than 33554432 bytes would be built");
    let document = (0..20).map(|n| format!("t AS t{n}")).collect::<Vec<_>>().join(", ");
    let error = refused(&db, &format!("JSON {document}"));
    assert!(error.starts_with("The value takes more than ") && error.ends_with(" bytes as JSON"), "{error}");
}

fn repeated(what: &str, times: usize) -> String {
    vec![what; times].join(", ")
}

fn numbers(count: i32) -> String {
    (0..count).map(|number| number.to_string()).collect::<Vec<_>>().join(", ")
}

#[test]
fn a_selection_cannot_multiply_a_value_without_bound() {
    let mut db = Db::new(&["CREATE TABLE h (k text, c text, s text static, t text, l list<text>, PRIMARY KEY (k, c))"]);
    let (key, megabyte) = (text(&"k".repeat(60_000)), text(&"x".repeat(1 << 20)));
    let values = [key.clone(), key, megabyte.clone(), megabyte.clone(), megabyte];
    db.write("INSERT INTO h (k, c, s, t, l) VALUES (?, ?, ?, ?, [?])", &values).unwrap();
    for selector in ["k", "c", "s", "t", "l", "(text) t", "max(t)", "min(l)", "collection_max(l)", "(t, t)"] {
        let error = refused(&db, &repeated(selector, 1_000));
        assert_eq!(error, "A row of more than 33554432 bytes would be built", "{selector}");
    }
    // The aggregates hold their values even if the result is small.
    let counts = repeated("collection_count(max(l))", 100);
    assert_eq!(refused(&db, &counts), "A row of more than 33554432 bytes would be built");
    assert_eq!(refused(&db, &vec!["t"; 20].join(" + ")), "A value of more than 16777216 bytes would be built");
    // Each level holds its first element while the second one is computed.
    let large = format!("to_json([{}])", repeated("t", 12));
    let nested = (0..8).fold("t".to_owned(), |inner, _| format!("CAST(collection_count([{large}, {inner}]) AS text)"));
    assert_eq!(refused(&db, &nested), "The statement would compute more than 67108864 bytes at once");
    let rows = db.select_paged(&format!("SELECT {} FROM h", repeated("t", 20)), &[], Some(10)).unwrap().rows;
    assert_eq!((rows.len(), rows[0].len()), (1, 20));
}

#[test]
fn a_row_that_is_large_by_itself_is_selected() {
    let mut db = Db::new(&["CREATE TABLE h (k int PRIMARY KEY, a blob, b blob, c blob)"]);
    for column in ["a", "b", "c"] {
        let value = BoundValue::Value(Bytes::from(vec![1; 12 << 20]));
        db.write(&format!("UPDATE h SET {column} = ? WHERE k = 1"), &[value]).unwrap();
    }
    assert_eq!(db.select_paged("SELECT * FROM h", &[], Some(10)).unwrap().rows.len(), 1);
}

#[test]
fn rows_of_many_cells_keep_their_order() {
    let mut db = Db::new(&["CREATE TABLE h (k int, c int, v int, PRIMARY KEY (k, c))"]);
    db.run(&format!("UPDATE h SET v = 1 WHERE k IN (1, 2) AND c IN ({})", numbers(50)));
    let select = format!("SELECT {} FROM h WHERE k IN (1, 2)", repeated("c", 2_000));
    for (order, expected) in
        [("", Vec::from_iter((0..50).chain(0..50))), ("ORDER BY c", (0..100).map(|n| n / 2).collect())]
    {
        let row = |c: i32| vec![Some(Bytes::copy_from_slice(&c.to_be_bytes())); 2_000];
        assert!(db.select(&format!("{select} {order}")).unwrap().rows.into_iter().eq(expected.into_iter().map(row)));
    }
}

#[test]
fn terms_cannot_multiply_a_value_without_bound() {
    let db = Db::new(&["CREATE TABLE h (k text PRIMARY KEY, t text)"]);
    let bind = |cql: &str| {
        let named = BoundValues::Named(vec![("a".to_owned(), text(&"x".repeat(1 << 20)))]);
        db.prepare(cql).unwrap().bind(named, &db.context()).map(drop).map_err(|error| error.to_string())
    };
    for cql in [
        format!("SELECT k FROM h WHERE k IN ({})", repeated(":a", 100)),
        format!("SELECT k FROM h WHERE t IN ({}) ALLOW FILTERING", repeated(":a", 100)),
    ] {
        assert_eq!(bind(&cql).unwrap_err(), "The statement repeats more than 33554432 bytes of named values");
    }
    assert_eq!(bind("SELECT k FROM h WHERE t IN (:a, :a) ALLOW FILTERING"), Ok(()));
    // Each level doubles the backslashes, so that a term has 2 MiB.
    let doubled = (0..10).fold(format!("'{}'", "\\".repeat(2 << 10)), |inner, _| format!("to_json({inner})"));
    let error = bind(&format!("SELECT k FROM h WHERE k IN ({})", repeated(&doubled, 40))).unwrap_err();
    assert_eq!(error, "The statement would compute more than 67108864 bytes at once");
}

#[test]
fn long_keys_multiplied_by_in() {
    let db = Db::new(&["CREATE TABLE h (p text, q int, a int, b text, PRIMARY KEY ((p, q), a, b))"]);
    let (long, many) = (text(&"x".repeat(60_000)), list_of_ints(&Vec::from_iter(0..1_000)));
    let error = |restrictions: &str, values: &[BoundValue]| {
        db.bind(&format!("SELECT * FROM h WHERE {restrictions}"), values).map(drop).unwrap_err().to_string()
    };
    let message = "The restrictions name keys of more than 33554432 bytes together";
    assert_eq!(error("q IN ? AND p = ?", &[many.clone(), long.clone()]), message);
    for operator in ["=", ">", "!="] {
        let restrictions = format!("p = 'p' AND q = 1 AND a IN ? AND b {operator} ?");
        assert_eq!(error(&restrictions, &[many.clone(), long.clone()]), message, "{operator}");
    }
    let same = list_of_ints(&vec![1; 500_001]);
    assert_eq!(error("p = 'p' AND q IN ?", &[same]), "The list of an IN restriction has more than 500000 values");
}

#[test]
fn long_keys_that_are_sorted_but_not_selected() {
    let mut db = Db::new(&["CREATE TABLE h (k int, c text, PRIMARY KEY (k, c))"]);
    for k in 0..600 {
        db.write("INSERT INTO h (k, c) VALUES (?, ?)", &[int(k), text(&"x".repeat(60_000))]).unwrap();
    }
    let error = db.select(&format!("SELECT k FROM h WHERE k IN ({}) ORDER BY c", numbers(600))).map(drop).unwrap_err();
    assert_eq!(error.to_string(), "The rows would be sorted by more than 33554432 bytes of keys");
}

#[test]
fn a_static_column_repeated_by_a_failed_batch() {
    let mut db = Db::new(&["CREATE TABLE h (k int, c int, s text static, v int, PRIMARY KEY (k, c))"]);
    db.write("UPDATE h SET s = ? WHERE k = 1", &[text(&"x".repeat(1 << 20))]).unwrap();
    db.run(&format!("UPDATE h SET v = 1 WHERE k = 1 AND c IN ({})", numbers(40)));
    let update = |c: i32| format!("UPDATE h SET v = 3 WHERE k = 1 AND c = {c} IF v = 2 AND s = 'a';");
    let batch = format!("BEGIN BATCH {} APPLY BATCH", (0..40).map(update).collect::<String>());
    let error = db.attempt(&batch, &[]).map(drop).unwrap_err().to_string();
    assert!(error.starts_with("The batch was not applied, and its result would repeat more than 33554432"), "{error}");
}

#[test]
fn elements_multiplied_by_rows() {
    let mut db = Db::new(&["CREATE TABLE h (k int, c int, l list<blob>, PRIMARY KEY (k, c))"]);
    let rows = (0..100).map(|c| c.to_string()).collect::<Vec<_>>().join(", ");
    let message = "More than 500000 columns and elements would be written at once";
    let elements = large(10_000);
    let of = |db: &mut Db, cql: &str, times: usize| {
        db.write(cql, &vec![elements.clone(); times]).map_err(|error| error.to_string())
    };
    assert_eq!(of(&mut db, &format!("UPDATE h SET l = ? WHERE k = 1 AND c IN ({rows})"), 1), Err(message.into()));
    assert_eq!(of(&mut db, &format!("UPDATE h SET l = ? WHERE k IN ({rows}) AND c = 1"), 1), Err(message.into()));
    let appends = vec!["l = l + ?"; 60].join(", ");
    assert_eq!(of(&mut db, &format!("UPDATE h SET {appends} WHERE k = 1 AND c = 1"), 60), Err(message.into()));
    let update = "UPDATE h SET l = l + ? WHERE k = 1 AND c = 1;";
    let batch = format!("BEGIN UNLOGGED BATCH {} APPLY BATCH", update.repeat(60));
    assert_eq!(of(&mut db, &batch, 60), Err(message.into()));
    assert_eq!(of(&mut db, update.trim_end_matches(';'), 1), Ok(()));
}

#[test]
fn lists_that_a_write_would_have_to_read() {
    let mut db = Db::new(&["CREATE TABLE h (k int, c int, l list<blob>, PRIMARY KEY (k, c))"]);
    let megabyte = BoundValue::Value(Bytes::from(vec![1; 1 << 20]));
    for c in 0..20 {
        db.write(&format!("UPDATE h SET l = [?] WHERE k = 1 AND c = {c}"), std::slice::from_ref(&megabyte)).unwrap();
    }
    let rows = (0..20).map(|c| c.to_string()).collect::<Vec<_>>().join(", ");
    assert_eq!(
        db.error(&format!("UPDATE h SET l[0] = 0x00 WHERE k = 1 AND c IN ({rows})")),
        "The write depends on lists of more than 16777216 bytes, which would have to be read"
    );
    db.run("UPDATE h SET l[0] = 0x00 WHERE k = 1 AND c IN (3, 4)");
    assert_eq!(db.rows("SELECT l FROM h WHERE k = 1 AND c = 4"), ["[0x00]"]);
}

#[test]
fn a_large_type_named_many_times() {
    let fields = vec!["int"; 2_000].join(", ");
    let mut db = Db::new(&[&format!("CREATE TABLE h (k int PRIMARY KEY, t tuple<{fields}>)")]);
    let many = |what: &str| vec![what; 200].join(", ");
    let message = "The types of the statement take more than 8388608 bytes";
    for statement in [
        format!("SELECT {} FROM h", many("t")),
        format!("SELECT [{}] FROM h", many("t")),
        format!("SELECT to_json({}) FROM h", many("t")),
        format!("SELECT k FROM h WHERE t IN ({}) ALLOW FILTERING", many("?")),
        format!("SELECT k FROM h WHERE t IN ({}) ALLOW FILTERING", many("(?)")),
    ] {
        assert_eq!(db.prepare(&statement).unwrap_err().to_string(), message, "{}", &statement[..40]);
    }
    let prepared = db.prepare("INSERT INTO h JSON ?").unwrap();
    assert!(prepared.size_bytes > 4_000 * 8, "it counts where prepared statements are kept");
    db.run("INSERT INTO h (k, t) VALUES (1, (1, 2))");
    assert_eq!(db.rows("SELECT k FROM h WHERE t = (1, 2) ALLOW FILTERING"), ["1"]);
}

#[test]
fn large_documents() {
    let mut db = Db::new(&["CREATE TABLE h (k int PRIMARY KEY, l list<int>)"]);
    let document = text(&format!("{{\"k\": 1, \"l\": [{}]}}", vec!["1"; 1_100_000].join(",")));
    let error = db.write("INSERT INTO h JSON ?", std::slice::from_ref(&document)).unwrap_err().to_string();
    assert_eq!(error, "A JSON document of 2200016 bytes, at most 2097152 are allowed");
    let error = db.write("UPDATE h SET l = from_json(?) WHERE k = 1", &[document]).unwrap_err().to_string();
    assert_eq!(error, "A JSON document of 2200016 bytes, at most 2097152 are allowed");
}

#[test]
fn fields_that_a_json_document_leaves_out_count_as_built() {
    let fields: Vec<String> = (0..1_000).map(|field| format!("f{field} int")).collect();
    let mut db = Db::new(&[
        &format!("CREATE TYPE wide ({})", fields.join(", ")),
        "CREATE TABLE j (k int PRIMARY KEY, a list<frozen<wide>>, b list<frozen<wide>>)",
    ]);
    let list = |length: usize| format!("[{}]", vec!["{}"; length].join(","));
    let insert = |length: usize| format!("INSERT INTO j JSON '{{\"k\": 1, \"a\": {0}, \"b\": {0}}}'", list(length));
    db.run(&insert(100));
    for cql in [insert(3_000), format!("UPDATE j SET a = fromJson('{}') WHERE k = 1", list(6_000))] {
        let error = db.error(&cql);
        assert!(error.contains("A value of more than 16777216 bytes would be built"), "{error}");
    }
}
