//! Files of every format, and what they are read as.

mod doubts;
mod inference;
mod parquet;

use kotoba_graph::{Marks, NodeBlock, Properties, Value, json::properties_to_text};

use super::*;

fn loaded(files: &[(&str, &[u8])], options: &Options) -> Result<Load<Spools>, ClusterError> {
    let directory = tempfile::tempdir().unwrap();
    let paths: Vec<_> = files.iter().map(|(name, _)| directory.path().join(name)).collect();
    paths.iter().zip(files).for_each(|(path, (_, bytes))| std::fs::write(path, bytes).unwrap());
    let mut load = formats::read_all(&paths, options, Spools::new()?)?;
    matching::check(&mut load, false)?;
    Ok(load)
}

/// Nodes, then edges, a line each.
fn shown(files: &[(&str, &[u8])], options: &Options) -> String {
    let mut load = loaded(files, options).unwrap_or_else(|error| panic!("{error}"));
    let line = |name: &str, properties: Properties, Marks { labels, types, edge_key }: &Marks| {
        let marks = labels.iter().chain(types.values()).chain(edge_key).cloned();
        [name.to_owned(), properties_to_text(&properties)]
            .into_iter()
            .chain(marks)
            .collect::<Vec<_>>()
            .join(" ")
    };
    let nodes = load.sink.nodes.read().unwrap().chain(load.sink.implied.read().unwrap()).map(Result::unwrap);
    let mut lines: Vec<_> =
        nodes.map(|node| line(&node.name, node.properties().unwrap(), &node.marks)).collect();
    for edge in load.sink.edges.in_file_order().unwrap() {
        let load::Ends { label, from, to } = &edge.name;
        lines.push(line(&format!("{from}-{label}->{to}"), edge.properties().unwrap(), &edge.marks));
    }
    lines.join(" | ")
}

fn read(name: &str, bytes: impl AsRef<[u8]>) -> String {
    shown(&[(name, bytes.as_ref())], &Options::default())
}

