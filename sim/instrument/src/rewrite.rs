//! Finds the sites of a file, and wraps each in a call of `kotoba_base::mutants::sites`. Lines keep their numbers.
//!
//! Macros' arguments, constant code, tests, formatting, metrics and the branches of planted bugs have no sites.

use std::ops::Range;

use syn::{
    Arm, Attribute, BinOp, Block, Expr, ExprBinary, ImplItemFn, ItemFn, ItemImpl, ItemMod, Lit, Signature,
    Stmt, TraitItemFn,
    spanned::Spanned,
    visit::{self, Visit},
};

const SITES: &str = "::kotoba_base::mutants::sites";
/// A statement with one of these only counts or reports.
const BOOKKEEPING: [&str; 5] = ["metrics", "counters", "probe::", ".inc()", ".reserve("];

#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) line: usize,
    pub(crate) function: String,
    pub(crate) kind: &'static str,
    /// The letters of `sites::activate` that apply.
    pub(crate) mutations: &'static str,
    pub(crate) text: String,
}

struct Rewriter<'a> {
    source: &'a str,
    first: usize,
    /// Empty outside of functions.
    function: String,
    sites: Vec<Site>,
    /// In the order of the source.
    edits: Vec<(Range<usize>, String)>,
}

/// The instrumented text, and its sites, which are numbered from `first`.
pub(crate) fn rewrite(source: &str, first: usize) -> syn::Result<(String, Vec<Site>)> {
    let mut rewriter =
        Rewriter { source, first, function: String::new(), sites: Vec::new(), edits: Vec::new() };
    rewriter.visit_file(&syn::parse_file(source)?);
    let (mut text, mut done) = (String::new(), 0);
    for (range, new) in rewriter.edits {
        text.extend([&source[done..range.start], &new]);
        done = range.end;
    }
    Ok((text + &source[done..], rewriter.sites))
}

impl<'a> Rewriter<'a> {
    fn text(&self, node: &dyn Spanned) -> &'a str {
        &self.source[node.span().byte_range()]
    }

    fn is_test(&self, attributes: &[Attribute]) -> bool {
        attributes
            .iter()
            .any(|attribute| attribute.path().is_ident("cfg") && self.text(attribute).contains("test"))
    }

    /// Whether a condition holds only with a planted bug.
    fn is_planted(&self, condition: &Expr) -> bool {
        match condition {
            Expr::Binary(ExprBinary { left, op: BinOp::And(_), right, .. }) => {
                self.is_planted(left) || self.is_planted(right)
            }
            Expr::Macro(call) => call.mac.path.is_ident("mutant"),
            Expr::Paren(inner) => self.is_planted(&inner.expr),
            _ => false,
        }
    }

    fn add_site(&mut self, node: &dyn Spanned, kind: &'static str, mutations: &'static str) -> usize {
        let text = self.text(node).split_whitespace().collect::<Vec<_>>().join(" ");
        let (line, function) = (node.span().start().line, self.function.clone());
        self.sites.push(Site { line, function, kind, mutations, text });
        self.first + self.sites.len() - 1
    }

    fn wrap(&mut self, node: &dyn Spanned, before: String, after: &str, inside: impl FnOnce(&mut Self)) {
        let Range { start, end } = node.span().byte_range();
        self.edits.push((start..start, before));
        inside(self);
        self.edits.push((end..end, after.to_owned()));
    }

    fn function(&mut self, attributes: &[Attribute], signature: &Signature, body: &Block) {
        if signature.constness.is_none() && !self.is_test(attributes) {
            let outer = std::mem::replace(&mut self.function, signature.ident.to_string());
            self.visit_block(body);
            self.function = outer;
        }
    }

    /// Makes a site of each operand of `&&` and `||`. To drop an operand is to give it the operator's neutral value.
    fn condition(&mut self, condition: &Expr, mutations: &'static str) {
        match condition {
            _ if self.is_planted(condition) => {}
            Expr::Binary(ExprBinary { left, op: op @ (BinOp::And(_) | BinOp::Or(_)), right, .. }) => {
                let mutations = if matches!(op, BinOp::And(_)) { "nt" } else { "nf" };
                self.condition(left, mutations);
                self.condition(right, mutations);
            }
            Expr::Paren(inner) => self.condition(&inner.expr, mutations),
            Expr::Unary(negation) if self.is_planted(&negation.expr) => {}
            Expr::Let(binding) => self.visit_expr(&binding.expr),
            _ => {
                let site = self.add_site(condition, "condition", mutations);
                self.wrap(condition, format!("{SITES}::condition({site}, "), ")", |this| match condition {
                    Expr::Binary(comparison) => this.comparison(comparison),
                    other => this.visit_expr(other),
                });
            }
        }
    }

    fn comparison(&mut self, comparison: &ExprBinary) {
        let arguments = match comparison.op {
            // A reference across an `await` could make the future `!Send`.
            _ if self.text(comparison).contains(".await") => {
                return visit::visit_expr_binary(self, comparison);
            }
            BinOp::Lt(_) => "-1, false",
            BinOp::Le(_) => "-1, true",
            BinOp::Gt(_) => "1, false",
            BinOp::Ge(_) => "1, true",
            _ => return visit::visit_expr_binary(self, comparison),
        };
        let site = self.add_site(comparison, "boundary", "m");
        self.wrap(comparison, format!("{SITES}::compare({site}, {arguments}, &("), "))", |this| {
            this.visit_expr(&comparison.left);
            this.edits.push((comparison.op.span().byte_range(), "), &(".to_owned()));
            this.visit_expr(&comparison.right);
        });
    }

    /// Whether a statement is a call, or an assignment to a field.
    fn has_effect(&self, expression: &Expr) -> bool {
        match expression {
            Expr::Call(call) => self.text(&call.func) != "drop",
            Expr::MethodCall(_) => true,
            Expr::Try(inner) => self.has_effect(&inner.expr),
            Expr::Await(inner) => self.has_effect(&inner.base),
            Expr::Assign(assignment) => matches!(*assignment.left, Expr::Field(_)),
            Expr::Binary(assignment) => matches!(*assignment.left, Expr::Field(_)),
            _ => false,
        }
    }
}

