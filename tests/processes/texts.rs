//! Graph nodes with long, incompressible texts.

use std::fmt::Write as _;

use kotoba_db_cluster::client::v1;

/// How long each text is.
pub(crate) const TEXT_BYTES: usize = 512 << 10;

fn text(nth: u64) -> v1::Value {
    let (mut state, mut text) = (nth + 1, String::new());
    while text.len() < TEXT_BYTES {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        write!(text, "{:08x}", state >> 32).expect("a text grows");
    }
    v1::Value { kind: Some(v1::value::Kind::StringValue(text)) }
}

/// Creates the node with a text of its own.
pub(crate) fn create(nth: u64) -> v1::Operation {
    let create =
        v1::CreateNode { properties: [("text".to_owned(), text(nth))].into(), key: format!("text {nth}") };
    v1::Operation { kind: Some(v1::operation::Kind::CreateNode(create)) }
}

/// Gives a node another text.
pub(crate) fn update(cid: &str, nth: u64) -> v1::Operation {
    let properties = [("text".to_owned(), text(nth))].into();
    let update = v1::UpdateNode { cid: cid.to_owned(), properties, ..v1::UpdateNode::default() };
    v1::Operation { kind: Some(v1::operation::Kind::UpdateNode(update)) }
}
