//! The program's version, with the commit that it is built from. Only `main.rs` may use it, so that a new commit recompiles
//! nothing else. A build script would recompile its whole package, and all that depends on it.
#![forbid(unsafe_code)]

use std::{path::Path, process::Command};

use proc_macro::TokenStream;
// `Cargo.toml` names these only for their features.
use {libc as _, log as _, serde as _, serde_core as _, smallvec as _};

const DIRECTORY: &str = env!("CARGO_MANIFEST_DIR");
/// `git archive` replaces this file's placeholder by the commit.
const ARCHIVED: &str = include_str!("commit");

/// Expands to a string such as `0.3.0 (1a2b3c4d)`. The commit is `unknown` outside of a checkout or a source package.
#[proc_macro]
pub fn version(_: TokenStream) -> TokenStream {
    let (commit, reflog) = match ARCHIVED.starts_with('$') {
        true => checkout().unwrap_or_else(|| ("unknown".to_owned(), None)),
        false => (ARCHIVED.to_owned(), None),
    };
    // Cargo recompiles the caller when an included file changes.
    let dependency = reflog.map(|path| format!("const _: &[u8] = include_bytes!({path:?});"));
    let version = format!("{} ({commit:.8})", env!("CARGO_PKG_VERSION"));
    format!("{{ {} {version:?} }}", dependency.unwrap_or_default()).parse().expect("a block")
}

/// The commit of the checkout, and the file that changes with it.
fn checkout() -> Option<(String, Option<String>)> {
    let arguments = ["rev-parse", "--show-prefix", "HEAD", "--git-path", "logs/HEAD"];
    let output = Command::new("git").args(arguments).current_dir(DIRECTORY).output().ok()?;
    let text = String::from_utf8(output.stdout).ok().filter(|_| output.status.success())?;
    // With another prefix, this is a copy inside somebody else's repository.
    let ["src/shell/version/", commit, reflog] = Vec::from_iter(text.lines())[..] else { return None };
    let reflog = Path::new(DIRECTORY).join(reflog);
    Some((commit.to_owned(), reflog.to_str().filter(|_| reflog.exists()).map(str::to_owned)))
}
