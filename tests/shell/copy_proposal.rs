//! A proposed table holds its file without loss. `parquet/write.py` has written the Parquet files.

use super::{Shell, ended};

fn start(name: &str) -> Shell {
    Shell::start(name, "DESCRIBE TABLES")
}

/// Creates a table for a file and imports it. Returns the CREATE TABLE in one line, and the sorted lines of an export.
fn create(shell: &Shell, file: &str, content: impl AsRef<[u8]>, columns: &str) -> (String, Vec<String>) {
    shell.write(file, content);
    let said = shell.ok(&format!("DROP TABLE IF EXISTS t; COPY t FROM '{file}' WITH CREATE = true"));
    let mut lines: Vec<String> =
        shell.ok(&format!("COPY t ({columns}) TO STDOUT")).lines().map(str::to_owned).collect();
    lines.sort();
    (said.split_whitespace().collect::<Vec<_>>().join(" "), lines)
}

#[test]
fn the_proposed_table_takes_its_file() {
    let shell = start("copy-proposal");
    shell.write(
        "My Orders.csv",
        "Report\nShop;Order ID;Zip;Total;When;Paid\na;1;01234;1,5;13.02.2024 10:00;yes\na;3000000000;99999;2;;no\n",
    );
    let proposal = shell.ok("COPY FROM 'My Orders.csv'");
    let columns = "    shop text,\n    order_id bigint,\n    zip text,\n    total double,\n    when timestamp,\n    paid boolean,\n";
    assert!(
        proposal.starts_with(&format!("CREATE TABLE my_orders (\n{columns}    PRIMARY KEY (shop, order_id)\n);\n")),
        "{proposal}"
    );
    assert!(shell.ok(&format!("{proposal} COPY my_orders FROM 'My Orders.csv'")).starts_with("2 rows imported"));
}

