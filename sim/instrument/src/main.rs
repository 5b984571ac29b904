//! Instruments source files in place: `kotoba-instrument FILE...`. Prints a line for each site, with tabs between its number, file,
//! line, function, kind, mutations and text. `sim/instrument/measure.py` calls it on a copy of the source.

mod rewrite;

use std::{
    env, fs,
    io::{self, Write as _},
    process::ExitCode,
};

use self::rewrite::Site;

fn main() -> ExitCode {
    let mut first = 0;
    for path in env::args().skip(1) {
        match instrument(&path, first) {
            Ok(sites) => first += sites,
            Err(error) => {
                _ = writeln!(io::stderr(), "error: cannot instrument {path}: {error}");
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

/// Returns how many sites the file has.
fn instrument(path: &str, first: usize) -> io::Result<usize> {
    let (text, sites) = rewrite::rewrite(&fs::read_to_string(path)?, first).map_err(io::Error::other)?;
    fs::write(path, text)?;
    for (number, Site { line, function, kind, mutations, text }) in (first..).zip(&sites) {
        writeln!(io::stdout(), "{number}\t{path}\t{line}\t{function}\t{kind}\t{mutations}\t{text}")?;
    }
    Ok(sites.len())
}
