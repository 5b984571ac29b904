//! The schema changes of an open transaction, and the plan by which they commit. This is pure: it only computes catalogues.
//!
//! Only a new constraint can fail late, when existing data violates it. So a commit first builds the new constraints, beside all
//! that the transaction drops, and then makes every other change in one compare-and-set. No failure loses a constraint.

use std::sync::Arc;

use kotoba_isolation::constraints::catalogue::{Catalogue, Rule};
use kotoba_query::{EntityKind, Failure, Index, SchemaChange, SearchIndex};

/// An index or a constraint, without its state.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Definition {
    Rule(EntityKind, Index),
    Search(SearchIndex),
}

/// The net effect of a transaction's schema commands.
#[derive(Debug, Default)]
pub(crate) struct SchemaDraft {
    dropped: Vec<Definition>,
    created: Vec<Definition>,
    /// The existing rules that a `CREATE` has found in its place, and that its client relies on.
    found: Vec<Definition>,
}

/// The steps of a commit, in their order.
#[derive(Debug, Default)]
pub(super) struct CommitPlan {
    /// Constraints that another client has begun to build, and that this transaction relies on.
    pub(super) awaited: Vec<(EntityKind, Index)>,
    pub(super) builds: Vec<Build>,
    /// Constraints that hold already, each with the name that it gets.
    renames: Vec<(Definition, Arc<str>)>,
    drops: Vec<Definition>,
    indexes: Vec<Definition>,
}

/// A new constraint.
#[derive(Debug)]
pub(super) struct Build {
    pub(super) kind: EntityKind,
    /// It has a provisional name while the one that it replaces is in force.
    pub(super) index: Index,
    pub(super) final_name: Arc<str>,
}

impl Definition {
    pub(crate) fn rule(kind: EntityKind, index: Index) -> Self {
        Self::Rule(kind, Index { progress: 0.0, ..index })
    }

    fn find(catalogue: &Catalogue, name: &str) -> Option<Self> {
        let rule = catalogue.rules.iter().find(|rule| rule.name == name).map(Self::of);
        let search = || catalogue.search_indexes.iter().find(|index| *index.name == *name).cloned();
        rule.or_else(|| search().map(Self::Search))
    }

    fn of(rule: &Rule) -> Self {
        Self::rule(rule.kind(), rule.index())
    }

    fn name(&self) -> &Arc<str> {
        let (Self::Rule(_, Index { name, .. }) | Self::Search(SearchIndex { name, .. })) = self;
        name
    }

    /// Whether a rule differs at most by its name.
    fn is_equivalent(&self, rule: &Rule) -> bool {
        *self == Self::rule(rule.kind(), Index { name: Arc::clone(self.name()), ..rule.index() })
    }

    /// Returns whether it is new.
    fn add_to(&self, catalogue: &mut Catalogue, if_missing: bool) -> Result<bool, Failure> {
        match self {
            Self::Rule(kind, index) => {
                let change = SchemaChange::Create { index: index.clone(), if_missing };
                let is_new = change.is_needed(&catalogue.compared_for(*kind))?;
                if is_new {
                    catalogue.change(*kind, &change);
                }
                Ok(is_new)
            }
            Self::Search(index) => {
                let rules = Vec::from_iter(catalogue.rules.iter().map(Rule::index));
                let is_new = index.is_needed(if_missing, &catalogue.search_indexes, &rules)?;
                catalogue.search_indexes.extend(is_new.then(|| index.clone()));
                Ok(is_new)
            }
        }
    }

    /// Removes the definition, and returns whether it was present.
    fn remove_from(&self, catalogue: &mut Catalogue) -> bool {
        let is_there = Self::find(catalogue, self.name()).as_ref() == Some(self);
        if is_there {
            let change = SchemaChange::Drop { name: Arc::clone(self.name()), if_there: false };
            catalogue.change(EntityKind::Node, &change);
        }
        is_there
    }
}

impl SchemaDraft {
    /// The catalogue as the transaction sees it. Its new constraints are not ready, so no plan relies on them.
    pub(crate) fn view(&self, mut catalogue: Catalogue) -> Catalogue {
        self.apply(&mut catalogue);
        catalogue
    }

    pub(crate) fn creates(&self, index: &SearchIndex) -> bool {
        self.created.iter().any(|own| matches!(own, Definition::Search(own) if own == index))
    }

