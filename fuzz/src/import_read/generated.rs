//! Graphs with known contents, written as other programs write them: the reader must lose nothing.

use std::fmt::Write as _;

use kotoba_db_cluster::{
    Value,
    fuzzing::FileEntity,
    graph::json::{properties_to_text, to_json},
};

use super::{check_export, read, with_bom};
use crate::choices::Choices;

/// The properties that an entity may have. Each is named after its type.
const TYPES: [&str; 4] = ["string", "long", "double", "boolean"];
const PIECES: [&str; 24] = [
    "a", " ", "\t", "\n", "\r", ",", ";", "|", "\"", "'", "\\", "=", "<", "&", "]]>", ":", "{", "[", "#2",
    "1", "é", "上", "😀", "\u{a0}",
];

pub(super) fn check(choices: &mut Choices<'_>) {
    let write = [graphml, typed_csv, node_link][choices.place(3)];
    let keys: Vec<_> = (0..=choices.below(3)).map(|number| format!("{}n{number}", text(choices))).collect();
    let mut entities = Vec::new();
    for key in &keys {
        let mut node = entity(key.clone(), None, choices);
        node.properties.insert("id".into(), key.as_str().into());
        entities.push(node);
    }
    for number in 0..choices.below(3) {
        let ends = [(); 2].map(|()| keys[choices.place(keys.len())].clone());
        entities.push(entity(format!("T{number}{}", text(choices)), Some(ends), choices));
    }
    let file = write(&entities).replace(LINE_END, ["\n", "\r\n"][choices.place(2)]);
    let bytes = if choices.once_in(2) { with_bom(&file, choices) } else { file.clone().into_bytes() };
    assert_eq!(read(&[bytes], "", &[]).as_ref(), Ok(&entities), "the file:\n{file}");
    // Only `export` has a notation for every label and property name.
    entities[0].marks.labels.extend(Some(text(choices)).filter(|label| !label.is_empty()));
    entities[0].properties.insert(text(choices), Value::String(text(choices)));
    check_export(entities, choices);
}

/// Stands for a line end that is not part of a value.
const LINE_END: &str = "\0";

fn text(choices: &mut Choices<'_>) -> String {
    (0..choices.below(5)).filter_map(|_| choices.pick(&PIECES)).collect()
}

fn entity(name: String, ends: Option<[String; 2]>, choices: &mut Choices<'_>) -> FileEntity {
    let mut entity = FileEntity { name, ends, ..FileEntity::default() };
    for _ in 0..choices.below(4) {
        let kind = TYPES[choices.place(TYPES.len())];
        let value = match kind {
            "string" => Value::String(text(choices)),
            "long" => Value::Int(choices.number().cast_signed()),
            "double" => match f64::from_bits(choices.number()) {
                number if number.is_normal() => Value::Float(number),
                _ => Value::Float(1.234),
            },
            _ => Value::Bool(choices.once_in(2)),
        };
        entity.properties.insert(kind.into(), value);
    }
    entity
}

fn property(entity: &FileEntity, name: &str, escape: fn(&str) -> String) -> Option<String> {
    entity.properties.get(name).map(|value| match value {
        Value::String(text) => escape(text),
        other => to_json(other).to_string(),
    })
}

fn graphml(entities: &[FileEntity]) -> String {
    fn escape(text: &str) -> String {
        let escaped =
            |it| if "<>&\"\r\n\t".contains(it) { format!("&#{};", u32::from(it)) } else { String::from(it) };
        text.chars().map(escaped).collect()
    }
    let keys = TYPES.map(|kind| format!(r#"<key id="{kind}" attr.name="{kind}" attr.type="{kind}"/>"#));
    let mut file = format!("<graphml>{}<graph>", keys.concat());
    for entity in entities {
        let data = |kind| {
            Some(format!(r#"<data key="{kind}">{}</data>{LINE_END}"#, property(entity, kind, escape)?))
        };
        let (name, data) = (escape(&entity.name), TYPES.into_iter().filter_map(data).collect::<String>());
        match entity.ends.as_ref().map(|[source, target]| (escape(source), escape(target))) {
            None => write!(file, r#"<node id="{name}">{data}</node>"#),
            Some((source, target)) => {
                write!(file, r#"<edge label="{name}" source="{source}" target="{target}">{data}</edge>"#)
            }
        }
        .expect("a string grows");
    }
    file + "</graph></graphml>"
}

fn typed_csv(entities: &[FileEntity]) -> String {
    let quote = |text: &str| format!("\"{}\"", text.replace('"', "\"\""));
    let mut lines = vec![format!(
        "id:ID,:START_ID,:END_ID,:TYPE,{}",
        TYPES.map(|kind| format!("{kind}:{kind}")).join(",")
    )];
    for entity in entities {
        let cells = TYPES.map(|kind| property(entity, kind, quote).unwrap_or_default()).join(",");
        lines.push(match &entity.ends {
            None => format!("{},,,,{cells}", quote(&entity.name)),
            Some([source, target]) => {
                format!(",{},{},{},{cells}", quote(source), quote(target), quote(&entity.name))
            }
        });
    }
    lines.join(LINE_END)
}

fn node_link(entities: &[FileEntity]) -> String {
    let (mut nodes, mut links) = (Vec::new(), Vec::new());
    for FileEntity { name, ends, mut properties, .. } in entities.iter().cloned() {
        if let Some([source, target]) = ends {
            let members = [("source", source), ("target", target), ("type", name)];
            properties.extend(members.map(|(name, text)| (name.into(), Value::String(text))));
            links.push(properties_to_text(&properties));
        } else {
            nodes.push(properties_to_text(&properties));
        }
    }
    format!(r#"{{"nodes":[{}],"links":[{}]}}"#, nodes.join(&format!(",{LINE_END}")), links.join(","))
}
