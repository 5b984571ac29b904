//! Guesses are checked against the rest of a file: each gives the right graph with a notice, or a refusal that names its flag.

use std::io::Write as _;

use clap::{Args as _, Command, FromArgMatches as _};

use super::{Options, loaded, shown};

pub(super) fn options(flags: &str) -> Options {
    let command = Options::augment_args(Command::new("import").no_binary_name(true));
    Options::from_arg_matches(&command.get_matches_from(flags.split_whitespace())).unwrap()
}

/// `line` is the file's name and the flags. Each of `notices` must be in what the user is told.
#[track_caller]
pub(super) fn check(line: &str, file: impl AsRef<[u8]>, graph: &str, notices: &[&str]) {
    let (name, flags) = line.split_once(' ').unwrap_or((line, ""));
    let files = [(name, file.as_ref())];
    assert_eq!(shown(&files, &options(flags)), graph);
    let told = loaded(&files, &options(flags)).unwrap().notices.join("\n");
    notices.iter().for_each(|notice| assert!(told.contains(notice), "{notice:?} is not in {told:?}"));
}

#[track_caller]
pub(super) fn refused(line: &str, file: impl AsRef<[u8]>, part: &str) {
    let (name, flags) = line.split_once(' ').unwrap_or((line, ""));
    let error = loaded(&[(name, file.as_ref())], &options(flags)).err().expect("it is refused").to_string();
    assert!(error.contains(part), "{part:?} is not in {error:?}");
}

