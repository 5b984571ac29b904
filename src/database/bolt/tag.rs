//! The tags of PackStream structures.

pub(super) const NODE: u8 = b'N';
pub(super) const RELATIONSHIP: u8 = b'R';
pub(super) const UNBOUND_RELATIONSHIP: u8 = b'r';
pub(super) const PATH: u8 = b'P';
pub(super) const DATE: u8 = b'D';
pub(super) const LOCAL_TIME: u8 = b't';
pub(super) const TIME: u8 = b'T';
pub(super) const LOCAL_DATE_TIME: u8 = b'd';
pub(super) const DATE_TIME: u8 = b'I';
pub(super) const DATE_TIME_ZONE: u8 = b'i';
/// The encoding in local time, before the UTC one.
pub(super) const LEGACY_DATE_TIME: u8 = b'F';
pub(super) const LEGACY_DATE_TIME_ZONE: u8 = b'f';
pub(super) const DURATION: u8 = b'E';
pub(super) const POINT_2D: u8 = b'X';
pub(super) const POINT_3D: u8 = b'Y';

/// Messages of clients.
pub(super) const HELLO: u8 = 0x01;
pub(super) const GOODBYE: u8 = 0x02;
pub(super) const RESET: u8 = 0x0F;
pub(super) const RUN: u8 = 0x10;
pub(super) const BEGIN: u8 = 0x11;
pub(super) const COMMIT: u8 = 0x12;
pub(super) const ROLLBACK: u8 = 0x13;
pub(super) const DISCARD: u8 = 0x2F;
pub(super) const PULL: u8 = 0x3F;
pub(super) const TELEMETRY: u8 = 0x54;
pub(super) const ROUTE: u8 = 0x66;
pub(super) const LOGON: u8 = 0x6A;
pub(super) const LOGOFF: u8 = 0x6B;

/// Messages of the server.
pub(super) const SUCCESS: u8 = 0x70;
pub(super) const RECORD: u8 = 0x71;
pub(super) const IGNORED: u8 = 0x7E;
pub(super) const FAILURE: u8 = 0x7F;
