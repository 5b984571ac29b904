//! A crate's module tree, read from its source, and name resolution in it.
//!
//! The internal crates under its `src/` are a part of the tree. Their features mean the same as the outer crate's of that name.

use std::{collections::BTreeMap, path::Path};

use proc_macro2::TokenStream;
use syn::{Attribute, Ident, Item, ItemImpl, ItemMacro, LitStr, Meta, UseTree, Visibility};

use super::{
    features::{Builds, Features},
    macros,
};

/// An index into [`Crate::definitions`].
pub(crate) type Id = usize;
pub(crate) const ROOT: Id = 0;

/// Returns the text of a file, if it exists.
pub(crate) type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

pub(crate) struct Crate {
    pub(crate) features: Features,
    pub(crate) definitions: Vec<Definition>,
    /// Each `impl` block with its module.
    pub(crate) impls: Vec<(Id, ItemImpl)>,
    macros: BTreeMap<Ident, TokenStream>,
    /// The root module of each crate, which is its own parent.
    roots: BTreeMap<String, Id>,
}

pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) parent: Id,
    pub(crate) item: Item,
    pub(crate) builds: Builds,
    pub(crate) access: Access,
    /// The names in scope, if this is a module.
    pub(crate) bindings: Vec<Binding>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    Private,
    Hidden,
    Public,
}

/// A name that a module defines or imports; `*` for a glob import.
pub(crate) struct Binding {
    pub(crate) name: String,
    pub(crate) access: Access,
    pub(crate) builds: Builds,
    target: Target,
}

#[derive(Clone)]
pub(crate) enum Target {
    Local(Id),
    /// After resolution: a path into another crate, a primitive type or a generic parameter.
    Path(Vec<String>),
}

impl Access {
    pub(crate) fn of(visibility: &Visibility, attributes: &[Attribute]) -> Self {
        match visibility {
            Visibility::Public(_) if is_hidden(attributes) => Self::Hidden,
            Visibility::Public(_) => Self::Public,
            _ => Self::Private,
        }
    }
}

pub(crate) fn has(attributes: &[Attribute], name: &str) -> bool {
    attributes.iter().any(|attribute| attribute.path().is_ident(name))
}

pub(crate) fn is_hidden(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        matches!(&attribute.meta, Meta::List(list) if list.path.is_ident("doc") && list.tokens.to_string() == "hidden")
    })
}

impl Crate {
    pub(crate) fn load(name: &str, directory: &Path, read: Read<'_>) -> Self {
        let manifest = read(&directory.join("Cargo.toml")).expect("a manifest");
        let mut krate = Self {
            features: Features::parse(&manifest),
            definitions: Vec::new(),
            impls: Vec::new(),
            macros: BTreeMap::new(),
            roots: BTreeMap::new(),
        };
        krate.add_root(name, directory, read);
        for (dependency, source) in manifest.lines().filter_map(|line| line.split_once(" = {")) {
            if let Some(path) = source.split('"').find(|text| text.starts_with("src/")) {
                krate.add_root(dependency, &directory.join(path), read);
            }
        }
        krate
    }

    fn add_root(&mut self, dependency: &str, directory: &Path, read: Read<'_>) {
        let (id, name) = (self.definitions.len(), dependency.replace('-', "_"));
        self.roots.insert(name.clone(), id);
        self.definitions.push(Definition {
            name,
            parent: id,
            item: syn::parse_quote!(
                mod root;
            ),
            builds: self.features.builds_with(dependency),
            access: Access::Public,
            bindings: Vec::new(),
        });
        self.add_file(id, &directory.join("src/lib.rs"), &directory.join("src"), read);
    }

    fn root_of(&self, id: Id) -> Id {
        let parent = self.definitions[id].parent;
        if parent == id { id } else { self.root_of(parent) }
    }

    pub(crate) fn is_module(&self, id: Id) -> bool {
        matches!(self.definitions[id].item, Item::Mod(_))
    }

    /// The targets of a binding of `module`: an import may name one in each namespace.
    pub(crate) fn follow(&self, module: Id, binding: &Binding) -> Vec<Target> {
        match &binding.target {
            Target::Local(id) => vec![Target::Local(*id)],
            Target::Path(path) => self.resolve_from(module, path, &[binding]),
        }
    }

    /// The targets of a path that is written in `module`.
    pub(crate) fn resolve(&self, module: Id, path: &[String]) -> Vec<Target> {
        self.resolve_from(module, path, &[])
    }

    fn resolve_from(&self, module: Id, path: &[String], stack: &[&Binding]) -> Vec<Target> {
        let found = self.lookup(module, path, stack);
        if found.is_empty() { vec![Target::Path(path.to_vec())] } else { found }
    }

    /// `stack` holds the imports that are being resolved, which breaks cycles.
    fn lookup(&self, module: Id, path: &[String], stack: &[&Binding]) -> Vec<Target> {
        let (first, rest) = path.split_first().expect("a path has a segment");
        let bound = |name: &str, then: &[String]| -> Vec<Target> {
            let bindings = self.definitions[module].bindings.iter().filter(|binding| {
                binding.name == name && !stack.iter().any(|other| std::ptr::eq(*binding, *other))
            });
            let targets = bindings.flat_map(|binding| {
                let inner = [stack, &[binding]].concat();
                match &binding.target {
                    Target::Local(id) => vec![Target::Local(*id)],
                    Target::Path(path) if then.is_empty() => self.resolve_from(module, path, &inner),
                    Target::Path(path) => self.lookup(module, &[path, then].concat(), &inner),
                }
            });
            targets.collect()
        };
        let heads = match first.as_str() {
            "crate" => vec![Target::Local(self.root_of(module))],
            name if self.roots.contains_key(name) => vec![Target::Local(self.roots[name])],
            "self" => vec![Target::Local(module)],
            "super" => vec![Target::Local(self.definitions[module].parent)],
            name => Some(bound(name, &[]))
                .filter(|found| !found.is_empty())
                .unwrap_or_else(|| bound("*", &path[..1])),
        };
        let descend = |head| match head {
            _ if rest.is_empty() => vec![head],
            Target::Local(id) => self.lookup(id, rest, stack),
            Target::Path(path) => vec![Target::Path([&path, rest].concat())],
        };
        heads.into_iter().flat_map(descend).collect()
    }

