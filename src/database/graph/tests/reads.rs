//! Reading what was applied.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::read::{
    self, Detail, EdgeRef, Page, PageOf, block, by_property, contains, edges_by_label, edges_with_label,
    entity, in_edges, live_generation_of, live_of_kind, locate, out_edges,
};

use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError, Visitor};

fn all() -> Page {
    Page::first(usize::MAX)
}

fn edges(page: PageOf<EdgeRef>) -> Vec<(String, Cid, Cid)> {
    assert_eq!(page.resume, None);
    page.items.into_iter().map(|edge| (edge.ends.label, edge.ends.source, edge.ends.target)).collect()
}

#[test]
fn edges_are_found_from_both_ends_and_by_label() {
    let mut bench = Bench::new();
    let [a, b, c] = ["a", "b", "c"].map(|name| bench.ok(create_node(name)).cid);
    let knows = bench.ok(create_edge(a, "knows", b, 1)).cid;
    bench.ok(create_edge(a, "know", c, 1));
    bench.ok(create_edge(b, "knows", c, 1));
    let store = &bench.store;
    let out = |node, label| edges(out_edges(store, GROUP, node, label, &all()).unwrap());
    let into = |node, label| edges(in_edges(store, GROUP, node, label, &all()).unwrap());
    assert_eq!(out(a, None), [("know".to_string(), a, c), ("knows".to_string(), a, b)]);
    assert_eq!(out(a, Some("know")), [("know".to_string(), a, c)]);
    assert_eq!(into(c, None), [("know".to_string(), a, c), ("knows".to_string(), b, c)]);
    assert_eq!(into(c, Some("knows")), [("knows".to_string(), b, c)]);
    assert_eq!(edges(edges_by_label(store, GROUP, "knows", &all()).unwrap()).len(), 2);
    let found = entity(store, GROUP, knows).unwrap().expect("it exists");
    assert_eq!(found.kind(), Kind::Edge);
    assert!(matches!(found.detail, Detail::Edge(ends) if (ends.source, ends.target) == (a, b)));
    // A deleted edge is gone from both ends; created again it is back.
    bench.ok(delete_edge(knows, 1));
    assert_eq!(edges(out_edges(&bench.store, GROUP, a, Some("knows"), &all()).unwrap()), []);
    assert_eq!(edges(in_edges(&bench.store, GROUP, b, None, &all()).unwrap()), []);
    assert_eq!(bench.ok(create_edge(a, "knows", b, 1)).cid, knows);
    assert_eq!(edges(in_edges(&bench.store, GROUP, b, None, &all()).unwrap()).len(), 1);
}

#[test]
fn a_deleted_node_takes_its_edges_along_for_good() {
    let mut bench = Bench::new();
    let [a, b] = ["a", "b"].map(|name| bench.ok(create_node(name)).cid);
    let edge = bench.ok(create_edge(a, "l", b, 1)).cid;
    bench.ok(GraphOperation::DeleteNode { cid: a });
    let visible = |bench: &Bench| {
        let out = edges(out_edges(&bench.store, GROUP, a, None, &all()).unwrap()).len();
        let into = edges(in_edges(&bench.store, GROUP, b, None, &all()).unwrap()).len();
        let label = edges(edges_by_label(&bench.store, GROUP, "l", &all()).unwrap()).len();
        let living = live_of_kind(&bench.store, GROUP, None, &all()).unwrap().items.len();
        (out, into, label, living, entity(&bench.store, GROUP, edge).unwrap().expect("it exists").deleted)
    };
    assert_eq!(visible(&bench), (0, 0, 0, 1, true));
    // Re-creating the node does not revive its edges.
    bench.ok(create_node("a"));
    assert_eq!(visible(&bench), (0, 0, 0, 2, true));
    assert_eq!(live_generation_of(&bench.store, GROUP, a).unwrap(), Some(Generation(2)));
    // An edge of the new generation is another edge.
    let other = bench.ok(create_edge(a, "l", b, 1)).cid;
    assert_ne!(other, edge);
    assert_eq!(visible(&bench), (1, 1, 1, 3, true));
    // The reader gets the target's generation.
    bench.ok(GraphOperation::DeleteNode { cid: b });
    let found = out_edges(&bench.store, GROUP, a, None, &all()).unwrap().items;
    assert_eq!(found[0].ends.target_generation, Generation(1));
    assert_eq!(live_generation_of(&bench.store, GROUP, b).unwrap(), None);
    assert_eq!(live_generation_of(&bench.store, GROUP, other).unwrap(), None, "an edge is no node");
}

