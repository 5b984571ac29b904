//! A sorted scan for graphs that keep their nodes in no order.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    graph::GraphReads,
    model::{
        error::Failure,
        requests::{NodeFilter, Page},
        value::Node,
    },
};

/// The `count` nodes with the least identities after `after`, which is an identity too.
pub(crate) async fn select_page<G: GraphReads + ?Sized>(
    graph: &mut G,
    filter: &NodeFilter,
    after: Option<&[u8]>,
    count: usize,
) -> Result<Page<Arc<Node>>, Failure> {
    let (mut least, mut has_more, mut position) = (BTreeMap::new(), false, None);
    loop {
        let page = graph.scan_nodes(filter, position.as_deref()).await?;
        for node in page.items.into_iter().filter(|node| Some(&node.id.0[..]) > after) {
            least.insert(node.id, node);
            has_more |= least.len() > count.max(1) && least.pop_last().is_some();
        }
        position = page.resume;
        if position.is_none() {
            let resume = least.keys().next_back().filter(|_| has_more).map(|last| last.0.to_vec());
            return Ok(Page { items: least.into_values().collect(), resume });
        }
    }
}
