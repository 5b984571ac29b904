//! The smallest xlsx archive around a worksheet.

use std::io::{Cursor, Write as _};

use zip::{CompressionMethod, ZipWriter, write::SimpleFileOptions};

const RELATIONSHIPS: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
/// The styles 1 to 4 are a date, a date-time, a time and a duration.
const STYLES: &[u8] = br#"<styleSheet><cellXfs>
    <xf numFmtId="0"/><xf numFmtId="14"/><xf numFmtId="22"/><xf numFmtId="21"/><xf numFmtId="46"/>
</cellXfs></styleSheet>"#;

pub(super) fn pack(sheet: &[u8]) -> Vec<u8> {
    let relationship = |kind: &str, target: &str| {
        format!(
            r#"<Relationships><Relationship Id="r" Type="{RELATIONSHIPS}/{kind}" Target="{target}"/></Relationships>"#
        )
    };
    let (root, sheets) =
        (relationship("officeDocument", "xl/workbook.xml"), relationship("worksheet", "worksheets/s.xml"));
    let parts: [(&str, &[u8]); 6] = [
        ("_rels/.rels", root.as_bytes()),
        ("xl/workbook.xml", br#"<workbook><sheets><sheet name="s" r:id="r"/></sheets></workbook>"#),
        ("xl/_rels/workbook.xml.rels", sheets.as_bytes()),
        ("xl/styles.xml", STYLES),
        ("xl/sharedStrings.xml", b"<sst><si><t>id</t></si><si><t> text </t></si></sst>"),
        ("xl/worksheets/s.xml", sheet),
    ];
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, xml) in parts {
        let stored = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
        archive.start_file(name, stored).expect("the names differ");
        archive.write_all(xml).expect("memory is writable");
    }
    archive.finish().expect("memory is writable").into_inner()
}