    /// Returns whether that makes a difference.
    pub(crate) fn create(
        &mut self,
        catalogue: Catalogue,
        definition: Definition,
        if_missing: bool,
    ) -> Result<bool, Failure> {
        let is_meant = |rule: &&Rule| *rule.name == **definition.name() || definition.is_equivalent(rule);
        self.found.extend(catalogue.rules.iter().filter(is_meant).map(Definition::of));
        let is_new = definition.add_to(&mut self.view(catalogue), if_missing)?;
        if is_new && !remove_definition(&mut self.dropped, &definition) {
            self.created.push(definition);
        }
        Ok(is_new)
    }

    /// Returns whether that makes a difference.
    pub(crate) fn remove(
        &mut self,
        catalogue: Catalogue,
        name: Arc<str>,
        if_there: bool,
    ) -> Result<bool, Failure> {
        let Some(definition) = Definition::find(&self.view(catalogue), &name) else {
            return SchemaChange::Drop { name, if_there }.is_needed(&[]);
        };
        if !remove_definition(&mut self.created, &definition) {
            self.dropped.push(definition);
        }
        Ok(true)
    }

    /// `None`: a concurrent change has made the results of the transaction's statements untrue.
    pub(super) fn plan(&self, catalogue: &Catalogue) -> Option<CommitPlan> {
        let is_there = |found: &Definition| Definition::find(catalogue, found.name()).as_ref() == Some(found);
        if !self.found.iter().all(is_there) || !self.apply(&mut catalogue.clone()) {
            return None;
        }
        let unready = catalogue
            .rules
            .iter()
            .filter(|rule| !rule.is_ready && self.found.contains(&Definition::of(rule)));
        let awaited = unready.map(|rule| (rule.kind(), rule.index())).collect();
        let mut plan = CommitPlan { awaited, drops: self.dropped.clone(), ..CommitPlan::default() };
        for definition in &self.created {
            let (kind, mut index) = match definition {
                Definition::Rule(kind, index) if index.is_constraint() => (*kind, index.clone()),
                Definition::Rule(..) | Definition::Search(_) => {
                    plan.indexes.push(definition.clone());
                    continue;
                }
            };
            let final_name = Arc::clone(&index.name);
            // The transaction drops any equivalent constraint. Renaming that one leaves no moment without it.
            if let Some(old) = catalogue.rules.iter().find(|rule| definition.is_equivalent(rule)) {
                remove_definition(&mut plan.drops, &Definition::of(old));
                plan.renames.push((Definition::of(old), final_name));
                continue;
            }
            if Definition::find(catalogue, &final_name).is_some() {
                index.name = format!("{final_name}_pending_{}", catalogue.version).into();
                plan.renames.push((Definition::rule(kind, index.clone()), Arc::clone(&final_name)));
            }
            plan.builds.push(Build { kind, index, final_name });
        }
        Some(plan)
    }

    /// Makes the changes that are still possible. Returns whether all are.
    fn apply(&self, catalogue: &mut Catalogue) -> bool {
        let dropped = self.dropped.iter().filter(|old| old.remove_from(catalogue)).count();
        let created = self.created.iter().filter(|new| new.add_to(catalogue, true) == Ok(true)).count();
        (dropped, created) == (self.dropped.len(), self.created.len())
    }
}

impl CommitPlan {
    /// How often the commit changes the catalogue in a way that a failure would have to undo or complete.
    pub(super) fn steps(&self) -> usize {
        self.builds.len() + usize::from(self.has_last_step())
    }

    pub(super) fn has_last_step(&self) -> bool {
        !(self.renames.is_empty() && self.drops.is_empty() && self.indexes.is_empty())
    }

    /// The last step, once the new constraints hold. `None`: a concurrent change is in its way.
    pub(super) fn finish(&self, catalogue: &Catalogue) -> Option<Catalogue> {
        let (mut next, mut renamed) = (catalogue.clone(), Vec::new());
        for (old, name) in &self.renames {
            let place = next.rules.iter().position(|rule| rule.is_ready && Definition::of(rule) == *old)?;
            let mut rule = next.rules.remove(place);
            rule.name = name.to_string();
            renamed.push(rule);
        }
        let is_possible = self.drops.iter().all(|old| old.remove_from(&mut next))
            && renamed.iter().all(|rule| Definition::find(&next, &rule.name).is_none());
        next.rules.extend(renamed);
        (is_possible && self.indexes.iter().all(|new| new.add_to(&mut next, true) == Ok(true)))
            .then_some(next)
    }
}

