//! The public API as facts, one a line: `PATH | FACT`, then `| FEATURES` if the fact needs one of them.
//!
//! Compatible changes only add facts. An exhaustive type names all its members in one fact, so a new member removes that fact.

use std::collections::{BTreeMap, BTreeSet};

use syn::{
    Attribute, Fields, Generics, Ident, ImplItem, Item, ItemEnum, ItemImpl, ItemStruct, ItemTrait, Signature,
    Token, TraitItem, parse_quote, punctuated::Punctuated,
};

use super::{
    features::{self, Builds},
    modules::{Access, Crate, Id, ROOT, Target, has, is_hidden},
    signature::Printer,
};

/// Begins the fact that implementors of a trait must define an item.
pub(crate) const REQUIRES: &str = "requires ";

/// For each path and fact, the builds in which it holds.
pub(crate) type Facts = BTreeMap<(String, String), Builds>;

pub(crate) fn text(krate: &Crate) -> String {
    let line = |((path, fact), builds): (&(String, String), _)| match &krate.features.minimal(builds)[..] {
        [features::NONE] => format!("{path} | {fact}\n"),
        minimal => format!("{path} | {fact} | {}\n", minimal.join(" ")),
    };
    facts(krate, &BTreeSet::new()).iter().map(line).collect()
}

/// A definition with several paths is listed under the shortest one. `preferred` paths come first, so that a new
/// re-export renames nothing in a comparison with a baseline.
pub(crate) fn facts(krate: &Crate, preferred: &BTreeSet<&str>) -> Facts {
    let (name, all) = (&krate.definitions[ROOT].name, krate.features.builds());
    let root = Export {
        path: name.clone(),
        target: Target::Local(ROOT),
        access: Access::Public,
        builds: all.clone(),
    };
    let (mut public, hidden): (Vec<_>, Vec<_>) =
        exports(krate, ROOT, &root).into_iter().partition(|export| export.access == Access::Public);
    public.sort_by_cached_key(|Export { path, .. }| {
        (!preferred.contains(path.as_str()), path.len(), path.clone())
    });
    let mut paths = BTreeMap::new();
    for (id, export) in public.iter().filter_map(|export| Some((export.id()?, export))) {
        paths.entry(id).or_insert_with(|| export.path.clone());
    }

    let printer = Printer { krate, paths: &paths, module: ROOT, mentioned: Vec::new() };
    let mut lister = Lister { krate, printer, path: name.clone(), facts: Facts::new() };
    for (feature, other) in krate.features.implications() {
        lister.add(format!("feature {feature} enables {other}"), &all);
    }
    for Export { path, target, builds, .. } in &public {
        lister.path.clone_from(path);
        let fact = match target {
            Target::Local(id) if paths[id] == *path => "exported".to_owned(),
            Target::Local(id) => format!("same as {}", paths[id]),
            Target::Path(external) => format!("same as {}", external.join("::")),
        };
        lister.add(fact, builds);
    }

    let hidden: BTreeSet<_> = hidden.iter().filter_map(Export::id).collect();
    let is_api = |id: &Id| {
        paths.contains_key(id) || (krate.definitions[*id].access == Access::Public && !hidden.contains(id))
    };
    let mut impls = BTreeMap::<Id, Vec<_>>::new();
    for (module, block) in krate.impls.iter().filter(|(_, block)| !is_hidden(&block.attrs)) {
        let parties = lister.parties(*module, block);
        if let Some(owner) = parties.first().filter(|_| parties.iter().all(is_api)) {
            impls.entry(*owner).or_default().push((*module, block));
        }
    }
    // A type without a public path is still API if a public signature mentions it.
    lister.printer.mentioned.extend(paths.keys());
    let mut listed = BTreeSet::new();
    while let Some(id) = lister.printer.mentioned.pop() {
        if is_api(&id) && listed.insert(id) {
            lister.path = paths
                .get(&id)
                .cloned()
                .unwrap_or_else(|| format!("{name}::_::{}", krate.definitions[id].name));
            lister.definition(id);
            for (module, block) in impls.remove(&id).unwrap_or_default() {
                lister.impl_block(module, block);
            }
        }
    }
    lister.facts
}

struct Export {
    path: String,
    target: Target,
    access: Access,
    builds: Builds,
}

impl Export {
    fn id(&self) -> Option<Id> {
        if let Target::Local(id) = self.target { Some(id) } else { None }
    }
}