/// The last future that a chain of calls awaits.
fn awaited(expression: &Expr) -> Option<&Expr> {
    match expression {
        Expr::Await(inner) => Some(&inner.base),
        Expr::Try(inner) => awaited(&inner.expr),
        Expr::MethodCall(call) => awaited(&call.receiver),
        _ => None,
    }
}

impl Visit<'_> for Rewriter<'_> {
    fn visit_item_mod(&mut self, module: &ItemMod) {
        if !self.is_test(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_impl(&mut self, item: &ItemImpl) {
        let name = item.trait_.as_ref().map_or("", |(path, _)| self.text(path));
        if !self.is_test(&item.attrs) && !name.ends_with("Display") && !name.ends_with("Debug") {
            visit::visit_item_impl(self, item);
        }
    }

    fn visit_item_fn(&mut self, item: &ItemFn) {
        self.function(&item.attrs, &item.sig, &item.block);
    }

    fn visit_impl_item_fn(&mut self, item: &ImplItemFn) {
        self.function(&item.attrs, &item.sig, &item.block);
    }

    fn visit_trait_item_fn(&mut self, item: &TraitItemFn) {
        item.default.iter().for_each(|body| self.function(&item.attrs, &item.sig, body));
    }

    fn visit_item_const(&mut self, _: &syn::ItemConst) {}

    fn visit_type(&mut self, _: &syn::Type) {}

    fn visit_arm(&mut self, arm: &Arm) {
        match &arm.pat {
            syn::Pat::Guard(guarded) if self.is_planted(&guarded.guard) => return,
            syn::Pat::Guard(guarded) => self.condition(&guarded.guard, "ntf"),
            _ => {}
        }
        self.visit_expr(&arm.body);
    }

    fn visit_stmt(&mut self, statement: &Stmt) {
        match statement {
            Stmt::Expr(_, Some(_)) if BOOKKEEPING.iter().any(|word| self.text(statement).contains(word)) => {}
            Stmt::Expr(expression, Some(_)) if self.has_effect(expression) => {
                let site = self.add_site(statement, "statement", "m");
                let before = format!("if !{SITES}::is_mutated({site}) {{ ");
                // A future that is not awaited must still take what it moves.
                let future =
                    awaited(expression).map(|future| self.text(future)).filter(|text| !text.contains("//"));
                let after = future.map_or(" }".to_owned(), |text| {
                    format!(" }} else {{ drop({}); }}", text.replace('\n', " "))
                });
                self.wrap(statement, before, &after, |this| this.visit_expr(expression));
            }
            _ => visit::visit_stmt(self, statement),
        }
    }

    fn visit_expr(&mut self, expression: &Expr) {
        use BinOp::{Add, And, Eq, Ge, Gt, Le, Lt, Ne, Or, Sub};
        let is_one = |operand: &Expr| matches!(operand, Expr::Lit(one) if matches!(&one.lit, Lit::Int(one) if one.to_string() == "1"));
        match expression {
            _ if self.function.is_empty() => {}
            Expr::Const(_) | Expr::Repeat(_) => {}
            Expr::If(branch) => {
                if !self.is_planted(&branch.cond) {
                    self.condition(&branch.cond, "ntf");
                    self.visit_block(&branch.then_branch);
                }
                branch.else_branch.iter().for_each(|(_, other)| self.visit_expr(other));
            }
            Expr::While(repeated) => {
                self.condition(&repeated.cond, "nf");
                self.visit_block(&repeated.body);
            }
            Expr::Binary(ExprBinary {
                op: And(_) | Or(_) | Eq(_) | Ne(_) | Lt(_) | Le(_) | Gt(_) | Ge(_),
                ..
            }) => {
                self.condition(expression, "n");
            }
            Expr::Binary(ExprBinary { left, op: Add(_) | Sub(_), right, .. }) if is_one(right) => {
                self.visit_expr(left);
                let site = self.add_site(expression, "one", "m");
                self.wrap(right, format!("(if {SITES}::is_mutated({site}) {{ 0 }} else {{ "), " })", |_| {});
            }
            _ => visit::visit_expr(self, expression),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(statements: &str) -> String {
        let (text, _) = rewrite(&format!("fn f() {{ {statements} }}"), 0).unwrap();
        syn::parse_file(&text).unwrap();
        text["fn f() { ".len()..text.len() - 2].replace(&format!("{SITES}::"), "")
    }

    #[test]
    fn each_kind_of_site_is_wrapped() {
        for (source, expected) in [
            ("if a && (b || c) {}", "if condition(0, a) && (condition(1, b) || condition(2, c)) {}"),
            ("if let Some(a) = b && a {}", "if let Some(a) = b && condition(0, a) {}"),
            ("a <= b", "condition(0, compare(1, -1, true, &(a ), &( b)))"),
            ("a - 1", "a - (if is_mutated(0) { 0 } else { 1 })"),
            ("a.b(|c| c == d)?;", "if !is_mutated(0) { a.b(|c| condition(1, c == d))?; }"),
            ("a(b).await.c()?;", "if !is_mutated(0) { a(b).await.c()?; } else { drop(a(b)); }"),
            ("self.a += b;", "if !is_mutated(0) { self.a += b; }"),
            ("if a && !mutant!(M1) {}", "if condition(0, a) && !mutant!(M1) {}"),
        ] {
            assert_eq!(body(source), expected);
        }
    }

    #[test]
    fn constants_tests_and_planted_bugs_have_no_sites() {
        for source in [
            "const A: bool = 1 < 2;",
            "const fn g() -> bool { a < b }",
            "#[cfg(test)] mod tests { fn g() { a(); } }",
            "if mutant!(M1) && a { b(); }",
            "match a { _ if mutant!(M1) => b < c }",
            "self.metrics.a.set(b); drop(a); a = b;",
        ] {
            assert_eq!(body(source), source);
        }
    }

    #[test]
    fn a_site_names_its_place_and_mutations() {
        let (_, sites) = rewrite("// é\nimpl A { fn b() {\n if c\n ||  d . e() {} } }", 0).unwrap();
        let found: Vec<_> =
            sites.iter().map(|it| (it.line, &*it.function, it.mutations, &*it.text)).collect();
        assert_eq!(found, [(3, "b", "nf", "c"), (4, "b", "nf", "d . e()")]);
    }
}