/// Returns whether it was there.
fn remove_definition(definitions: &mut Vec<Definition>, definition: &Definition) -> bool {
    definitions.extract_if(.., |own| own == definition).count() > 0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `+a:x` creates the uniqueness constraint `a` on the property `x`, `*a:x` an index, and `-a` drops either.
    fn draft(catalogue: &Catalogue, commands: &str) -> SchemaDraft {
        let mut draft = SchemaDraft::default();
        for command in commands.split_whitespace() {
            let (name, property) = command[1..].split_once(':').unwrap_or((&command[1..], ""));
            let index = Index {
                name: name.into(),
                label: "L".into(),
                properties: vec![property.into()],
                is_unique: command.starts_with('+'),
                is_required: false,
                progress: 0.0,
            };
            let changed = match command.starts_with('-') {
                true => draft.remove(catalogue.clone(), name.into(), false),
                false => draft.create(catalogue.clone(), Definition::rule(EntityKind::Node, index), false),
            };
            assert_eq!(changed, Ok(true), "{command}");
        }
        draft
    }

    fn build(mut catalogue: Catalogue, plan: &CommitPlan) -> Catalogue {
        for Build { kind, index, .. } in &plan.builds {
            assert_eq!(Definition::rule(*kind, index.clone()).add_to(&mut catalogue, false), Ok(true));
            catalogue.rules.last_mut().unwrap().is_ready = true;
        }
        catalogue
    }

    fn commit(catalogue: &Catalogue, commands: &str) -> Catalogue {
        let plan = draft(catalogue, commands).plan(catalogue).unwrap();
        plan.finish(&build(catalogue.clone(), &plan)).unwrap()
    }

    fn listed(catalogue: &Catalogue) -> String {
        let show = |rule: &Rule| format!("{}:{}", rule.name, rule.index().properties[0]);
        let mut rules = Vec::from_iter(catalogue.rules.iter().map(show));
        rules.sort();
        rules.join(" ")
    }

    #[test]
    fn nothing_is_dropped_before_the_last_step_which_gives_what_the_transaction_saw() {
        let before = commit(&Catalogue::default(), "+a:x +b:y");
        for (commands, built, after) in [
            ("-a +c:z", "a:x b:y c:z", "b:y c:z"),
            ("-a +a:z", "a:x a_pending_2:z b:y", "a:z b:y"),
            ("-a +c:x", "a:x b:y", "b:y c:x"),
            ("-a -b +a:y +b:x", "a:x b:y", "a:y b:x"),
            ("-a *a:z", "a:x b:y", "a:z b:y"),
            ("-a +a:x +c:z -c", "a:x b:y", "a:x b:y"),
        ] {
            let draft = draft(&before, commands);
            assert_eq!(listed(&draft.view(before.clone())), after, "{commands}");
            assert_eq!(listed(&build(before.clone(), &draft.plan(&before).unwrap())), built, "{commands}");
            assert_eq!(listed(&commit(&before, commands)), after, "{commands}");
        }
        assert!(commit(&before, "-a +c:x").retiring.is_empty(), "a renamed key stays in force");
    }

    #[test]
    fn a_constraint_that_was_found_unready_is_awaited_and_must_not_have_failed() {
        let mut building = commit(&Catalogue::default(), "+a:x");
        building.rules[0].is_ready = false;
        let mut draft = SchemaDraft::default();
        assert_eq!(draft.create(building.clone(), Definition::of(&building.rules[0]), true), Ok(false));
        assert_eq!(draft.plan(&building).unwrap().awaited.len(), 1);
        assert!(draft.plan(&Catalogue::default()).is_none());
    }

    #[test]
    fn a_concurrent_change_of_the_same_name_or_definition_conflicts() {
        let before = commit(&Catalogue::default(), "+a:x");
        for (own, other, conflicts) in [
            ("-a", "-a", true),
            ("-a", "-a +a:y", true),
            ("*i:y", "*i:z", true),
            ("*i:y", "*j:y", true),
            ("-a +b:x", "*b:y", true),
            ("-a *i:y", "+b:z", false),
        ] {
            let (draft, changed) = (draft(&before, own), commit(&before, other));
            assert_eq!(draft.plan(&changed).is_none(), conflicts, "{own}, {other}");
            assert_eq!(draft.plan(&before).unwrap().finish(&changed).is_none(), conflicts, "{own}, {other}");
        }
    }
}