/// Every path below `module`, which is itself exported as `parent`.
fn exports(krate: &Crate, module: Id, parent: &Export) -> Vec<Export> {
    let mut found = Vec::new();
    for binding in
        krate.definitions[module].bindings.iter().filter(|binding| binding.access != Access::Private)
    {
        let is_glob = binding.name == "*";
        for target in krate.follow(module, binding) {
            let path =
                if is_glob { parent.path.clone() } else { format!("{}::{}", parent.path, binding.name) };
            let (access, builds) = (parent.access.min(binding.access), &parent.builds & &binding.builds);
            let mut export = Export { path, target, access, builds };
            if let Some(id) = export.id().filter(|_| !is_glob) {
                export.access = access.min(krate.definitions[id].access);
            }
            if export.access == Access::Private {
                continue;
            }
            match export.id().filter(|id| krate.is_module(*id)) {
                Some(id) => found.extend(exports(krate, id, &export)),
                None => assert!(!is_glob, "{}: only globs of local modules are implemented", export.path),
            }
            found.extend((!is_glob).then_some(export));
        }
    }
    found
}

struct Lister<'a> {
    krate: &'a Crate,
    printer: Printer<'a>,
    /// The path that new facts are about.
    path: String,
    facts: Facts,
}

impl Lister<'_> {
    fn add(&mut self, fact: String, builds: &Builds) {
        if !builds.is_empty() {
            self.facts.entry((self.path.clone(), fact)).or_default().extend(builds.iter().cloned());
        }
    }

    fn declare(&mut self, prefix: &str, item: Item, builds: &Builds) {
        if !builds.is_empty() {
            let declaration = self.printer.print(item);
            self.add(format!("{prefix}{declaration}"), builds);
        }
    }

    /// The local types and traits in the header of an `impl` block, the self type first.
    fn parties(&mut self, module: Id, block: &ItemImpl) -> Vec<Id> {
        self.printer.module = module;
        let types = block.trait_.iter().map(|(_, path, _)| parse_quote!(#path));
        for ty in types.chain([(*block.self_ty).clone()]) {
            self.printer.print(parse_quote!(type T = #ty;));
        }
        self.printer.mentioned.drain(..).rev().collect()
    }

    fn definition(&mut self, id: Id) {
        let definition = &self.krate.definitions[id];
        let builds = &definition.builds;
        self.printer.module = definition.parent;
        match &definition.item {
            Item::Const(syn::ItemConst { ident, ty, .. }) => {
                self.declare("", parse_quote!(const #ident: #ty = ..;), builds);
            }
            Item::Static(syn::ItemStatic { ident, ty, .. }) => {
                self.declare("", parse_quote!(static #ident: #ty = ..;), builds);
            }
            Item::Enum(item) => self.enumeration(item, builds),
            Item::Fn(item) => self.function("", &item.sig, builds),
            Item::Struct(item) => {
                self.declare("", ItemStruct { fields: Fields::Unit, ..item.clone() }.into(), builds);
                self.derives(&item.attrs, &item.ident, &item.generics, builds);
                self.fields("", &item.fields, &item.attrs, builds);
            }
            Item::Trait(item) => self.trait_definition(item, builds),
            Item::Type(item) => self.declare("", item.clone().into(), builds),
            _ => {}
        }
    }

    fn function(&mut self, prefix: &str, signature: &Signature, builds: &Builds) {
        let plain = Signature { constness: None, ..signature.clone() };
        self.declare(prefix, parse_quote!(#plain {}), builds);
        if signature.constness.is_some() {
            self.add(format!("{prefix}fn {} is const", signature.ident), builds);
        }
    }

    /// Lists each derived trait like a handwritten `impl`.
    fn derives(&mut self, attributes: &[Attribute], name: &Ident, generics: &Generics, builds: &Builds) {
        let (parameters, arguments, bounds) = generics.split_for_impl();
        for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("derive")) {
            for path in attribute
                .parse_args_with(Punctuated::<syn::Path, Token![,]>::parse_terminated)
                .expect("traits")
            {
                self.declare(
                    "",
                    parse_quote!(impl #parameters #path for #name #arguments #bounds {}),
                    builds,
                );
            }
        }
    }

    fn enumeration(&mut self, item: &ItemEnum, builds: &Builds) {
        self.declare("", ItemEnum { variants: Punctuated::new(), ..item.clone() }.into(), builds);
        self.derives(&item.attrs, &item.ident, &item.generics, builds);
        let mut names = Vec::new();
        for mut variant in item.variants.iter().cloned() {
            let builds = &self.krate.features.restrict(builds, &variant.attrs);
            names.extend((!builds.is_empty()).then(|| variant.ident.to_string()));
            if is_hidden(&variant.attrs) {
                continue;
            }
            self.add(format!("variant {}", variant.ident), builds);
            let prefix = format!("variant {}: ", variant.ident);
            variant.fields.iter_mut().for_each(|field| field.vis = parse_quote!(pub));
            self.fields(&prefix, &variant.fields, &variant.attrs, builds);
            if let Some((_, value)) = variant.discriminant {
                self.declare(&prefix, parse_quote!(const DISCRIMINANT: _ = #value;), builds);
            }
        }
        if !has(&item.attrs, "non_exhaustive") {
            names.sort();
            self.add(format!("exhaustive {{{}}}", names.join(", ")), builds);
        }
    }

    fn fields(&mut self, prefix: &str, fields: &Fields, attributes: &[Attribute], builds: &Builds) {
        let (mut names, mut is_exhaustive) = (Vec::new(), !has(attributes, "non_exhaustive"));
        for (position, syn::Field { attrs, vis, ident, ty, .. }) in fields.iter().enumerate() {
            let builds = &self.krate.features.restrict(builds, attrs);
            if builds.is_empty() {
                continue;
            }
            if Access::of(vis, attrs) != Access::Public {
                is_exhaustive = false;
                continue;
            }
            let name = ident.as_ref().map_or_else(|| position.to_string(), Ident::to_string);
            let ty = self.printer.print(parse_quote!(type T = #ty;)).replacen("type T = ", "", 1);
            self.add(format!("{prefix}field {name}: {ty}"), builds);
            if has(attrs, "from") {
                self.add(format!("derives From<{ty}>"), builds);
            }
            names.push(name);
        }
        names.sort();
        let shape = match fields {
            Fields::Named(_) => format!("exhaustive {{{}}}", names.join(", ")),
            Fields::Unnamed(_) => format!("exhaustive ({})", names.join(", ")),
            Fields::Unit => "unit".to_owned(),
        };
        if is_exhaustive {
            self.add(format!("{prefix}{shape}"), builds);
        }
    }

    fn trait_definition(&mut self, item: &ItemTrait, builds: &Builds) {
        self.declare("", ItemTrait { items: Vec::new(), ..item.clone() }.into(), builds);
        for member in &item.items {
            let (name, attributes, is_required) = match member {
                TraitItem::Const(member) => (&member.ident, &member.attrs, member.default.is_none()),
                TraitItem::Fn(member) => (&member.sig.ident, &member.attrs, member.default.is_none()),
                TraitItem::Type(member) => (&member.ident, &member.attrs, true),
                _ => panic!("trait {}: macros in traits are not implemented", item.ident),
            };
            let builds = &self.krate.features.restrict(builds, attributes);
            if is_required {
                self.add(format!("{REQUIRES}{name}"), builds);
            } else if is_hidden(attributes) {
                continue;
            }
            match member {
                TraitItem::Const(syn::TraitItemConst { ty, .. }) => {
                    self.declare("", parse_quote!(const #name: #ty = ..;), builds);
                }
                TraitItem::Fn(member) => self.function("", &member.sig, builds),
                _ => {
                    let declaration = self.printer.print(parse_quote!(trait T { #member }));
                    self.add(declaration.replacen("trait T { ", "", 1), builds);
                }
            }
        }
    }

    fn impl_block(&mut self, module: Id, block: &ItemImpl) {
        let features = &self.krate.features;
        let builds = &features.restrict(&self.krate.definitions[module].builds, &block.attrs);
        self.printer.module = module;
        let header = self.printer.print(ItemImpl { items: Vec::new(), ..block.clone() }.into());
        let prefix = &if block.trait_.is_some() || header.contains('<') {
            format!("{header}: ")
        } else {
            String::new()
        };
        if block.trait_.is_some() {
            self.add(header, builds);
        }
        for member in &block.items {
            match member {
                ImplItem::Fn(syn::ImplItemFn { vis, attrs, sig, .. })
                    if Access::of(vis, attrs) == Access::Public =>
                {
                    self.function(prefix, sig, &features.restrict(builds, attrs));
                }
                ImplItem::Const(syn::ImplItemConst { vis, attrs, ident, ty, .. })
                    if Access::of(vis, attrs) == Access::Public =>
                {
                    self.declare(
                        prefix,
                        parse_quote!(const #ident: #ty = ..;),
                        &features.restrict(builds, attrs),
                    );
                }
                ImplItem::Type(syn::ImplItemType { ident, generics, ty, .. }) => {
                    self.declare(prefix, parse_quote!(type #ident #generics = #ty;), builds);
                }
                _ => {}
            }
        }
    }
}