#[test]
fn quoting_is_checked_in_every_row() {
    let stray = "id\tt\n1\t\"A\" b\n2\t\"open\n3\t7\" disc";
    let as_written = r#"1 {"id":1,"t":"\"A\" b"} | 2 {"id":2,"t":"\"open"} | 3 {"id":3,"t":"7\" disc"}"#;
    check("t.tsv", stray, as_written, &["kept as text"]);
    refused("t.tsv --quoting double", stray, "line 2: text follows a closing quotation mark");
    refused("t.csv", stray.replace('\t', ","), "--quoting");
    check("t.csv --quoting none", stray.replace('\t', ","), as_written, &[]);
    check("t.csv", "id,t\n1,\"a \\\"b\\\", \\\\c\"", r#"1 {"id":1,"t":"a \"b\", \\c"}"#, &["backslash"]);
    refused("t.csv", "id,t\n1,\"a \\\"b\\\" \\n\"", "line 2");
    check("t.csv", "id,t,u\n1,\"C:\\\" ,\" b \"", r#"1 {"id":1,"t":"C:\\","u":" b "}"#, &[]);
    refused("t.tsv", "id\tt\n1\t\"a\n2\t7\"", "line 2: quotes may enclose one cell");
    check("t.tsv --quoting double", "id\tt\n1\t\"a\n2\t7\"", r#"1 {"id":1,"t":"a\n2\t7"}"#, &[]);
}

#[test]
fn short_and_bad_rows_are_named_or_set_aside() {
    let graph = r#"1 {"a":"x","b":"y","id":1} | 2 {"a":"z","id":2}"#;
    check(
        "t.csv",
        "id,a,b\n1,x,y\n2,z\n",
        graph,
        &["line 3: 2 cells separated by ',', and the header has 3"],
    );
    let directory = tempfile::tempdir().unwrap();
    let rejects = directory.path().join("bad.jsonl");
    let file = "id,n:int\r\n1,2\r\n2\r\n3,x\r\n4,\"5\"6\r\n1,9\r\n6,1,1\r\n7,8";
    check(
        &format!("t.csv --rejects {}", rejects.display()),
        file,
        r#"1 {"id":1,"n":2} | 7 {"id":7,"n":8}"#,
        &[],
    );
    let row = |line: &str| {
        let json: serde_json::Value = serde_json::from_str(line).unwrap();
        format!("{} {}", json["line"], json["row"].as_str().unwrap())
    };
    let rows = Vec::from_iter(std::fs::read_to_string(rejects).unwrap().lines().map(row));
    assert_eq!(rows, ["3 2", "4 3,x", "5 4,\"5\"6", "6 1,9", "7 6,1,1"]);
}

#[test]
fn a_row_with_the_cell_id_is_no_header() {
    for file in ["town,state\nA,TX\nB,ID\nC,NV", "town,state,size\nA,,1\nB,ID,2\nC,NV,3", "state\nTX\nID\nNV"]
    {
        refused("t.csv", file, "--key");
    }
    check("t.csv", "Made by,Ann\nid,name\n1,x", r#"1 {"id":1,"name":"x"}"#, &["header in line 2"]);
    check(
        "t.dat --columns code,id",
        "ID;1",
        r#"1 {"code":"ID","id":1}"#,
        &["separated by ';': code:string, id:int (key)"],
    );
    refused("t.dat --columns a,b,id", "1,2", "--columns names 3");
}

#[test]
fn keys_stay_as_written_and_doubtful_numbers_are_told() {
    check("t.csv", "id\n1.1\n1.10", r#"1.1 {"id":"1.1"} | 1.10 {"id":"1.10"}"#, &["\"1.10\" would change"]);
    check("t.csv", "id,x\n1.5,.25", r#"1.5 {"id":1.5,"x":0.25}"#, &[]);
    let lists = "id,l\na,\"1,2\"";
    refused("t.csv", lists, "a number or a list: say --decimal comma, or --column-type l:string");
    check("t.csv --decimal comma", lists, r#"a {"id":"a","l":1.2}"#, &[]);
    check("t.csv --column-type l:string", lists, r#"a {"id":"a","l":"1,2"}"#, &[]);
    refused("t.csv --column-type m:int", "id\n1", "no file has the column \"m\"");
}

#[test]
fn missing_value_marks_are_assumed_only_among_numbers() {
    let file = "id,n,t\nNA,12,NA\nb,\\N,x";
    let notices = ["\\N in column \"n\" is read as a missing value", "NA in column \"t\" is kept as text"];
    check("t.csv", file, r#"NA {"id":"NA","n":12,"t":"NA"} | b {"id":"b","t":"x"}"#, &notices);
    refused("t.csv --null x", file, "--null '\\N' or --column-type n:string");
    check("t.csv --null ?", "id,n\na,1\nb,?", r#"a {"id":"a","n":1} | b {"id":"b"}"#, &[]);
    refused("t.csv", "id,n:int\na,NULL", "--null NULL");
}

#[test]
fn a_declared_column_reads_dates_in_the_named_order() {
    let date = r#"a {"d":"2024-01-31","id":"a"} date"#;
    refused("t.csv", "id,d:date\na,1/2/2024", "--date-order");
    check("t.csv", "id,d:date\na,1/31/2024", date, &[]);
    check(
        "t.csv --date-order mdy",
        "id,d:localdatetime\na,1/2/2024 1:05 PM",
        r#"a {"d":"2024-01-02T13:05","id":"a"} localdatetime"#,
        &[],
    );
    refused("t.csv --date-order mdy", "id,d:date\na,1/2/24", "no century");
    check("t.json --column-type d:date", r#"{"id":"a","d":"2024-01-31"}"#, date, &[]);
}

#[test]
fn the_tables_of_other_tools_keep_their_meaning() {
    let edge = |kind: &str, properties: &str| format!(r#"a {{"id":"a"}} | a-{kind}->a {properties}"#);
    let flags = "t.csv --missing-nodes create";
    check(
        &format!("{flags} --type MEETS"),
        "Source,Target,Type\na,a,Undirected",
        &edge("MEETS", r#"{"Type":"Undirected"}"#),
        &[],
    );
    check(flags, "~from,~to,~label,type:String\na,a,pays,cash", &edge("pays", r#"{"type":"cash"}"#), &[]);
    check(
        &format!("{flags} --from _from --to _to"),
        "_id,_from,_to\ne,a,a",
        &edge("RELATED_TO", r#"{"_id":"e"}"#),
        &[],
    );
    check("t.csv", "_id,age\nk,30", r#"k {"_id":"k","age":30}"#, &[]);
    let rows = "\"0\",\":A\",\"12\",\"\",,,\n,,,,\"0\",\"0\",\"K\"";
    let untyped = format!("_id,_labels,n,t,_start,_end,_type\n{rows}");
    refused("t.csv", &untyped, "--column-type n:int or --column-type n:string");
    check("t.csv --column-type n:string", &untyped, r#"0 {"n":"12"} A | 0-K->0 {}"#, &[]);
    check(
        "t.csv",
        format!("_id:id,_labels:label,n:long,t,_start:id,_end:id,_type:label\n{rows}"),
        r#"0 {"n":12} A | 0-K->0 {}"#,
        &[],
    );
    let graphml = r#"<graphml><graph><node id="a"/><edge source="a" target="a"><data key="labels">:K</data></edge></graph></graphml>"#;
    check("g.graphml", graphml, &edge("K", "{}"), &[]);
}

#[test]
fn json_of_other_tools_is_read_or_named() {
    let arrows = r#"{"nodes":[{"id":"n","labels":["A"],"properties":{"x":1},"style":{}}],
        "relationships":[{"type":"K","fromId":"n","toId":"n","properties":{"y":2}}]}"#;
    check("g.json", arrows, r#"n {"id":"n","x":1} A | n-K->n {"y":2}"#, &[]);
    refused("g.json", r#"{"nodes":[],"relationships":[{"id":"r","a":1,"b":2}]}"#, "--from and --to");
    refused("g.json", r#"{"id":1,"label":"a","outE":{"k":[]}}"#, "GraphSON");
    let point = r#"{"type":"node","id":"0","properties":{"at":{"crs":"wgs-84","latitude":1.5,"longitude":2.5,"height":null}}}"#;
    check("g.json", point, r#"0 {"at":[4326,2.5,1.5]} point"#, &[]);
    refused("neo4j.dump", b"DZV1\x28\xb5\x2f\xfd", "a dump of Neo4j");
}

#[test]
fn the_columns_of_edge_lists_are_told_by_all_their_lines() {
    let nodes = r#"a {"id":"a"} | b {"id":"b"}"#;
    check("e.txt", "a\tk\tb\nb\tk\ta", &format!("{nodes} | a-k->b {{}} | b-k->a {{}}"), &["from, type, to"]);
    check("e.txt", "a b k\nb a k", &format!("{nodes} | a-k->b {{}} | b-k->a {{}}"), &["from, to, type"]);
    refused("e.txt", "a k x\nb k y", "--columns from,type,to");
    check("e.txt --columns to,type,from", "b k a", &format!("{nodes} | a-k->b {{}}"), &[]);
    for header in ["source target cost", "who whom cost"] {
        check(
            "e.txt",
            format!("{header}\na b 4"),
            &format!(r#"{nodes} | a-RELATED_TO->b {{"cost":4}}"#),
            &[],
        );
    }
    let (star, graph) =
        ("0 1 2\n1 2", r#"0 {"id":0} | 1 {"id":1} | 2 {"id":2} | 0-K->1 {} | 0-K->2 {} | 1-K->2 {}"#);
    check("e.adjlist --type K", star, graph, &[]);
    check("e.txt --type K --format adjacency-list", star, graph, &[]);
    refused("e.txt", star, "--format adjacency-list");
}

#[test]
fn no_guess_drops_a_line_or_a_member() {
    let marked = shown(&[("e.txt", b"a b NA\nc d 2")], &options("--null NA"));
    let typed = shown(&[("e.txt", b"a b knows\nb c 2")], &options(""));
    assert_eq!([marked, typed].map(|graph| graph.matches("->").count()), [2, 2]);
    check("e.txt", "source target time\n1 1 9", r#"1 {"id":1} | 1-RELATED_TO->1 {"time":9}"#, &[]);
    refused("e.txt", "1 likes 101\n2 likes 102", "--columns");
    let owner = r#"{"id":"a","name":"A","properties":{"name":"house"}}"#;
    check("g.json", owner, &format!("a {owner}"), &[]);
    check(
        "g.json",
        r#"{"nodes":[{"id":"a"}],"ties":[{"source":"a"}]}"#,
        r#"a {"id":"a"}"#,
        &[r#"["ties"] are left out"#],
    );
    check("t.csv", "Exported,today\nid,name\na,A", r#"a {"id":"a","name":"A"}"#, &["header in line 2"]);
}

#[test]
fn gzip_is_unpacked_up_to_a_limit() {
    let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    write!(packer, "0 1 2 3{}", "\n".repeat(5000)).unwrap();
    let packed = packer.finish().unwrap();
    assert_eq!(shown(&[("e.adjlist.gz", &packed)], &Options::default()).matches("->").count(), 3);
    refused("e.gz --max-unpacked 4KiB", &packed, "limit of 4096");
    refused("e.gz", &packed[..packed.len() - 9], "cut off");
}

pub(super) fn workbook(sheets: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(std::io::Cursor::new(Vec::new()));
    let mut add = |name: &str, xml: &str| {
        archive.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
        archive.write_all(xml.as_bytes()).unwrap();
    };
    let relation = |id: &str, kind: &str, target: &str| {
        format!(
            r#"<Relationship Id="{id}" Type="http://schemas.openxmlformats.org/officeDocument/2006/relationships/{kind}" Target="{target}"/>"#
        )
    };
    let (mut listed, mut relations) = (String::new(), String::new());
    for (name, rows) in sheets {
        let cell = |cell: &str| match (cell.strip_prefix('\''), cell.strip_prefix('@')) {
            (Some(text), _) => format!(r#"<c t="inlineStr"><is><t>{text}</t></is></c>"#),
            (_, Some(days)) => format!(r#"<c s="1"><v>{days}</v></c>"#),
            _ if cell.starts_with('=') => format!("<c><f>{}</f></c>", &cell[1..]),
            _ => format!("<c><v>{cell}</v></c>"),
        };
        // XML may follow the rows.
        let (rows, rest) = rows.split_at(rows.find('<').unwrap_or(rows.len()));
        let rows = String::from_iter(
            rows.lines().map(|row| format!("<row>{}</row>", String::from_iter(row.split(' ').map(cell)))),
        );
        add(
            &format!("xl/worksheets/{name}.xml"),
            &format!("<worksheet><sheetData>{rows}</sheetData>{rest}</worksheet>"),
        );
        listed += &format!(r#"<sheet name="{name}" r:id="{name}"/>"#);
        relations += &relation(name, "worksheet", &format!("worksheets/{name}.xml"));
    }
    add(
        "_rels/.rels",
        &format!("<Relationships>{}</Relationships>", relation("w", "officeDocument", "xl/workbook.xml")),
    );
    add("xl/workbook.xml", &format!("<workbook><sheets>{listed}</sheets></workbook>"));
    add("xl/_rels/workbook.xml.rels", &format!("<Relationships>{relations}</Relationships>"));
    add(
        "xl/styles.xml",
        r#"<styleSheet><cellXfs><xf numFmtId="0"/><xf numFmtId="14"/></cellXfs></styleSheet>"#,
    );
    archive.finish().unwrap().into_inner()
}

#[test]
fn a_workbook_keeps_the_types_of_its_cells() {
    let file = workbook(&[
        ("notes", "'Hello"),
        ("n", "'Title\n'id 'zip 'size 'day\n1 '10115 0.125 @45322"),
        ("e", "'from 'to\n1 1"),
    ]);
    let node = r#"1 {"day":"2024-01-31","id":1,"size":0.125,"zip":"10115"} date"#;
    check(
        "w.xlsx",
        &file,
        &format!("{node} | 1-RELATED_TO->1 {{}}"),
        &["sheet \"notes\": left out", "--column-type zip:int"],
    );
    check("w.xlsx --sheet n", &file, node, &[]);
    refused("w.xlsx --sheet notes", &file, "--key");
    refused("w.xlsx --sheet x", &file, r#"the sheets are ["notes", "n", "e"]"#);
    refused("w.xlsx --max-unpacked 500", &file, "--max-unpacked");
}

#[test]
fn times_of_a_workbook_that_reach_midnight_are_durations() {
    let nodes = r#"1 {"at":"PT24H","id":1} duration | 2 {"at":"PT18H","id":2} duration"#;
    check("w.xlsx", workbook(&[("n", "'id 'at\n1 @1\n2 @0.75")]), nodes, &["read as durations"]);
}

#[test]
fn a_workbook_has_dates_before_its_epoch() {
    let file = workbook(&[("n", "'id 'day\n1 @-18184\n2 @-693593\n3 @2958465")]);
    let nodes = [("1850-03-18", 1), ("0001-01-01", 2), ("9999-12-31", 3)]
        .map(|(day, id)| format!(r#"{id} {{"day":"{day}","id":{id}}} date"#));
    check("w.xlsx", file, &nodes.join(" | "), &[]);
    // A number stays one where it only has the format of a date.
    check("w.xlsx", workbook(&[("n", "'id 'day\n1 @20240131")]), r#"1 {"day":20240131,"id":1}"#, &[]);
}

#[test]
fn the_escapes_of_postgresql_and_mysql_are_decoded_on_request() {
    let copy = "id\tt\n1\t\"a\\tb\\nC:\\\\n \n2\t\\N\n";
    check("t.tsv --quoting escaped", copy, r#"1 {"id":1,"t":"\"a\tb\nC:\\n "} | 2 {"id":2}"#, &[]);
    let outfile = "\"id\",\"t\"\r\n1,\"a,\\\"\"\"\\\nb\"\r\n2,c\\,d\r\n3,\\Nx";
    let graph = r#"1 {"id":1,"t":"a,\"\"\nb"} | 2 {"id":2,"t":"c,d"} | 3 {"id":3,"t":"Nx"}"#;
    check("t.csv --quoting escaped", outfile, graph, &[]);
    refused("t.csv --quoting escaped", "id,t\n1,\"a\\\nb\"\n2,\"c", "line 4: a quotation mark is not closed");
    refused("t.tsv", "id\tt\n1\ta\\nb", "--quoting escaped");
    check("t.csv", "id,t\n1,a\\nb", r#"1 {"id":1,"t":"a\\nb"}"#, &["line 2: backslashes"]);
}

#[test]
fn no_column_is_lost_and_no_header_becomes_data() {
    check("t.csv", "id,_type,_start\n1,a,2", r#"1 {"_start":2,"_type":"a","id":1}"#, &[]);
    check("t.csv", ",id\n0,1", r#"1 {"column 1":0,"id":1}"#, &["column 1:int"]);
    check("t.csv", "id,n\n1,2\nid,n\n\u{feff}id,n\n3,4", r#"1 {"id":1,"n":2} | 3 {"id":3,"n":4}"#, &[]);

    check("t.csv --columns id,n", "id,n\nid,n", r#"id {"id":"id","n":"n"}"#, &[]);
    check("t.tsv", "# id\tparent\n1\t1", r#"1 {"id":1} | 1-RELATED_TO->1 {}"#, &[]);
    refused("t.tsv", "#id\tname\n1\tAnn", "--key");
    check("t.tsv --key #id", "#id\tname\n1\tAnn", r##"1 {"#id":1,"name":"Ann"}"##, &[]);
    refused("t.csv --null NA", "id,n\nNA,1", "because --null names it");
}

#[test]
fn the_python_values_of_networkx_are_read() {
    let line = r#"a a {'w': np.float64(-5e-01), 's': "it's\xa0", 'at': (1, 2), 'one': (1,), 'is': True, 'no': false}"#;
    let edge = "{\"at\":[1,2],\"is\":true,\"no\":false,\"one\":[1],\"s\":\"it's\u{a0}\",\"w\":-0.5}";
    check("g.edgelist", line, &format!(r#"a {{"id":"a"}} | a-RELATED_TO->a {edge}"#), &[]);
    refused("g.edgelist", "a b {'d': datetime.date(2024, 1, 31)}", "line 1: the properties in braces");
    refused("g.json", r#"{"nodes": [{"id": 1, "x": NaN}]}"#, "JSON has no NaN");
}

#[test]
fn a_tar_archive_is_named_and_rejects_overwrite_only_rejects() {
    refused("t.tar", [&b"t.csv"[..], &[0; 252], b"ustar"].concat(), "tar archive");
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("other.csv");
    let line = format!("t.csv --rejects {}", path.display());
    (0..2).for_each(|_| check(&line, "id\n1\n2,3", r#"1 {"id":1}"#, &[]));
    std::fs::write(&path, "id\n7").unwrap();
    refused(&line, "id\n1", "no file of rejects");
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "id\n7");
}

#[test]
fn a_clean_table_is_only_described() {
    let files = [("n.csv", &b"id,path\nNA,C:\\temp\\report\nsum,x"[..]), ("e.csv", b"from,to\nsum,NA")];
    assert_eq!(loaded(&files, &Options::default()).unwrap().notices.len(), 2);
}
