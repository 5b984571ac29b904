//! Expansion of the `macro_rules!` macros that define items. Repetitions match greedily.

use std::collections::BTreeMap;

use proc_macro2::{Group, TokenStream, TokenTree};
use syn::parse::{ParseStream, Parser as _, discouraged::Speculative as _};

/// An element of a matcher or a transcriber.
enum Element {
    Token(TokenTree),
    Group(Group),
    Variable(String),
    Repetition { body: TokenStream, separator: Option<TokenTree> },
}

#[derive(Clone)]
enum Binding {
    Fragment(Vec<TokenTree>),
    Repeated(Vec<Binding>),
}

type Bindings = BTreeMap<String, Binding>;

/// Expands `input` by the first of `rules` that matches.
pub(crate) fn expand(rules: &TokenStream, input: &TokenStream) -> Option<TokenStream> {
    let group = |token| if let TokenTree::Group(group) = token { Some(group.stream()) } else { None };
    let groups: Vec<_> = rules.clone().into_iter().filter_map(group).collect();
    groups.chunks(2).find_map(|rule| Some(transcribe(&rule[1], &match_all(&rule[0], input.clone()).ok()?)))
}

fn elements(stream: &TokenStream) -> Vec<Element> {
    let mut tokens = stream.clone().into_iter().peekable();
    let mut elements = Vec::new();
    while let Some(token) = tokens.next() {
        elements.push(match token {
            TokenTree::Punct(punct) if punct.as_char() == '$' => {
                match tokens.next().expect("a token after $") {
                    TokenTree::Group(group) => {
                        let separator = tokens.next_if(|token| !"*+?".contains(&token.to_string()));
                        tokens.next();
                        Element::Repetition { body: group.stream(), separator }
                    }
                    TokenTree::Ident(name) if name == "crate" => Element::Token(name.into()),
                    name => Element::Variable(name.to_string()),
                }
            }
            TokenTree::Group(group) => Element::Group(group),
            token => Element::Token(token),
        });
    }
    elements
}

fn variables(stream: &TokenStream) -> Vec<String> {
    let of = |element| match element {
        Element::Token(_) => Vec::new(),
        Element::Group(group) => variables(&group.stream()),
        Element::Variable(name) => vec![name],
        Element::Repetition { body, .. } => variables(&body),
    };
    elements(stream).into_iter().flat_map(of).collect()
}

fn match_all(matcher: &TokenStream, input: TokenStream) -> syn::Result<Bindings> {
    (|input: ParseStream<'_>| match_prefix(matcher, input)).parse2(input)
}

fn match_prefix(matcher: &TokenStream, input: ParseStream<'_>) -> syn::Result<Bindings> {
    let mut bindings = Bindings::new();
    let mut elements = elements(matcher).into_iter();
    while let Some(element) = elements.next() {
        match element {
            Element::Token(token) => match_token(&token, input)?,
            Element::Group(group) => {
                bindings.extend(match_all(&group.stream(), input.parse::<Group>()?.stream())?);
            }
            Element::Variable(name) => {
                let Some(Element::Token(specifier)) = elements.nth(1) else {
                    panic!("${name} has no specifier")
                };
                bindings.insert(name, Binding::Fragment(match_fragment(&specifier.to_string(), input)?));
            }
            Element::Repetition { body, separator } => {
                let (mut rounds, ahead) = (Vec::new(), input.fork());
                while !ahead.is_empty()
                    && let Ok(round) = match_prefix(&body, &ahead)
                {
                    rounds.push(round);
                    input.advance_to(&ahead);
                    if separator.as_ref().is_some_and(|separator| match_token(separator, &ahead).is_err()) {
                        break;
                    }
                }
                for name in variables(&body) {
                    let values = rounds.iter().map(|round| round[&name].clone()).collect();
                    bindings.insert(name, Binding::Repeated(values));
                }
            }
        }
    }
    Ok(bindings)
}

fn match_token(expected: &TokenTree, input: ParseStream<'_>) -> syn::Result<()> {
    let found: TokenTree = input.parse()?;
    if found.to_string() == expected.to_string() { Ok(()) } else { Err(input.error("unexpected token")) }
}

fn match_fragment(specifier: &str, input: ParseStream<'_>) -> syn::Result<Vec<TokenTree>> {
    let start = input.fork();
    match specifier {
        "expr" => drop(input.parse::<syn::Expr>()?),
        "ident" => drop(input.parse::<syn::Ident>()?),
        "literal" => drop(input.parse::<syn::Lit>()?),
        "meta" => drop(input.parse::<syn::Meta>()?),
        "path" | "ty" => drop(input.parse::<syn::Type>()?),
        "tt" => drop(input.parse::<TokenTree>()?),
        "vis" => drop(input.parse::<syn::Visibility>()?),
        other => panic!("the fragment specifier {other} is not implemented"),
    }
    std::iter::from_fn(|| (start.cursor() != input.cursor()).then(|| start.parse())).collect()
}

fn transcribe(transcriber: &TokenStream, bindings: &Bindings) -> TokenStream {
    let mut output = Vec::new();
    for element in elements(transcriber) {
        match element {
            Element::Token(token) => output.push(token),
            Element::Group(group) => {
                output.push(Group::new(group.delimiter(), transcribe(&group.stream(), bindings)).into());
            }
            Element::Variable(name) => match &bindings[&name] {
                Binding::Fragment(tokens) => output.extend_from_slice(tokens),
                Binding::Repeated(_) => panic!("${name} is still repeating"),
            },
            Element::Repetition { body, separator } => {
                let names = variables(&body);
                for round in 0.. {
                    let value = |name: &String| match &bindings[name] {
                        Binding::Repeated(values) => Some((name.clone(), values.get(round)?.clone())),
                        fragment => Some((name.clone(), fragment.clone())),
                    };
                    let Some(inner) = names.iter().map(value).collect() else { break };
                    output.extend(separator.clone().filter(|_| round > 0));
                    output.extend(transcribe(&body, &inner));
                }
            }
        }
    }
    output.into_iter().collect()
}