#[test]
fn json_is_read_in_all_its_forms() {
    let objects = [
        r#"{"edge":"l","from":"a","to":"a"}"#,
        r#"{"node":"a","labels":["L"],"properties":{"f":1.0,"x":null}}"#,
    ];
    let apoc = r#"{"type":"node","id":"a","labels":["L"],"properties":{"f":1.0,"x":null}}
        {"type":"relationship","id":"0","label":"l","start":{"id":"a","labels":["L"]},"end":{"id":"a"}}"#;
    let (lines, array) = (objects.join("\n\n"), format!("[{}]", objects.join(",\n")));
    for text in [
        &lines,
        &format!("\u{feff}{lines}"),
        &lines.replace('\n', "\r"),
        &lines.replace('{', "{\n"),
        &array,
        apoc,
    ] {
        assert_eq!(read("g", text), r#"a {"f":1.0,"x":null} L | a-l->a {}"#, "{text}");
    }
    assert_eq!(read("g", "{\"id\":1,\"links\":[]}\n{\"id\":2}"), r#"1 {"id":1,"links":[]} | 2 {"id":2}"#);
    let links = r#"{"directed":true,"links":[{"source":0,"target":"b","w":2}],"nodes":[{"n":1},{"id":"b"}]}"#;
    assert_eq!(read("g", links), r#"0 {"n":1} | b {"id":"b"} | 0-RELATED_TO->b {"w":2}"#);
}

#[test]
fn a_table_means_the_same_however_it_was_saved() {
    let clean = "id,name,size,zip\n1,\"Änne, Jr.\",1234.5,01067\n2,Bob,,10115\n";
    let wide: Vec<u8> = format!("\u{feff}{clean}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [
        clean.as_bytes(),
        &wide,
        "sep=;\r\nPeople;;;\r\n\r\nid;name;size;zip;\r\n1;Änne, Jr.;1.234,5;01067;\r\n;;;;\r\n2;Bob;;10115;\r\nTotal;;1.234,5".as_bytes(),
        "id , name, size, zip\r1, \"Änne, Jr.\", \"1,234.5\", 01067\r  \r2, Bob , \"\", 10115".as_bytes(),
        "zip\tid\tname\tsize\n01067\t1\tÄnne, Jr.\t1.2345E+03\n10115\t2\tBob\n".as_bytes(),
    ] {
        let expected = r#"1 {"id":1,"name":"Änne, Jr.","size":1234.5,"zip":"01067"} | 2 {"id":2,"name":"Bob","zip":"10115"}"#;
        assert_eq!(read("t", bytes), expected, "{}", String::from_utf8_lossy(bytes));
    }
    let (from, to, space) = (Some("who".into()), Some("whom".into()), Some("p".into()));
    let options = Options { from, to, space, missing_nodes: Some(Missing::Create), ..Options::default() };
    assert_eq!(
        shown(&[("t", b"Who,Whom,Type,ok\nx,x,pays,TRUE")], &options),
        r#"p:x {"id":"x"} | p:x-pays->p:x {"ok":true}"#
    );
}

#[test]
fn the_files_of_neo4j_have_types_spaces_and_headers_of_their_own() {
    let files: [(&str, &[u8]); 4] = [
        ("head.csv", b"id:ID(P),name,age:int,t:string[],born:date,:LABEL,x:IGNORE"),
        ("1.csv", b"a,,,,,,\nb,\"\",9007199254740993,x;y,19841011,A;B,z"),
        ("2.csv", b"c,\"first\n\"\"second\"\" line\"\n"),
        ("edges.csv", b":START_ID(P)|:END_ID(P)|:TYPE\na|b|K\na|b|K\n"),
    ];
    let expected = [
        r#"P:a {"id":"a"}"#,
        r#"P:b {"age":9007199254740993,"born":"1984-10-11","id":"b","name":"","t":["x","y"]} A B date"#,
        r#"P:c {"id":"c","name":"first\n\"second\" line"}"#,
        "P:a-K->P:b {} | P:a-K->P:b {} #2",
    ];
    assert_eq!(shown(&files, &Options::default()), expected.join(" | "));
}

#[test]
fn options_in_a_header_of_neo4j_count() {
    let file = "id:ID{label:Person}|n:ID{id-type:long}|at:datetime{timezone:+01:00}|p:point{crs:WGS-84}\n\
                a|1|2020-01-01T10:00|{x:1,y:2}\nb|2|2020-01-01T10:00Z|{x:1,y:2,crs:cartesian}";
    let expected = [
        r#"a:1 {"at":"2020-01-01T10:00+01:00","id":"a","n":1,"p":[4326,1.0,2.0]} Person datetime point"#,
        r#"b:2 {"at":"2020-01-01T10:00Z","id":"b","n":2,"p":[7203,1.0,2.0]} Person datetime point"#,
    ];
    assert_eq!(read("t.csv", file), expected.join(" | "));
}

#[test]
fn a_row_is_not_taken_for_the_header_that_an_earlier_file_gave() {
    for rows in [&b"1,ID\n2,x"[..], b"2,x\n1,ID"] {
        let graph = shown(&[("head.csv", b":ID,state"), ("rows.csv", rows)], &Options::default());
        assert!(graph.contains(r#"1 {"state":"ID"}"#) && graph.contains(r#"2 {"state":"x"}"#), "{graph}");
    }
    let own = shown(&[("none.csv", b"id,name"), ("rows.csv", b"id,title\n1,x")], &Options::default());
    assert_eq!(own, r#"1 {"id":1,"title":"x"}"#);
    let options = Options { missing_nodes: Some(Missing::Create), ..Options::default() };
    let edges = shown(&[("none.csv", b":ID,name"), ("rows.csv", b"Roads\nsource,target\n1,1")], &options);
    assert_eq!(edges, r#"1 {"id":1} | 1-RELATED_TO->1 {}"#);
}

#[test]
fn flags_are_heeded_or_refused() {
    let files: [(&str, &[u8]); 2] = [("n.csv", b"id\n1"), ("e.csv", b"id,source,target,kind\n7,1,1,K")];
    let typed = |name: &str| Options { type_column: Some(name.into()), ..Options::default() };
    assert_eq!(shown(&files, &typed("kind")), r#"1 {"id":1} | 1-K->1 {"id":7}"#);
    for options in [typed("typo"), Options { to: Some("typo".into()), ..Options::default() }] {
        let refusal = loaded(&files, &options).err().expect("it is refused").to_string();
        assert!(refusal.contains("no file has the column \"typo\""), "{refusal}");
    }
    let points = Options { decimal: Some(args::Decimal::Point), ..Options::default() };
    assert!(shown(&[("e.txt", b"0 1 1,234")], &points).ends_with(r#"{"weight":1234}"#));
}

#[test]
fn edge_lists_bring_their_nodes_and_graphml_its_defaults() {
    for text in [
        "# From\tTo\n0\t1\t2.5\n",
        "Our roads\n\n0  1 2.5",
        "0 1 2,5",
        "% c\n0;1;2,5;",
        "0 1 {'weight': 2.5}",
    ] {
        assert_eq!(
            read("e.txt", text),
            r#"0 {"id":0} | 1 {"id":1} | 0-RELATED_TO->1 {"weight":2.5}"#,
            "{text}"
        );
    }
    let graphml = r#"<?xml version="1.0"?><graphml><key id="d" for="edge" attr.name="w" attr.type="double"><default>1</default></key>
        <graph><node id="a" labels=":A"><data key="name">R&amp;D&#33;</data></node><edge source="a" target="a" label="K"/></graph></graphml>"#;
    assert_eq!(read("g", graphml), r#"a {"id":"a","name":"R&D!"} A | a-K->a {"w":1.0}"#);
}

#[test]
fn a_string_column_keeps_its_blanks_unless_they_are_layout() {
    for (file, expected) in [
        ("s:string,:ID,t,n:int\n a , 1 , b , 2 \r\n", r#"1 {"n":2,"s":" a ","t":"b"}"#),
        (":ID,s:string\r\n1,  a  \r\n  2,  \r\n", r#"1 {"s":"  a  "} | 2 {}"#),
        (":ID, s:string\n1, a \n", r#"1 {"s":"a"}"#),
    ] {
        assert_eq!(read("g.csv", file), expected, "{file}");
    }
}

#[test]
fn graphml_keeps_blank_strings() {
    let keys = r#"<key id="s" attr.name="s" attr.type="string"/><key id="u" attr.name="u"/><key id="y"/>
        <key id="n" attr.name="s" attr.type="int"/><key id="label" attr.type="string"/>
        <key id="d" for="edge" attr.name="d"><default/></key>"#;
    for (data, properties) in [
        ("", ""),
        (r#"<data key="s"/><data key="u"> </data>"#, r#","s":"","u":" ""#),
        (r#"<data key="n"> </data><data key="y"/><data key="u"> <shape/> </data>"#, ""),
        (r#"<data key="s"/><data key="n">1</data>"#, r#","s":1"#),
    ] {
        let edge = r#"<edge source="a" target="a"><data key="label"/></edge>"#;
        let file = format!(r#"<graphml>{keys}<graph><node id="a">{data}</node>{edge}</graph></graphml>"#);
        assert_eq!(
            read("g", file),
            format!(r#"a {{"id":"a"{properties}}} | a-RELATED_TO->a {{"d":""}}"#),
            "{data}"
        );
    }
}

#[test]
fn what_was_noted_long_ago_still_counts() {
    let lines: Vec<_> = (0..200).map(|line| format!("{} 0", line % 100)).collect();
    let graph = read("e.txt", lines.join("\n"));
    assert_eq!((graph.matches("id").count(), graph.matches("#2").count()), (100, 100));
}

#[test]
fn a_node_called_by_its_own_cid_is_that_very_node_and_edges_may_name_cids_to_come() {
    let properties = || Properties::from([("n".to_owned(), Value::Int(1))]);
    let keyless = Cid::of(&NodeBlock { key: None, properties: properties() }.encode().unwrap());
    assert_eq!(identity_of_node(&keyless.to_string(), properties()).unwrap(), keyless);
    assert_ne!(identity_of_node(&keyless.to_string(), Properties::new()).unwrap(), keyless);
    let own = identity_of_node("a", Properties::new()).unwrap();
    let text = format!("{{\"edge\":\"l\",\"from\":\"a\",\"to\":\"{own}\"}}\n{{\"node\":\"a\"}}");
    assert_eq!(read("g", text), format!("a {{}} | a-l->{own} {{}}"));
}

#[test]
fn errors_name_their_location() {
    let refusal =
        |bytes: &[u8]| loaded(&[("f", bytes)], &Options::default()).err().expect("it is refused").to_string();
    for (line, part) in [
        ("{", "not JSON"),
        ("[]", "not a JSON object"),
        ("{}", "neither"),
        (r#"{"node":"c","edge":"e"}"#, "both"),
        (r#"{"node":7}"#, "no text"),
        (r#"{"node":""}"#, "empty"),
        (r#"{"node":"c","extra":1}"#, "extra"),
        (r#"{"node":"c","properties":[]}"#, "JSON object"),
        (r#"{"node":"c","properties":{"n":9223372036854775808}}"#, "64-bit"),
        (r#"{"node":"a","properties":{"n":2}}"#, "other properties"),
        (r#"{"edge":"l","from":"a"}"#, "\"to\" is missing"),
        (r#"{"edge":"l","from":"a","to":"nobody"}"#, "neither the key"),
        (r#"{"edge":"","from":"a","to":"b"}"#, "empty"),
    ] {
        let error = refusal(format!("{{\"node\":\"a\"}}\n{{\"node\":\"a\"}}\n{line}").as_bytes());
        assert!(error.contains("f: line 3: ") && error.contains(part), "{line}: {error}");
    }
    for (bytes, part) in [
        (&b"id,n\n1,\xcd\xee\xeb\xee"[..], "line 2: the text is not UTF-8"),
        (b"id,n\r\n1,x\r\n2,\"y\r\n3,z", "line 3: a quotation mark"),
        (b"id,n\n1,x,y", "line 2: 3 cells"),
        (b"id;n\n1;1.234", "--decimal"),
        (b"id,groups,weight\na,\"1,02\",1.250", "--decimal"),
        (b"# c\n1,2,3\n1,,5", "line 3: an end"),
        (br#"{"node":"a","properties":{"x":5},"types":{"x":"int"}}"#, "is no int"),
        (br#"{"node":"a","properties":{"x":"19841011"},"types":{"x":"date"}}"#, "is no date"),
        (b":ID,n:int\n1,x", "line 2: \"n\": \"x\" is no integer"),
        (b":ID,n:itn\n1,x", "\"n:itn\" is unknown"),
        (b":ID,n:int{unit:m}\n1,2", "the option unit"),
        (b"name,age\nAnn,3", "--key"),
        (b"\x1f\x8b\x08", "gzip data is damaged"),
        (b"digraph g { a -> b }", "Graphviz"),
        (b"<gexf/>", "<gexf>"),
        (b"<graphml>\n<graph>", "line 2: not XML"),
        (b"[{\"id\":1},{\"x\":1}]", "object 2: neither"),
    ] {
        assert!(refusal(bytes).contains(part), "{part}: {}", refusal(bytes));
    }
}
