//! Files as people, Windows and spreadsheets save them load like a clean file, or the message names the cause.

use super::{Shell, utf16, windows_1252};

const SCHEMA: &str = "CREATE TABLE t (order_id int PRIMARY KEY, name text, total decimal, day date, paid boolean)";
const CLEAN: &str =
    "order_id,name,total,day,paid\n1,Jürgen,1234.50,2024-02-01,true\n2,C:\\temp,0.5,2024-02-13,false\n3,,,,\n";

fn load(shell: &Shell, file: &str, content: &[u8]) -> Vec<String> {
    shell.write(file, content);
    let ended = shell.run(&format!("TRUNCATE t; COPY t FROM '{file}'"));
    assert_eq!(ended.code, Some(0), "{}: {ended:?}", String::from_utf8_lossy(content));
    shell.rows("SELECT * FROM t")
}

#[test]
fn variants_of_a_csv_file_load_alike() {
    let shell = Shell::start("copy-csv-variants", SCHEMA);
    let expected = load(&shell, "t.csv", CLEAN.as_bytes());
    assert_eq!(expected[1], r#"{"order_id": 2, "day": "2024-02-13", "name": "C:\\temp", "paid": false, "total": 0.5}"#);
    let german = "Order ID;NAME;Total;Day;Paid\r\n1;Jürgen;1.234,50;01.02.2024;WAHR\r\n2;C:\\temp;0,5;13.02.2024;FALSCH\r\n3;;;;\r\n";
    let quoted: String = CLEAN.lines().map(|line| format!("\"{}\"\n", line.replace(',', "\",\""))).collect();
    let variants: [Vec<u8>; 15] = [
        format!("\u{feff}{}", CLEAN.replace('\n', "\r\n")).into(),
        CLEAN.replace('\n', "\r").into(),
        CLEAN.trim_end().into(),
        utf16(&CLEAN.replace(',', "\t")),
        windows_1252(german),
        format!("sep=;\n{german}").into(),
        CLEAN.replace(',', "|").into(),
        CLEAN.replace(',', ", ").into(),
        quoted.into(),
        format!("Orders, February\n\n,,,,\n{}\n,,,,\n", CLEAN.replace('\n', "\n\n")).into(),
        CLEAN.replace('\n', ",,\n").into(),
        CLEAN
            .replace("2024-02-01", "2/1/2024")
            .replace("2024-02-13", "2/13/2024 0:00")
            .replace("1234.50", "\"1,234.50\"")
            .into(),
        CLEAN.replace("2024-02-01", "1-Feb-2024").replace("3,,,,", "3.0,,NULL,N/A, ").into(),
        "name,order_id,paid,day,total\nJürgen,1,yes,2024/02/01,1234.50\nC:\\temp,2,no,2024/02/13,.5\n,3,,,\n".into(),
        "1,2024-02-01,Jürgen,True,1234.50\n2,2024-02-13,C:\\\\temp,False,0.5\n3,,,,\n".into(),
    ];
    for content in variants {
        assert_eq!(load(&shell, "t.csv", &content), expected, "{}", String::from_utf8_lossy(&content));
    }
}

#[test]
fn variants_of_a_json_file_load_alike() {
    let shell = Shell::start("copy-json-variants", SCHEMA);
    let expected = load(&shell, "t.csv", CLEAN.as_bytes());
    let objects = [
        r#"{"order_id": 1, "name": "J\u00fcrgen", "total": 1234.50, "day": "2024-02-01", "paid": true}"#,
        r#"{"Order ID": "2", "name": "C:\\temp", "total": "0.5", "day": "13/02/2024", "paid": "false"}"#,
        r#"{"order_id": 3, "total": null, "day": ""}"#,
    ];
    let (array, lines) = (format!("[{}]", objects.join(",")), objects.join("\r\n\r\n"));
    for content in [
        array.clone().into(),
        utf16(&array.replace(", ", ",\r\n    ")),
        format!("\u{feff}{lines}").into(),
        lines.replace(", ", ",\n").into_bytes(),
    ] {
        for file in ["t.json", "t.txt"] {
            assert_eq!(load(&shell, file, &content), expected);
        }
    }
}

#[test]
fn a_file_that_is_unclear_is_refused_before_anything_is_written() {
    let shell = Shell::start("copy-unclear", SCHEMA);
    for (content, part) in [
        (
            "order_id,day\n1,2024-01-01\n2,01/02/2024\n",
            "t.csv:3: day: in '01/02/2024', either the day or the month can be first",
        ),
        ("order_id,day\n1,13/02/2024\n2,02/13/2024\n", "set DATEORDER"),
        ("order_id,day\n1,45323\n", "can count days, seconds or milliseconds"),
        ("order_id;total\n1;1.234\n", "set DECIMALSEP"),
        ("order_id,nmae,day\n1,a,\n", "the field 'nmae' is not among the columns; it may be name"),
        ("name,total,day\na,1,\n", "no field for order_id"),
        ("order_id,name\n1,\"open\n2,b\n", "t.csv:2: a quote in this row is never closed"),
        ("PK\x03\x04", "save it as CSV"),
    ] {
        shell.write("t.csv", content);
        let error = shell.error("COPY t FROM 't.csv'");
        assert!(error.contains(part) && error.ends_with("Nothing was imported.\n"), "{error}");
    }
    assert_eq!(shell.rows("SELECT * FROM t"), [""; 0]);
    shell.write("t.csv", "order_id,extra,day\n2,x,01/02/2024\n");
    shell.ok("COPY t FROM 't.csv' WITH DATEORDER = 'MDY' AND SKIPCOLS = 'extra'");
    assert_eq!(shell.rows("SELECT day FROM t"), [r#"{"day": "2024-01-02"}"#]);
    // With a field for every column, a further one cannot be a misspelling.
    shell.write("t.csv", "order_id,name,total,remark,day,paid\n2,a,1,x,2024-03-04,true\n");
    shell.ok("COPY t FROM 't.csv'");
    assert_eq!(shell.rows("SELECT day FROM t"), [r#"{"day": "2024-03-04"}"#]);
}
