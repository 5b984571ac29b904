//! A declaration as one line that does not depend on its file, its imports or its parameter names.

use std::collections::BTreeMap;

use syn::{
    Item, parse_quote,
    visit_mut::{self, VisitMut},
};

use super::modules::{Crate, Id, Target};

/// Names of the standard library that are written without their path.
const UNQUALIFIED: [&str; 7] = ["Box", "Debug", "Future", "Hash", "Option", "String", "Vec"];

pub(crate) struct Printer<'a> {
    pub(crate) krate: &'a Crate,
    /// The canonical path of each exported definition.
    pub(crate) paths: &'a BTreeMap<Id, String>,
    pub(crate) module: Id,
    /// The definitions that the printed declarations refer to.
    pub(crate) mentioned: Vec<Id>,
}

impl Printer<'_> {
    pub(crate) fn print(&mut self, mut item: Item) -> String {
        self.visit_item_mut(&mut item);
        let text = prettyplease::unparse(&syn::File { shebang: None, attrs: Vec::new(), items: vec![item] });
        let mut line = text.split_whitespace().collect::<Vec<_>>().join(" ");
        for (wrapped, joined) in
            [("( ", "("), (", )", ")"), ("< ", "<"), (", >", ">"), ("(_: ", "("), (" _: ", " ")]
        {
            line = line.replace(wrapped, joined);
        }
        line.trim_end_matches([' ', ';', ',', '{', '}']).trim_end_matches(" = ..").to_owned()
    }
}

impl VisitMut for Printer<'_> {
    fn visit_attributes_mut(&mut self, attributes: &mut Vec<syn::Attribute>) {
        attributes.clear();
    }

    fn visit_visibility_mut(&mut self, visibility: &mut syn::Visibility) {
        *visibility = syn::Visibility::Inherited;
    }

    fn visit_pat_mut(&mut self, pattern: &mut syn::Pat) {
        *pattern = parse_quote!(_);
    }

    fn visit_receiver_mut(&mut self, receiver: &mut syn::Receiver) {
        if receiver.reference.is_none() {
            receiver.mutability = None;
        }
    }

    fn visit_type_path_mut(&mut self, ty: &mut syn::TypePath) {
        match &mut ty.qself {
            Some(qself) => self.visit_qself_mut(qself),
            None => self.visit_path_mut(&mut ty.path),
        }
    }

    fn visit_path_mut(&mut self, path: &mut syn::Path) {
        visit_mut::visit_path_mut(self, path);
        let written: Vec<_> = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        let canonical = match self.krate.resolve(self.module, &written).remove(0) {
            Target::Local(id) => {
                self.mentioned.push(id);
                let exported = self.paths.get(&id).and_then(|path| path.split_once("::"));
                exported.map_or(self.krate.definitions[id].name.as_str(), |(_, path)| path).to_owned()
            }
            Target::Path(segments) => external(&segments),
        };
        let arguments = path.segments.pop().expect("a segment").into_value().arguments;
        *path = syn::parse_str(&canonical).expect("a path");
        path.segments.last_mut().expect("a segment").arguments = arguments;
    }
}

fn external(segments: &[String]) -> String {
    match segments {
        [first, .., last] if ["alloc", "core", "std"].contains(&first.as_str()) => {
            if UNQUALIFIED.contains(&last.as_str()) {
                last.clone()
            } else {
                format!("std::{}", segments[1..].join("::"))
            }
        }
        _ => segments.join("::"),
    }
}
