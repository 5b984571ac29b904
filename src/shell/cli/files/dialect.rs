//! Finds another quoting for a CSV file that breaks RFC 4180.

use std::io::BufRead;

use kotoba_files::quoting::Quoting;
use kotoba_rpc::error::ClusterError;

use super::rows::Rows;

/// The quoting under which every row from a line on is well-formed, and the notice that says so. Only tab-separated files are
/// commonly written without quoting, and then all their rows have the same length.
pub(crate) fn fallback<R: BufRead>(
    read: impl Fn() -> Result<R, ClusterError>,
    separator: u8,
    first_line: u64,
) -> Result<Option<(Quoting, &'static str)>, ClusterError> {
    let fits = |quoting| -> Result<bool, ClusterError> {
        let (mut rows, mut width) = (Rows::with_quoting(read()?, separator, quoting), None);
        loop {
            match rows.next_unchecked() {
                Ok(None) => return Ok(true),
                Ok(Some(row)) if row.line < first_line => {}
                Ok(Some(row))
                    if quoting == Quoting::None
                        && *width.get_or_insert(row.cells.len()) != row.cells.len() =>
                {
                    return Ok(false);
                }
                Ok(Some(row)) if row.quote_error.is_none() => {}
                Ok(Some(_)) | Err(_) => return Ok(false),
            }
        }
    };
    Ok(match () {
        () if fits(Quoting::Backslash)? => {
            Some((Quoting::Backslash, "a backslash escapes quotation marks in this file"))
        }
        () if separator == b'\t' && fits(Quoting::None)? => {
            Some((Quoting::None, "the quotation marks do not enclose cells, so all are kept as text"))
        }
        () => None,
    })
}
