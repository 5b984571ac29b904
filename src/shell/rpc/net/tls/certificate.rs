//! Parses X.509 certificate fields (RFC 5280, section 4.1). Verification is left to rustls.

use std::time::{Duration, UNIX_EPOCH};

use kotoba_runtime::clock;

/// The organisational unit of a certificate whose common name is that of a user.
pub const USERS_UNIT: &str = "KotobaDB users";
/// The organisational unit of any other client certificate.
pub const CLIENTS_UNIT: &str = "KotobaDB clients";

/// Positions in `TBSCertificate`, after the version.
const VALIDITY: usize = 3;
const SUBJECT: usize = 4;
/// The tag of the version, which the oldest certificates lack.
const VERSION_TAG: u8 = 0xA0;
const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];
const UNIT: [u64; 4] = [2, 5, 4, 11];

/// When a certificate is valid, in seconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    from: u64,
    pub until: u64,
}

impl Validity {
    pub(crate) fn of(certificate: &[u8]) -> Option<Self> {
        let seconds = |der: &[u8]| {
            let short = yasna::parse_der(der, |time| Ok(*time.read_utctime()?.datetime()));
            let long = |_| yasna::parse_der(der, |time| Ok(*time.read_generalized_time()?.datetime()));
            Some(u64::try_from(short.or_else(long).ok()?.unix_timestamp()).unwrap_or(0))
        };
        let times = items(&field(certificate, VALIDITY)?)?;
        Some(Self { from: seconds(times.first()?)?, until: seconds(times.get(1)?)? })
    }

    /// Why the certificate is not valid now, as the end of a sentence.
    pub(super) fn problem(self) -> Option<String> {
        let now = clock::time_of_day().as_secs();
        if now < self.from {
            return Some(format!(
                "is not valid before {}, which this machine's clock has not reached",
                date(self.from)
            ));
        }
        (now > self.until).then(|| format!("expired at {}", date(self.until)))
    }

    /// Like `problem`, but also warns in the last tenth of the validity period.
    pub(super) fn warning(self) -> Option<String> {
        let left = self.until.saturating_sub(clock::time_of_day().as_secs());
        let is_late = left < self.until.saturating_sub(self.from) / 10;
        self.problem().or_else(|| is_late.then(|| format!("expires at {}", date(self.until))))
    }
}

pub fn date(seconds: u64) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds)).to_string()
}

/// The subject of a client certificate.
#[derive(Debug)]
#[cfg_attr(madsim, allow(dead_code, reason = "simulated clients have the certificates of nodes"))]
pub(crate) enum ClientIdentity {
    Client,
    User(String),
}

/// `None` if the certificate is not marked as a client's, and so may be a node's.
#[cfg_attr(madsim, expect(dead_code, reason = "simulated clients have the certificates of nodes"))]
pub(crate) fn client_identity(certificate: &[u8]) -> Option<ClientIdentity> {
    let parts = items(&field(certificate, SUBJECT)?)?;
    let pairs = parts
        .iter()
        .filter_map(|part| yasna::parse_der(part, |set| set.collect_set_of(|pair| pair.read_der())).ok());
    let pairs: Vec<_> = pairs.flatten().filter_map(|pair| items(&pair)).collect();
    let attributes = |wanted: [u64; 4]| {
        pairs.iter().filter_map(move |pair| {
            let kind = yasna::parse_der(pair.first()?, |kind| kind.read_oid()).ok()?;
            let value = yasna::parse_der(pair.get(1)?, |value| value.read_tagged_der()).ok()?;
            value.as_str().filter(|_| *kind.components() == wanted).map(str::to_owned)
        })
    };
    // Certificates from other tools may have several units.
    attributes(UNIT).find_map(|unit| match unit.as_str() {
        USERS_UNIT => {
            Some(attributes(COMMON_NAME).next().map_or(ClientIdentity::Client, ClientIdentity::User))
        }
        CLIENTS_UNIT => Some(ClientIdentity::Client),
        _ => None,
    })
}

fn field(certificate: &[u8], position: usize) -> Option<Vec<u8>> {
    let signed = items(items(certificate)?.first()?)?;
    signed.into_iter().skip_while(|field| field.first() == Some(&VERSION_TAG)).nth(position)
}

fn items(sequence: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|item| item.read_der())).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clients_unit_counts_behind_others() {
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CustomDnType(UNIT.to_vec()), "Engineering");
        let key = rcgen::KeyPair::generate().unwrap();
        assert!(client_identity(params.self_signed(&key).unwrap().der()).is_none());
        params.distinguished_name.push(rcgen::DnType::OrganizationalUnitName, CLIENTS_UNIT);
        assert!(matches!(
            client_identity(params.self_signed(&key).unwrap().der()),
            Some(ClientIdentity::Client)
        ));
    }

    #[test]
    fn warns_in_the_last_tenth_of_the_validity_period() {
        let on_day = |day: u64| {
            let from = clock::time_of_day().as_secs() - day * 86_400;
            Validity { from, until: from + 100 * 86_400 }.warning().unwrap_or_default()
        };
        assert_eq!(on_day(89), "");
        assert!(on_day(91).starts_with("expires at "));
        assert!(on_day(101).starts_with("expired at "));
    }
}
