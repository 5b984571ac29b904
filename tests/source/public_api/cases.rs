//! Tests of the check itself: edits of a small crate that it must refuse or allow.

use std::path::Path;

use super::{compatibility, listing, modules::Crate};

const MANIFEST: &str = "[features]\nstd = []\nnode = [\n  \"std\",\n]\n";
const SOURCE: &str = r#"
    pub mod log {
        mod private {
            #[derive(Clone, Debug)]
            pub struct Entry { pub term: u64 }
            pub struct Unnameable;
            impl Unnameable { pub fn len(&self) -> usize {} }
        }
        pub use self::private::Entry;
        pub struct Log { pub first: u64, cache: u8 }
        impl Log {
            pub const fn append(&mut self, entry: private::Entry) -> private::Unnameable {}
        }
        impl Iterator for Log { type Item = u16; }
    }
    pub mod other { pub struct Entry; }
    mod globbed { pub const LIMIT: u32 = 1; }
    pub use globbed::*;
    pub use log::Log;
    pub enum Role { Leader { since: u64 }, Follower }
    #[non_exhaustive]
    pub enum Error { Full }
    pub trait Disk { fn write(&self); fn flush(&self) {} }
    #[cfg(feature = "std")]
    pub fn open() {}
    #[doc(hidden)]
    pub mod hidden { pub fn exempt() {} }
    macro_rules! codes { ($($name:ident),*) => { pub enum Code { $($name),* } }; }
    codes!(One, Two);
"#;

fn load(source: &str) -> Crate {
    let read = |path: &Path| Some(if path.ends_with("Cargo.toml") { MANIFEST } else { source }.to_owned());
    Crate::load("demo", Path::new(""), &read)
}

fn breaks_after(old: &str, new: &str) -> String {
    assert!(SOURCE.contains(old), "{old}");
    compatibility::breaks(&listing::text(&load(SOURCE)), &[load(&SOURCE.replace(old, new))]).join("\n")
}

#[test]
fn breaking_changes_are_reported() {
    for (old, new, reported) in [
        ("pub fn open", "pub(crate) fn open", "demo::open"),
        ("pub mod other", "#[doc(hidden)] pub mod other", "demo::other::Entry"),
        ("pub use log::Log;", "", "demo::Log | exported"),
        ("pub use globbed::*;", "", "demo::LIMIT"),
        ("entry: private::Entry", "entry: crate::other::Entry", "fn append"),
        ("pub const fn", "pub fn", "is const"),
        ("-> usize", "-> u8", "Unnameable | fn len"),
        ("Clone, ", "", "impl Clone"),
        ("Item = u16", "Item = u8", "type Item"),
        ("first: u64", "first: u32", "field first"),
        ("term: u64", "term: u64, pub index: u64", "exhaustive {term}"),
        ("term: u64", "term: u64, index: u64", "exhaustive {term}"),
        ("since: u64", "since: u64, until: u64", "exhaustive {since}"),
        ("Follower", "Follower, Learner", "Role | exhaustive"),
        ("pub enum Role", "#[non_exhaustive] pub enum Role", "Role | exhaustive"),
        ("One, Two", "One, Two, Three", "Code | exhaustive"),
        ("Full", "", "variant Full"),
        ("fn write(&self);", "fn write(&self); fn trim(&self);", "requires trim"),
        ("fn flush(&self) {}", "fn flush(&self);", "requires flush"),
        ("trait Disk", "trait Disk: Send", "trait Disk"),
        ("\"std\"", "\"node\"", "missing with std"),
    ] {
        let breaks = breaks_after(old, new);
        assert!(breaks.contains(reported), "{old} -> {new}: {breaks}");
    }
}

#[test]
fn compatible_changes_are_allowed() {
    for (old, new) in [
        ("private", "moved"),
        ("entry: private::Entry", "mut renamed: Entry"),
        ("pub use log::Log;", "pub use log::{Entry, Log};"),
        ("pub mod other", "pub mod new { pub trait New { fn required(); } } pub mod other"),
        ("cache: u8", "cache: u16, pub last: u64"),
        ("Full", "Full, Busy"),
        ("fn write(&self);", "fn write(&self) {} fn trim(&self) {}"),
        ("#[derive(Clone, Debug)]", "impl core::fmt::Debug for Entry {} #[derive(Clone, Copy)]"),
        ("pub fn open", "pub const fn open"),
        ("#[cfg(feature = \"std\")]", ""),
        ("pub fn exempt() {}", ""),
    ] {
        assert_eq!(breaks_after(old, new), "", "{old} -> {new}");
    }
}

#[test]
fn internal_crates_are_checked_through_their_re_exports() {
    let manifest = format!("demo-inner = {{ path = \"src/inner\" }}\n{MANIFEST}");
    let breaks = |manifest: &str, inner: &str| {
        let read = |path: &Path| {
            let text = match path.to_str()? {
                "Cargo.toml" => manifest,
                "src/lib.rs" => "pub use demo_inner::*;",
                _ => inner,
            };
            Some(text.to_owned())
        };
        compatibility::breaks(&listing::text(&load(SOURCE)), &[Crate::load("demo", Path::new(""), &read)])
            .join("\n")
    };
    assert_eq!(breaks(&manifest, &SOURCE.replace("use log::", "use crate::log::")), "");
    assert!(breaks(&manifest, &SOURCE.replace("first: u64", "first: u32")).contains("field first"));
    let optional = manifest.replace("std = []", "std = [\"dep:demo-inner\"]");
    assert!(breaks(&optional, SOURCE).contains("missing with no-default-features"));
}
