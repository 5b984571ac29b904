//! What the client sends. It shares no code with the server.

use crate::choices::Choices;

pub(super) const GREETING_BYTES: usize = 20;
pub(super) const RESET: u8 = 0x0F;
pub(super) const PULL: u8 = 0x3F;
/// RUN, up to its parameters.
pub(super) const RUN: &[u8] = b"\xB3\x10\x81q";

/// Names and values that mean something to the server.
const WORDS: &str = "x n qid db mode r w bookmarks tx_timeout tx_metadata imp_user address routing scheme basic none \
    principal credentials user_agent bolt_agent product patch_bolt utc notifications_minimum_severity \
    notifications_disabled_categories";
const ZONES: &[&str] = &["Europe/Berlin", "Pacific/Apia", "Australia/Lord_Howe", "UTC", "+01:00", "Nowhere"];
/// Tags of structures, and their fields: integers, floats, zones.
const STRUCTURES: &[(u8, &str)] = &[
    (0x69, "iiz"),
    (0x66, "iiz"),
    (0x49, "iii"),
    (0x46, "iii"),
    (0x44, "i"),
    (0x74, "i"),
    (0x54, "ii"),
    (0x64, "ii"),
    (0x45, "iiii"),
    (0x58, "iff"),
    (0x59, "ifff"),
];
/// Coordinate system ids, a daylight saving transition, and the limits of the calendar.
const NUMBERS: &[i64] =
    &[4326, 9157, 1_603_587_600, 64_800, -31_557_014_135_596_800, 31_556_889_832_780_799, i64::MIN, i64::MAX];

/// The first bytes.
pub(super) fn opening(choices: &mut Choices<'_>) -> Vec<u8> {
    let (major, minor) = choices.pick(&[(5, 4), (5, 0), (4, 4)]).expect("there are versions");
    match choices.below(8) {
        7 => choices.bytes(40).to_vec(),
        6 => greeting(major, minor),
        _ => log_on(major, minor),
    }
}

fn greeting(major: u8, minor: u8) -> Vec<u8> {
    [[0x60, 0x60, 0xB0, 0x17], [0, 0, minor, major], [0; 4], [0; 4], [0; 4]].concat()
}

/// The bytes from the handshake to the credentials.
pub(super) fn log_on(major: u8, minor: u8) -> Vec<u8> {
    let mut bytes = [greeting(major, minor), chunked(b"\xB1\x01\xA0", 3)].concat();
    if (major, minor) >= (5, 1) {
        bytes.extend(chunked(b"\xB1\x6A\xA0", 3));
    }
    bytes
}

/// The next message, which is usually well-formed.
pub(super) fn next(choices: &mut Choices<'_>) -> Vec<u8> {
    let (head, fields): (&[u8], _) = match choices.below(16) {
        0 | 1 => (RUN, "mm"),
        2 => (&[0xB1, PULL], "m"),
        3 => (&[0xB1, 0x2F], "m"),
        4 => (&[0xB1, 0x11], "m"),
        5 => (&[0xB0, 0x12], ""),
        6 => (&[0xB0, 0x13], ""),
        7 => (&[0xB0, RESET], ""),
        8 => (&[0xB3, 0x66], "mvm"),
        9 => (&[0xB0, 0x6B], ""),
        10 => (&[0xB1, 0x6A], "m"),
        11 => (&[0xB1, 0x01], "m"),
        12 => (&[0xB1, 0x54], "v"),
        13 => (&[0xB0, 0x02], ""),
        14 => (choices.bytes(255), ""),
        _ => return choices.bytes(255).to_vec(),
    };
    let mut message = head.to_vec();
    fields.chars().for_each(|kind| value(choices, kind, 0, &mut message));
    chunked(&message, 256 - choices.place(256))
}

fn value(choices: &mut Choices<'_>, kind: char, depth: usize, to: &mut Vec<u8>) {
    let text = |text: Option<&str>, to: &mut Vec<u8>| {
        let text = text.expect("there are texts");
        to.extend([0xD0, text.len() as u8].into_iter().chain(text.bytes()));
    };
    match kind {
        'v' if depth < 120 => {
            let kind = choices.pick(&['0', 'i', 'f', 'w', 'l', 'm', 's', '?']).expect("there are kinds");
            value(choices, kind, depth + 1, to);
        }
        'i' => {
            let number = match choices.below(3) {
                0 => i64::from((choices.below(256) as u8).cast_signed()),
                1 => choices.pick(NUMBERS).expect("there are numbers"),
                _ => choices.number().cast_signed() >> choices.below(64),
            };
            to.extend([0xCB].into_iter().chain(number.to_be_bytes()));
        }
        'f' => to.extend([0xC1].into_iter().chain(choices.number().to_be_bytes())),
        'w' => text(WORDS.split(' ').cycle().nth(choices.place(32)), to),
        'z' => text(choices.pick(ZONES), to),
        'l' | 'm' => {
            let (marker, fields) = if kind == 'l' { (0xD4, "v") } else { (0xD8, "wv") };
            let length = choices.pick(&[0, 0, 0, 1, 1, 2, 3, 17]).expect("there are lengths");
            to.extend([marker, length]);
            fields.repeat(length.into()).chars().for_each(|kind| value(choices, kind, depth, to));
        }
        's' => {
            let (tag, fields) = choices.pick(STRUCTURES).expect("there are structures");
            to.extend([0xB0 + fields.len() as u8, tag]);
            fields.chars().for_each(|kind| value(choices, kind, depth, to));
        }
        '?' => to.extend(choices.bytes(63)),
        _ => to.push(0xC0),
    }
}

/// A message in chunks of this length.
pub(super) fn chunked(message: &[u8], length: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    for part in message.chunks(length).chain([&[][..]]) {
        bytes.extend((part.len() as u16).to_be_bytes());
        bytes.extend(part);
    }
    bytes
}

/// The whole messages in these bytes, and whether another one has begun.
pub(super) fn messages(mut bytes: &[u8]) -> (Vec<Vec<u8>>, bool) {
    let (mut messages, mut message) = (Vec::new(), Vec::new());
    while let Some((length, rest)) = bytes.split_first_chunk()
        && let Some((part, rest)) = rest.split_at_checked(u16::from_be_bytes(*length).into())
    {
        message.extend(part);
        if part.is_empty() && !message.is_empty() {
            messages.push(std::mem::take(&mut message));
        }
        bytes = rest;
    }
    (messages, !bytes.is_empty() || !message.is_empty())
}