#[test]
fn every_block_is_found_by_its_cid_and_hashes_to_it() {
    let mut bench = Bench::new();
    let cid = bench.ok(create_node("a")).cid;
    let version = bench.ok(update_node(cid, "x", 1)).version;
    for found in [cid, version] {
        let bytes = block(&bench.store, GROUP, found).unwrap().expect("it exists");
        assert_eq!(Cid::of(&bytes), found);
        assert!(contains(&bench.store, GROUP, found).unwrap());
        let groups = [GroupId(1), GROUP, GroupId(9)];
        assert_eq!(locate(&bench.store, groups, found).unwrap(), Some(GROUP));
    }
    assert_eq!(block(&bench.store, GroupId(1), cid).unwrap(), None);
    assert_eq!(entity(&bench.store, GROUP, version).unwrap(), None, "a version is no entity");
}

#[test]
fn pages_cover_everything_once() {
    let mut bench = Bench::new();
    let mut created: Vec<Cid> = (0..57).map(|n| bench.ok(create_node(&n.to_string())).cid).collect();
    let gone = created.swap_remove(20);
    bench.ok(GraphOperation::DeleteNode { cid: gone });
    created.sort_unstable();
    const ALL: usize = usize::MAX;
    for (limit, examine, bytes) in
        [(1, ALL, ALL), (10, ALL, ALL), (10, 3, ALL), (100, ALL, ALL), (100, ALL, 1)]
    {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let page =
                live_of_kind(&bench.store, GROUP, None, &Page { after, limit, examine, bytes }).unwrap();
            assert!(page.items.len() <= limit.min(examine).min(bytes));
            found.extend(page.items.into_iter().map(|entity| entity.cid));
            after = page.resume;
            if after.is_none() {
                break;
            }
        }
        assert_eq!(found, created);
    }
    let wanted = Value::from("31");
    let found = by_property(&bench.store, GROUP, "name", &wanted, &all()).unwrap().items;
    assert_eq!(found.iter().map(|entity| entity.cid).collect::<Vec<_>>(), [node_cid("31")]);
}

/// More changed entities than one read fetches: each is returned in its current version, and only if that matches.
#[test]
fn scans_show_changed_deleted_and_revived_entities_as_they_are() {
    let mut bench = Bench::new();
    let nodes: Vec<Cid> = (0..2_500).map(|n| bench.ok(create_node(&n.to_string())).cid).collect();
    let edges: Vec<Cid> =
        nodes.windows(2).map(|ends| bench.ok(create_edge(ends[0], "next", ends[1], 1)).cid).collect();
    for (n, &node) in nodes.iter().enumerate() {
        match n % 4 {
            0 => drop(bench.ok(update_node(node, "x", 1))),
            1 => drop(bench.ok(GraphOperation::DeleteNode { cid: node })),
            2 => {
                bench.ok(GraphOperation::DeleteNode { cid: node });
                bench.ok(create_node(&n.to_string()));
            }
            _ => {}
        }
    }
    let found = |page: PageOf<read::Entity>| -> BTreeSet<Cid> {
        assert_eq!(page.resume, None);
        page.items.into_iter().map(|entity| entity.cid).collect()
    };
    let those = |cids: &[Cid], wanted: &dyn Fn(usize) -> bool| -> BTreeSet<Cid> {
        cids.iter().enumerate().filter(|(n, _)| wanted(*n)).map(|(_, cid)| *cid).collect()
    };
    let x = found(by_property(&bench.store, GROUP, "x", &Value::Int(1), &all()).unwrap());
    assert_eq!(x, those(&nodes, &|n| n % 4 == 0));
    let all_living = found(live_of_kind(&bench.store, GROUP, None, &all()).unwrap());
    let living_edges = those(&edges, &|n| n % 4 == 0 || n % 4 == 3);
    assert_eq!(found(edges_with_label(&bench.store, GROUP, "next", &all()).unwrap()), living_edges);
    assert_eq!(all_living, &those(&nodes, &|n| n % 4 != 1) | &living_edges);
    for (n, name) in [(0, "0"), (1, "1"), (2, "2"), (3, "3")] {
        let found = found(by_property(&bench.store, GROUP, "name", &Value::from(name), &all()).unwrap());
        assert_eq!(found, those(&nodes[..4], &|at| at == n && n != 1), "{name}");
    }
}

#[test]
fn a_property_is_found_whatever_its_value_is() {
    let mut bench = Bench::new();
    let node = bench.ok(create_node("a")).cid;
    let map = |value: Value| Value::Map(BTreeMap::from([("in".to_owned(), value)]));
    let values = [
        Value::Float(0.0),
        Value::Float(-0.0),
        Value::Float(0.5),
        Value::Int(-1),
        Value::Int(0),
        Value::Null,
        Value::Bool(true),
        Value::Bytes(vec![0, 1]),
        Value::Link(node),
        Value::from(""),
        Value::Array(vec![]),
        Value::Array(vec![Value::Float(0.0)]),
        map(Value::Float(-0.0)),
        map(Value::Int(1)),
    ];
    for value in &values {
        bench.ok(GraphOperation::UpdateNode {
            cid: node,
            changes: Changes { set: BTreeMap::from([("v".to_owned(), value.clone())]), ..Changes::default() },
        });
        for wanted in &values {
            let found = by_property(&bench.store, GROUP, "v", wanted, &all()).unwrap().items;
            assert_eq!(found.len(), usize::from(wanted == value), "{wanted:?} where it is {value:?}");
        }
    }
}