#[test]
fn codes_stay_text_and_equal_rows_stay_rows() {
    let shell = start("copy-create");
    let rows = [
        "1,+4915112345678,1.10,1E5,12 Main Street,10.0.0.1,555-123-4567,12.50",
        "2,+14155550100,1.1,2E3,7 Elm Road,192.168.1.20,555-987-6543,3.00",
    ];
    let header = "id,phone,version,code,street,ip,fax,price";
    let (table, exported) = create(&shell, "t.csv", format!("{header}\n{}", rows.join("\n")), header);
    assert!(table.contains("id int, phone text, version text, code text, street text, ip text, fax text, price decimal, PRIMARY KEY (id)"), "{table}");
    assert_eq!(exported, rows);

    let (table, exported) = create(&shell, "t.csv", "name,city\nAda,London\nAda,London\nBob,Rome\n", "name, city");
    assert!(table.contains("PRIMARY KEY (copy_row_id)"), "{table}");
    assert_eq!(exported, ["Ada,London", "Ada,London", "Bob,Rome"]);
    shell.ok("COPY t FROM 't.csv'");
    assert_eq!(shell.rows("SELECT * FROM t").len(), 3, "the same file adds nothing");
    std::fs::create_dir(shell.cluster.folder().join("other")).unwrap();
    shell.write("other/t.csv", shell.read("t.csv"));
    shell.ok("COPY t FROM 'other/t.csv'");
    assert_eq!(shell.rows("SELECT * FROM t").len(), 6);
    assert!(shell.error("COPY t FROM 't.csv' WITH CREATE = true").contains("AlreadyExists"));

    assert_eq!(
        create(&shell, "t.csv", ",Name,name,name\n0,a,b,c\n", "column_1, \"Name\", name, name_2").1,
        ["0,a,b,c"]
    );
    assert_eq!(create(&shell, "t.csv", ",a\n0,x\n", "column_1, a").1, ["0,x"]);
    assert_eq!(
        create(&shell, "t.csv", "name,city\nAda,London,\nBob,Rome,\n", "name, city").1,
        ["Ada,London", "Bob,Rome"]
    );
    assert_eq!(create(&shell, "t.csv", "id,v\n1,1.5\n2,1.100.200\n", "id, v").1, ["1,1.5", "2,1.100.200"]);
    assert_eq!(
        create(&shell, "t.json", r#"{"count": 2, "data": [{"id": 1, "v": "1.10"}, {"id": 2, "v": "7"}]}"#, "id, v").1,
        ["1,1.10", "2,7"]
    );
    assert_eq!(
        create(&shell, "t.jsonl", "{\"id\": 1, \"v\": NaN}\n{\"id\": 2, \"v\": 0.5}", "id, v").1,
        ["1,NaN", "2,0.5"]
    );
}

#[test]
fn the_types_and_the_key_fit_the_end_of_a_long_file() {
    let shell = start("copy-create-long");
    let rows: String = (0..11_000).map(|number| format!("{number},{number}\n")).collect();
    let (table, exported) = create(&shell, "t.csv", format!("id,zip\n{rows}5,01234\n"), "id, zip");
    assert!(table.contains("id int, zip text, PRIMARY KEY (id, zip)"), "{table}");
    assert_eq!(exported.len(), 11_001);
}

#[test]
fn a_file_without_a_header_loses_no_row() {
    let shell = start("copy-create-headerless");
    shell.write("t.csv", "1,Ada\n1,Ada\n");
    assert!(shell.error("COPY FROM 't.csv'").contains("set HEADER = true or false"));
    let imported = ended(
        &mut shell.command(&["-e", "COPY t FROM STDIN WITH CREATE = true AND HEADER = false"]),
        b"1,Ada\n1,Ada\n",
    );
    assert!(imported.stdout.contains("2 rows imported"), "{imported:?}");
    assert_eq!(shell.rows("SELECT column_1, column_2 FROM t"), [r#"{"column_1": 1, "column_2": "Ada"}"#; 2]);
}

#[test]
fn parquet_keeps_its_types_and_is_checked() {
    let shell = start("copy-create-parquet");
    let (table, exported) =
        create(&shell, "t.parquet", include_bytes!("parquet/typed.parquet"), "id, price, version, at, precise, tags");
    let columns = "id smallint, price decimal, version text, at timestamp, precise text, tags frozen<list<text>>, PRIMARY KEY (id)";
    assert!(table.contains(columns), "{table}");
    assert_eq!(
        exported,
        ["1,12345678901234567890.10,1.10,2024-02-01 00:00:00.000+0000,2024-02-01 00:00:00.000001+0000,['a']"]
    );

    shell.ok("DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, name text)");
    let binary: &[u8] = include_bytes!("parquet/binary.parquet");
    for file in [binary, include_bytes!("parquet/lz4.parquet"), include_bytes!("parquet/brotli.parquet")] {
        shell.write("t.parquet", file);
        assert!(shell.ok("TRUNCATE t; COPY t FROM 't.parquet'; COPY t TO STDOUT").ends_with("1,Ada\n"));
    }
    let mut damaged = binary.to_vec();
    damaged[binary.windows(3).position(|bytes| bytes == b"Ada").unwrap()] = b'I';
    shell.write("t.parquet", damaged);
    assert!(shell.error("COPY t FROM 't.parquet'").contains("checksum"));
}

#[test]
fn grouped_digits_and_an_unusual_first_row_are_kept() {
    let shell = start("copy-create-unusual");
    for file in [
        "id,phone\n1,22 123 456\n2,23 456 789\n",
        "id,business,parts\n1,51 824 753 556,12 345 678\n2,53 004 085 616,7\n",
        "name,born,died\nHomer,unknown,unknown\nAda,1815,1852\n",
        "born,died\nunknown,unknown\n1815,1852\n",
        "born,died\nunknown,-\n1815,1852\n",
        "born,died\n#REF!,??\n1815,1852\n",
        "price,item\n10.00,tea\n20.00,cake\n",
        "price,item\n10.0,tea\n20.0,cake\n",
        "invoice,stock,item\nC536379,85123A,heart\n536365,71053,lantern\n",
        "sku,qty\nA1,\n100,3\n200,4\n",
        "code\nA1\n100\n200\n",
        "postcode,house\nSW1A 1AA,10a\n75001,12\n",
    ] {
        let (header, rows) = file.split_once('\n').unwrap();
        let mut rows: Vec<&str> = rows.lines().collect();
        rows.sort_unstable();
        assert_eq!(create(&shell, "t.csv", file, header).1, rows, "{file}");
    }
}
