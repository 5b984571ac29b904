//! A file with two readings is refused with its cell and the flag that decides. A file with one loads without flags.

use super::{
    inference::{check, options, refused, workbook},
    loaded, shown,
};

/// A table whose column `v` has these cells.
fn table(separator: char, cells: &[&str]) -> String {
    let rows = cells.iter().zip(1..).map(|(cell, id)| format!("{id}{separator}\"{cell}\"\n"));
    format!("id{separator}v\n{}", String::from_iter(rows))
}

/// The values of `v`, each with its temporal type.
#[track_caller]
fn values(flags: &str, file: &str) -> String {
    let graph = shown(&[("t.csv", file.as_bytes())], &options(flags));
    let value = |node: &str| {
        node.split_once("\"v\":").map_or_else(|| "none".into(), |(_, rest)| rest.replace('}', ""))
    };
    Vec::from_iter(graph.split(" | ").map(value)).join(" ")
}

#[test]
fn an_encoding_is_marked_declared_or_named() {
    let (czech, graph) = (b"id,v\n1,P\xf8erov", r#"1 {"id":1,"v":"Přerov"}"#);
    refused("t.csv", czech, "line 2: the text is not UTF-8: name its encoding, like --encoding");
    check("t.csv --encoding windows-1250", czech, graph, &[]);
    refused("t.csv --encoding czech", czech, "there is no encoding");
    let wide = Vec::from_iter("a b\nb a\n".encode_utf16().flat_map(u16::to_le_bytes));
    refused("e.txt", &wide, "line 1: the text has NUL bytes");
    assert_eq!(shown(&[("e.txt", &wide)], &options("--encoding utf-16le")).matches("->").count(), 2);
    let declared = b"<?xml version='1.0' encoding='windows-1250'?><graphml><node id='\xf8'/></graphml>";
    check("g.xml", declared, r#"ř {"id":"ř"}"#, &[]);
}

#[test]
fn numbers_with_two_readings_wait_for_a_flag() {
    let (text, float) = ("--column-type v:string", "--column-type v:float");
    for (separator, cells, named, flag, expected) in [
        (',', &["1.9", "1.10", "1.1"][..], "line 3: \"1.10\" and \"1.9\"", text, r#""1.9" "1.10" "1.1""#),
        (',', &["2.50", "2.5"], "\"2.50\"", float, "2.5 2.5"),
        (',', &["12345678901234567.89"], "rounded", text, r#""12345678901234567.89""#),
        (',', &["9007199254740993", "0.5"], "rounded", float, "9007199254740992.0 0.5"),
        (',', &["1e-400"], "rounded", float, "0.0"),
        (',', &["101,102,103", "101102103"], "one number or several", text, r#""101,102,103" "101102103""#),
        (';', &["12,500"], "line 2: \"12,500\"", "--decimal point", "12500"),
        (';', &["12,500"], "line 2: \"12,500\"", "--decimal comma", "12.5"),
        ('\t', &["12.500"], "\"12.500\"", "--decimal comma", "12500"),
        (',', &["950", "1.250"], "line 3: \"1.250\"", "--decimal point", "950.0 1.25"),
        (',', &["1", "-"], "line 3: \"-\"", "--null -", "1 none"),
        (',', &["1.5", "(2.75)", "3-"], "line 3: \"(2.75)\"", float, "1.5 -2.75 -3.0"),
        (',', &["1.5", "2.5", "unknown"], "line 4: \"unknown\"", "--null unknown", "1.5 2.5 none"),
        (',', &["Ann", "NULL"], "line 3: NULL", "--null NULL", r#""Ann" none"#),
    ] {
        let file = table(separator, cells);
        let offered = if flag == "--null -" { "--null '-'" } else { flag };
        [named, offered].into_iter().for_each(|part| refused("t.csv", &file, part));
        assert_eq!(values(flag, &file), expected);
    }
    refused("t.csv", "id;a;b\n1;1.5;2,5", "cannot both be numbers");
    refused("e.txt", "1 2 12,500", "--decimal");
    refused("e.txt", "a b 1,5", "--separator ' '");
    let graph = r#"a b 1 {"id":"a b 1"} | 5 {"id":5} | a b 1-RELATED_TO->5 {}"#;
    check("e.txt --separator ,", "a b 1,5", graph, &[]);
    refused("e.txt", "a b 12345678901234567.89", "--column-type weight:float");
    let graph = r#"a {"id":"a"} | a-RELATED_TO->a {"code":"007","v":"1.10"}"#;
    check("e.txt --column-type v:string", "source target v code\na a 1.10 007", graph, &[]);
}

#[test]
fn numbers_with_one_reading_need_no_flag() {
    for (separator, cells, expected) in [
        (',', &["1.10", "1.25", "20.00"][..], "1.1 1.25 20.0"),
        (',', &["−2.75", "５２．５"], "-2.75 52.5"),
        (',', &["12", "7", "12a"], r#""12" "7" "12a""#),
        (',', &["1.125", "2.375"], "1.125 2.375"),
        (',', &["0.10000000000000001", "1.000000000000000056e-01", "5e-324"], "0.1 0.1 5e-324"),
        (',', &["1,234,567", "12,500", "7"], "1234567 12500 7"),
        (',', &["1.234,5", "2,5"], "1234.5 2.5"),
        (';', &["12,500", "0,5"], "12.5 0.5"),
        (';', &["12.500", "1.250.000"], "12500 1250000"),
        (';', &["12,500", "1,250,000"], "12500 1250000"),
        (';', &["192.168.100.200"], r#""192.168.100.200""#),
    ] {
        assert_eq!(values("", &table(separator, cells)), expected, "{cells:?}");
    }
}

#[test]
fn dates_are_the_same_in_every_unambiguous_spelling() {
    for cells in [
        ["2024-01-31", "2024-02-03"],
        ["2024/1/31", "2024/2/3"],
        ["31.01.2024", "03.02.2024"],
        ["1/31/2024", "2/3/2024"],
        ["31-Jan-2024", "3 FEB 2024"],
        ["January 31, 2024", "Saturday, February 3rd, 2024"],
        ["2024年1月31日", "2024年2月3日"],
        ["2024-01-31 00:00:00", "2024-02-03T00:00:00.000"],
    ] {
        assert_eq!(values("", &table(',', &cells)), r#""2024-01-31" date "2024-02-03" date"#, "{cells:?}");
    }
    let times = table(',', &["1/31/2024 1:05 PM", "2/3/2024", "NA"]);
    assert_eq!(
        values("", &times),
        r#""2024-01-31T13:05" localdatetime "2024-02-03T00:00" localdatetime none"#
    );
    assert_eq!(values("", &table(',', &["2024-01-31 10:00:00 UTC"])), r#""2024-01-31T10:00Z" datetime"#);
    assert_eq!(values("", "id,a,v\n1,31/01/2024,01/02/2024"), r#""2024-02-01" date date"#);
    assert_eq!(values("", &table(',', &["1, 2, 2024"])), r#""1, 2, 2024""#);
    check("t.csv", "id\n2024/1/31", r#"2024/1/31 {"id":"2024/1/31"}"#, &[]);
    check("w.xlsx", workbook(&[("n", "'id 'v\n1 '31.1.2024")]), r#"1 {"id":1,"v":"2024-01-31"} date"#, &[]);

    let either = table(',', &["01/01/2024", "01/02/2024"]);
    refused("t.csv", &either, "line 3: \"01/02/2024\" in column \"v\" may begin with the day or the month");
    assert_eq!(values("--date-order dmy", &either), r#""2024-01-01" date "2024-02-01" date"#);
    refused("t.csv --date-order dmy", table(',', &["1/31/2024"]), "line 2");
    refused("t.csv", table(',', &["2024-01-31", "2024-02-29", "2024-02-30"]), "line 4: \"2024-02-30\"");
    refused("t.csv", table(',', &["1/31/24"]), "no century");
    refused("t.csv", table(',', &["1/31/2024", "31/1/2024"]), "differ in their order");
}

#[test]
fn the_dates_of_apoc_wait_for_their_types() {
    let node = |properties: &str| format!(r#"{{"type":"node","id":"0","properties":{{{properties}}}}}"#);
    let file = node(r#""a":"2001-03-01","b":["PT1H"]"#);
    refused("g.json", &file, "--column-type a:date --column-type 'b:duration[]'");
    let graph = r#"0 {"a":"2001-03-01","b":["PT1H"]} duration"#;
    check("g.json --column-type a:string --column-type b:duration[]", &file, graph, &[]);
    let texts =
        format!("{}\n{}", node(r#""a":"2001-03-01""#), node(r#""a":"soon""#).replace("\"0\"", "\"1\""));
    check("g.json", texts, r#"0 {"a":"2001-03-01"} | 1 {"a":"soon"}"#, &[]);
}

#[test]
fn the_files_of_one_import_agree_on_a_column() {
    let load = |second: &str, flags: &str| {
        let files = [("a.csv", &b"id,zip\n1,10115"[..]), ("b.csv", second.as_bytes())];
        loaded(&files, &options(flags)).map(drop).map_err(|error| error.to_string())
    };
    for second in ["id,zip\n2,01067", "id,zip\n2,N1", "id,name,zip\n2,x,01067"] {
        let error = load(second, "").unwrap_err();
        assert!(error.contains("a.csv: say --column-type zip:string"), "{error}");
        assert_eq!(load(second, "--column-type zip:string"), Ok(()));
    }
    for second in ["id,zip\n2,", "id,zip\n2,1.5", "id,title\ntt1,Dawn"] {
        assert_eq!(load(second, ""), Ok(()), "{second}");
    }
}

#[test]
fn a_row_that_is_cut_off_shifted_or_no_data_is_refused() {
    refused(
        "t.csv",
        "id,a,b\n1,x,y\n2,z",
        "line 3: 2 cells separated by ',', and the header has 3, and the file ends",
    );
    refused("e.txt", "1 2 0.5\n1 3 0.5\n2 3", "line 3: it has fewer words");
    refused("t.csv", "id,n,t\n1,5,x\n2,y\n", "line 3: \"y\" in column \"n\" may belong to a later one");
    refused("t.csv", "id,n\n1,5\nSource: our survey,\n", "line 3: \"Source: our survey\" may begin a note");
    refused("t.csv", "id,n\na,5\nTotal,5\n", "line 3: \"Total\" may begin a row of totals");
    check("t.csv --columns id", "id\na\nTotal", r#"a {"id":"a"} | Total {"id":"Total"}"#, &[]);
}

#[test]
fn an_end_that_may_mean_another_node_creates_none() {
    let create = "t.csv --missing-nodes create";
    refused(create, "from,to\n1,NA", "line 2: \"NA\" in column \"to\" may be a key");
    refused(create, "from,to\n1,1.0", "--column-type to:int");
    check(
        &format!("{create} --column-type to:int"),
        "from,to\n1,1.0",
        r#"1 {"id":1} | 1-RELATED_TO->1 {}"#,
        &[],
    );
    let graph = r#"1 {"id":1} | NA {"id":"NA"} | 1-RELATED_TO->NA {}"#;
    check(&format!("{create} --column-type to:string"), "from,to\n1,NA", graph, &[]);
}

#[test]
fn guards_are_removed_only_if_every_formula_has_one() {
    let guarded = table(',', &["'+00 30", "''=1", "'tis", "-1", "a\n'- b"]);
    assert_eq!(values("", &guarded), r#""+00 30" "'=1" "'tis" "-1" "a\n- b""#);
    assert_eq!(values("--quoting double", &table(',', &["'+00"])), r#""'+00""#);
    assert_eq!(values("", &table(',', &["'+00", "@velm"])), r#""'+00" "@velm""#);
}

#[test]
fn a_workbook_loses_no_merged_cell_and_no_formula() {
    let merged = "'id 'v\n1 'a\n2\n3<mergeCells><mergeCell ref=\"B2:B3\"/></mergeCells>";
    check(
        "w.xlsx",
        workbook(&[("n", merged)]),
        r#"1 {"id":1,"v":"a"} | 2 {"id":2,"v":"a"} | 3 {"id":3}"#,
        &[],
    );
    refused(
        "w.xlsx",
        workbook(&[("n", "'id 'v\n1 =A2")]),
        "row 2: the formula in column 2 has no saved result",
    );
}

#[test]
fn numbers_that_a_workbook_has_as_text_are_read_as_typed() {
    let file = workbook(&[("n", "'id 'v\n1 1.125\n2 '1,500")]);
    refused(
        "w.xlsx",
        &file,
        "row 1: only some cells of column \"v\" are saved as text: say --column-type v:float",
    );
    refused("w.xlsx --column-type v:float", &file, "row 3: \"1,500\" may have thousands");
    let graph = r#"1 {"id":1,"v":1.125} | 2 {"id":2,"v":1.5}"#;
    check("w.xlsx --column-type v:float --decimal comma", &file, graph, &[]);
}

#[test]
fn a_column_that_is_half_dates_stays_text_with_a_notice() {
    let graph = r#"1 {"id":1,"v":"2024-02-01"} | 2 {"id":2,"v":"2024-02-30"}"#;
    check("t.csv", table(',', &["2024-02-01", "2024-02-30"]), graph, &["\"2024-02-30\" is no date"]);
}
