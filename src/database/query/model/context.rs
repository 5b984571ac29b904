//! A statement's external inputs, other than the graph and its parameters.

use super::value::{DateTime, Zone};

/// Room for about half a million small nodes.
const DEFAULT_MEMORY_BYTES: usize = 512 << 20;

/// Where and when a statement runs. Equal contexts, statements and graphs have equal results.
#[derive(Clone, Debug)]
pub struct Context {
    /// The current time, for `datetime()` and similar functions.
    pub now: DateTime,
    /// The seed of `rand()`. Results reveal it.
    pub seed: u64,
    /// With the seed it decides `randomUUID()`, which is as unpredictable as this key: take it from the operating system.
    pub uuid_key: [u8; 32],
    /// Bytes that a statement's rows, values and parameters may take. Beyond them it ends with an error that names the operator.
    pub memory_bytes_max: usize,
    /// Formats the id of a node or relationship for `elementId()`.
    pub element_id: fn(&[u8; 32]) -> String,
    /// The inverse of `element_id`. `None`: the text is not an element id.
    pub parse_element_id: fn(&str) -> Option<[u8; 32]>,
    /// The name by which drivers know this graph, for `SHOW DATABASES`.
    pub database: String,
    /// The product and its version, for `dbms.product()`.
    pub product: (String, String),
}

impl Default for Context {
    /// The year 1970, the same random numbers each time, 512 MiB.
    fn default() -> Self {
        Self {
            now: DateTime { seconds: 0, nanoseconds: 0, zone: Zone::Offset(0) },
            seed: 0,
            uuid_key: [0; 32],
            memory_bytes_max: DEFAULT_MEMORY_BYTES,
            element_id: to_hex,
            parse_element_id: from_hex,
            database: "neo4j".into(),
            product: ("KotobaDB Cluster".into(), env!("CARGO_PKG_VERSION").into()),
        }
    }
}

fn to_hex(id: &[u8; 32]) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn from_hex(text: &str) -> Option<[u8; 32]> {
    if text.len() != 64 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let mut id = [0; 32];
    for (place, byte) in id.iter_mut().enumerate() {
        *byte = u8::from_str_radix(&text[2 * place..2 * place + 2], 16).ok()?;
    }
    Some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn element_ids_come_back() {
        let id = std::array::from_fn(|place| place as u8 * 7);
        assert_eq!(from_hex(&to_hex(&id)), Some(id));
        for text in ["", "0", &"+1".repeat(32), &"é".repeat(32)] {
            assert_eq!(from_hex(text), None, "{text}");
        }
    }
}
