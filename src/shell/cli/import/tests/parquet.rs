//! Parquet files that pyarrow, fastparquet and `DuckDB` have written.

use super::inference::{check, refused};

#[test]
fn types_that_parquet_lacks_are_read_or_named() {
    for file in [
        &include_bytes!("parquet/timedelta-pyarrow.parquet")[..],
        include_bytes!("parquet/timedelta-fastparquet.parquet"),
    ] {
        check("t", file, r#"1 {"id":1,"took":"PT49H"} duration"#, &[]);
    }
    check(
        "t",
        include_bytes!("parquet/infinity.parquet"),
        r#"1 {"a":"infinity","b":"-infinity","id":1}"#,
        &[],
    );
    refused("t", include_bytes!("parquet/interval.parquet"), "column \"took\" holds intervals");
}

#[test]
fn a_colon_in_a_name_declares_nothing() {
    check("t", include_bytes!("parquet/colons.parquet"), r#"a {"dc:title":"x","start:date":"y"} L"#, &[]);
}

#[test]
fn damage_is_refused() {
    let mut file = include_bytes!("parquet/checksums.parquet").to_vec();
    check("t", &file, r#"1 {"id":1,"name":"Alice"}"#, &[]);
    refused("t", &file[..file.len() - 9], "cut off");
    let name = file.windows(5).position(|bytes| bytes == b"Alice").unwrap();
    file[name] ^= 1;
    refused("t", &file, "checksum");
    refused("t", include_bytes!("parquet/library-panics.parquet"), "it is damaged");
}

#[test]
fn a_page_that_declares_more_than_the_footer_counts_against_the_limit() {
    let file = include_bytes!("parquet/checksums.parquet");
    // The first page's type, and then its unpacked size: a gigabyte.
    assert_eq!(file[4..7], [0x15, 6, 0x15]);
    refused("t", [&file[..7], b"\xfe\xff\xff\xff\x07", &file[8..]].concat(), "--max-unpacked");
    refused("t --max-unpacked 20", file, "--max-unpacked");
}

#[test]
fn nested_values_may_be_null_temporal_or_nan() {
    let node = r#"1 {"a":["2020-01-02",null],"b":{"days":["2020-01-02"],"score":"NaN"},"id":1} date"#;
    check("t", include_bytes!("parquet/nested.parquet"), node, &[]);
}