/// Counts how a view is read.
#[derive(Default)]
struct Counted {
    store: MemoryStore,
    gets: std::cell::Cell<u32>,
    scans: std::cell::Cell<u32>,
}

impl ReadView for Counted {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.gets.set(self.gets.get() + 1);
        self.store.get(key)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        self.scans.set(self.scans.get() + 1);
        self.store.scan(range, order, visit)
    }
}

/// A search is one sequential scan, however many entities there are.
#[test]
fn a_search_does_no_lookups_for_rows_that_do_not_match() {
    let mut bench = Bench::at_level(FeatureLevel::CURRENT);
    let nodes: Vec<Cid> = (0..500).map(|n| bench.ok(create_node(&n.to_string())).cid).collect();
    for pair in nodes.windows(2) {
        bench.ok(create_edge(pair[0], "next", pair[1], 1));
        bench.ok(update_node(pair[0], "x", 1));
    }
    let reads = |read: &dyn Fn(&Counted) -> usize| {
        let view = Counted { store: bench.store.clone(), ..Counted::default() };
        (read(&view), view.gets.get(), view.scans.get())
    };
    let name = Value::from("77");
    let found = reads(&|view| by_property(view, GROUP, "name", &name, &all()).unwrap().items.len());
    assert_eq!(found, (1, 0, 2));
    // The ended generations are scanned alongside the edges.
    let found = reads(&|view| read::live_of_kind(view, GROUP, None, &all()).unwrap().items.len());
    assert_eq!(found, (999, 0, 3));
    // The count does not depend on the node's degree.
    let of_node = |view: &Counted| out_edges(view, GROUP, nodes[7], None, &all()).unwrap().items.len();
    assert_eq!(reads(&of_node), (1, 1, 1));
}

#[test]
fn liveness_checks_need_no_lookups_while_few_nodes_were_deleted() {
    let mut bench = Bench::at_level(FeatureLevel::CURRENT);
    let nodes: Vec<Cid> = (0..100).map(|n| bench.ok(create_node(&n.to_string())).cid).collect();
    let wanted: Vec<_> = nodes.iter().step_by(5).flat_map(|&node| [(node, 1), (node, 2)]).collect();
    for (ended, &cid) in nodes.iter().enumerate() {
        let view = Counted { store: bench.store.clone(), ..Counted::default() };
        let goes_on = |&(node, generation)| {
            live_generation_of(&bench.store, GROUP, node) == Ok(Some(Generation(generation)))
        };
        let expected: Vec<_> = wanted.iter().map(goes_on).collect();
        assert_eq!(read::are_generations_live(&view, GROUP, &wanted).unwrap(), expected);
        assert_eq!((view.scans.get(), view.gets.get()), (1, if ended <= wanted.len() { 0 } else { 40 }));
        bench.ok(GraphOperation::DeleteNode { cid });
        if ended % 2 == 0 {
            bench.ok(create_node(&ended.to_string()));
        }
    }
}

/// Deleted rows count as examined and need no lookup, so a page ends in time however little it finds.
#[test]
fn many_deletions_give_empty_pages_that_go_on() {
    let mut bench = Bench::at_level(FeatureLevel::CURRENT);
    let nodes: Vec<Cid> = (0..300).map(|n| bench.ok(create_node(&n.to_string())).cid).collect();
    for pair in nodes.windows(2) {
        bench.ok(create_edge(pair[0], "next", pair[1], 1));
    }
    for cid in nodes {
        bench.ok(GraphOperation::DeleteNode { cid });
    }
    for is_search in [false, true] {
        let (mut pages, mut after) = (0, None);
        while pages == 0 || after.is_some() {
            let view = Counted { store: bench.store.clone(), ..Counted::default() };
            let page = Page { after, examine: 50, ..all() };
            let page = match is_search {
                true => by_property(&view, GROUP, "name", &Value::from("77"), &page).unwrap(),
                false => read::live_of_kind(&view, GROUP, None, &page).unwrap(),
            };
            assert!(page.items.is_empty() && view.gets.get() <= 1, "{page:?}, {:?}", view.gets);
            (pages, after) = (pages + 1, page.resume);
        }
        assert!((12..=13).contains(&pages), "{pages} pages for 599 entities");
    }
}

#[test]
fn no_edge_has_a_label_that_is_too_long_for_a_key() {
    let mut bench = Bench::new();
    let node = bench.ok(create_node("a")).cid;
    bench.ok(create_edge(node, "l", node, 1));
    for edges in [read::out_edges, read::in_edges] {
        let found = edges(&bench.store, GROUP, node, Some(&"l".repeat(70_000)), &read::Page::first(9));
        assert_eq!(found, Ok(read::PageOf { items: Vec::new(), resume: None }));
    }
}