    /// `directory` holds the files of the submodules.
    fn add_file(&mut self, module: Id, file: &Path, directory: &Path, read: Read<'_>) {
        let text = read(file).unwrap_or_else(|| panic!("{} is missing", file.display()));
        let parsed = syn::parse_file(&text).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        self.add_items(module, parsed.items, Location { file, directory, read });
    }

    fn add_items(&mut self, module: Id, items: Vec<Item>, location: Location<'_>) {
        for item in items {
            match item {
                Item::Impl(block) => self.impls.push((module, block)),
                Item::Macro(call) => self.add_macro(module, call, location),
                Item::Use(import) => {
                    let builds = self.features.restrict(&self.definitions[module].builds, &import.attrs);
                    let access = Access::of(&import.vis, &import.attrs);
                    for (name, path) in imports(&import.tree, &[]).into_iter().filter(|_| !builds.is_empty())
                    {
                        let binding =
                            Binding { name, access, builds: builds.clone(), target: Target::Path(path) };
                        self.definitions[module].bindings.push(binding);
                    }
                }
                item => self.add_definition(module, item, location),
            }
        }
    }

    fn add_definition(&mut self, parent: Id, item: Item, location: Location<'_>) {
        let (name, visibility, attributes) = match &item {
            Item::Const(syn::ItemConst { ident, vis, attrs, .. })
            | Item::Enum(syn::ItemEnum { ident, vis, attrs, .. })
            | Item::Fn(syn::ItemFn { sig: syn::Signature { ident, .. }, vis, attrs, .. })
            | Item::Mod(syn::ItemMod { ident, vis, attrs, .. })
            | Item::Static(syn::ItemStatic { ident, vis, attrs, .. })
            | Item::Struct(syn::ItemStruct { ident, vis, attrs, .. })
            | Item::Trait(syn::ItemTrait { ident, vis, attrs, .. })
            | Item::Type(syn::ItemType { ident, vis, attrs, .. }) => (ident.to_string(), vis, attrs),
            Item::ExternCrate(_) => return,
            _ => panic!("{}: this kind of item is not implemented", location.file.display()),
        };
        let builds = self.features.restrict(&self.definitions[parent].builds, attributes);
        if builds.is_empty() {
            return;
        }
        assert!(!has(attributes, "path"), "mod {name}: #[path] is not implemented");
        let (id, access) = (self.definitions.len(), Access::of(visibility, attributes));
        let directory = &location.directory.join(&name);
        let binding =
            Binding { name: name.clone(), access, builds: builds.clone(), target: Target::Local(id) };
        self.definitions[parent].bindings.push(binding);
        self.definitions.push(Definition { name, parent, item, builds, access, bindings: Vec::new() });
        let Item::Mod(module) = &mut self.definitions[id].item else { return };
        if let Some((_, items)) = module.content.take() {
            return self.add_items(id, items, Location { directory, ..location });
        }
        let nested = Some(directory.join("mod.rs")).filter(|file| (location.read)(file).is_some());
        self.add_file(
            id,
            &nested.unwrap_or_else(|| directory.with_extension("rs")),
            directory,
            location.read,
        );
    }

    fn add_macro(&mut self, module: Id, call: ItemMacro, location: Location<'_>) {
        if self.features.restrict(&self.definitions[module].builds, &call.attrs).is_empty() {
            return;
        }
        let name = &call.mac.path.segments[0].ident;
        if let Some(defined) = call.ident {
            let is_exported = has(&call.attrs, "macro_export") && self.root_of(module) == ROOT;
            assert!(!is_exported, "{defined}!: exported macros are not implemented");
            self.macros.insert(defined, call.mac.tokens);
        } else if name == "include" {
            let file =
                location.file.with_file_name(call.mac.parse_body::<LitStr>().expect("a file name").value());
            self.add_file(module, &file, location.directory, location.read);
        } else if let Some(rules) = self.macros.get(name) {
            let tokens = macros::expand(rules, &call.mac.tokens)
                .unwrap_or_else(|| panic!("no rule of {name}! matches"));
            self.add_items(module, syn::parse2::<syn::File>(tokens).expect("items").items, location);
        }
    }
}

#[derive(Clone, Copy)]
struct Location<'a> {
    file: &'a Path,
    directory: &'a Path,
    read: Read<'a>,
}

/// The names that a `use` tree binds, each with its path.
fn imports(tree: &UseTree, prefix: &[String]) -> Vec<(String, Vec<String>)> {
    let join = |name: &Ident| {
        if name == "self" && !prefix.is_empty() {
            prefix.to_vec()
        } else {
            [prefix, &[name.to_string()]].concat()
        }
    };
    match tree {
        UseTree::Path(path) => imports(&path.tree, &join(&path.ident)),
        UseTree::Name(leaf) => vec![(join(&leaf.ident).pop().expect("a segment"), join(&leaf.ident))],
        UseTree::Rename(leaf) => vec![(leaf.rename.to_string(), join(&leaf.ident))],
        UseTree::Glob(_) => vec![("*".to_owned(), prefix.to_vec())],
        UseTree::Group(group) => group.items.iter().flat_map(|tree| imports(tree, prefix)).collect(),
    }
}
