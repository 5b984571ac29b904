//! `cert`: an authority, and certificates for nodes, clients and users. It needs no cluster.

use std::{
    fs::{self, Permissions},
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use clap::{Args, Subcommand};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::tls::{
        Pem, Trust,
        certificate::{CLIENTS_UNIT, USERS_UNIT, date},
        server_name,
    },
};
use kotoba_runtime::{clock, random};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

use super::output;

const DAY_SECONDS: u64 = 24 * 60 * 60;
/// Certificates are backdated by this much, since other machines' clocks may be behind.
const CLOCK_SKEW: Duration = Duration::from_secs(60 * 60);
const SECRET: u32 = 0o600;
const PUBLIC: u32 = 0o644;

#[derive(Debug, Args)]
pub(super) struct CertArgs {
    #[command(subcommand)]
    kind: Kind,
    /// The directory of the CA and of the new files.
    #[arg(long, global = true, value_name = "DIR", default_value = "kotoba-certs")]
    dir: PathBuf,
    /// How long the certificate is valid [default: 365; for a CA, 3650].
    #[arg(long, global = true, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=36_500))]
    days: Option<u64>,
}

#[derive(Debug, Subcommand)]
enum Kind {
    /// Creates the CA that signs all other certificates: ca.pem and ca.key.
    Authority,
    /// Makes or renews node-NAME.pem and node-NAME.key.
    Node {
        /// The node's name.
        #[arg(value_parser = name)]
        name: String,
        /// Every DNS name and IP address at which it is reached, without a port.
        #[arg(value_name = "HOST", required = true, value_delimiter = ',', value_parser = host)]
        hosts: Vec<String>,
    },
    /// Makes or renews client-NAME.pem and client-NAME.key. Where there are users, a client needs a password too.
    Client {
        /// The client's name.
        #[arg(value_parser = name)]
        name: String,
    },
    /// Makes or renews user-NAME.pem and user-NAME.key, which log on to gRPC as that user without a password.
    User {
        /// The name that `user add` is given.
        #[arg(value_parser = name)]
        name: String,
    },
}

pub(super) fn run(CertArgs { kind, dir, days }: CertArgs) -> Result<ExitCode, ClusterError> {
    let mut params = CertificateParams::default();
    let (kind, name) = match kind {
        Kind::Authority => return make_authority(&dir, days.unwrap_or(3650)),
        Kind::Node { name, hosts } => {
            params = CertificateParams::new(hosts).map_err(failed)?;
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
            ("node", name)
        }
        Kind::Client { name } => {
            params.distinguished_name.push(DnType::OrganizationalUnitName, CLIENTS_UNIT);
            ("client", name)
        }
        Kind::User { name } => {
            params.distinguished_name.push(DnType::OrganizationalUnitName, USERS_UNIT);
            ("user", name)
        }
    };
    params.distinguished_name.push(DnType::CommonName, name.as_str());
    params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    issue(params, &dir, &format!("{kind}-{name}"), days.unwrap_or(365))
}

fn make_authority(dir: &Path, days: u64) -> Result<ExitCode, ClusterError> {
    let (cert_path, key_path) = (dir.join("ca.pem"), dir.join("ca.key"));
    if cert_path.exists() || key_path.exists() {
        return Err(usage(format!(
            "{} has an authority already; next: use it, or choose another --dir",
            dir.display()
        )));
    }
    let (key, until) = (KeyPair::generate().map_err(failed)?, after(days));
    let cert = dated(authority(&key), until)?.self_signed(&key).map_err(failed)?;
    write(&key_path, key.serialize_pem().as_bytes(), SECRET)?;
    write(&cert_path, cert.pem().as_bytes(), PUBLIC)?;
    output::message(&format!(
        "Made {}, valid until {}. Keep {} secret: no node needs it.",
        cert_path.display(),
        date(until),
        key_path.display()
    ));
    Ok(ExitCode::SUCCESS)
}

/// Its name follows from its key, so that two authorities can be trusted side by side.
fn authority(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    let name = format!("KotobaDB authority {}", &blake3::hash(key.public_key_raw()).to_hex()[..16]);
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn issue(params: CertificateParams, dir: &Path, stem: &str, days: u64) -> Result<ExitCode, ClusterError> {
    let signing = read_key(&dir.join("ca.key"))?.ok_or_else(|| {
        usage(format!("{} has no ca.key: run `kotoba-cluster cert authority` first", dir.display()))
    })?;
    let trusted = Pem::read("authority's certificate", dir.join("ca.pem"))?;
    let trust = Trust::of(&trusted)?;
    let (path, key_path) = (dir.join(format!("{stem}.pem")), dir.join(format!("{stem}.key")));
    // A renewal keeps the key, so only one file changes and no reader sees a mismatched pair.
    let key = read_key(&key_path)?.map_or_else(KeyPair::generate, Ok).map_err(failed)?;
    let until = after(days).min(trust.validity.until);
    let issuer = Issuer::new(authority(&signing), signing);
    let made = dated(params, until)?.signed_by(&key, &issuer).map_err(failed)?;
    let cert = Pem { what: "certificate", path, bytes: made.pem().into_bytes() };
    trust.check_client(&cert).map_err(|_| {
        usage(format!("ca.pem and ca.key in {} are no pair that `cert authority` has made", dir.display()))
    })?;
    if !key_path.exists() {
        write(&key_path, key.serialize_pem().as_bytes(), SECRET)?;
    }
    write(&cert.path, &cert.bytes, PUBLIC)?;
    let [cert, key, ca] = [&cert.path, &key_path, &trusted.path].map(|path| path.display());
    output::message(&format!("Made {cert}, valid until {}. Its flags:", date(until)));
    output::line(&format!("--tls-cert={cert} --tls-key={key} --tls-ca={ca}"))?;
    Ok(ExitCode::SUCCESS)
}

fn after(days: u64) -> u64 {
    clock::time_of_day().as_secs() + days * DAY_SECONDS
}

/// Sets the validity period and a serial number. The library's default serial would repeat after a renewal.
fn dated(mut params: CertificateParams, until: u64) -> Result<CertificateParams, ClusterError> {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + clock::time_of_day() - CLOCK_SKEW;
    params.not_after = epoch + Duration::from_secs(until);
    let mut serial = vec![0; 16];
    random::fill(&mut serial).map_err(failed)?;
    params.serial_number = Some(serial.into());
    Ok(params)
}

fn read_key(path: &Path) -> Result<Option<KeyPair>, ClusterError> {
    let key = match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text.and_then(|text| KeyPair::from_pem(&text).map_err(io::Error::other)),
    };
    key.map(Some).map_err(|error| {
        ClusterError::new(ErrorCode::File, format!("cannot read the key {}: {error}", path.display()))
    })
}

/// Replaces a file atomically.
fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<(), ClusterError> {
    let dir = path.parent().expect("it was joined to a directory");
    let replace = || -> io::Result<()> {
        fs::create_dir_all(dir)?;
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        file.write_all(bytes)?;
        file.as_file().set_permissions(Permissions::from_mode(mode))?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        Ok(())
    };
    replace().map_err(|error| {
        ClusterError::new(ErrorCode::File, format!("cannot write {}: {error}", path.display()))
    })
}

fn name(text: &str) -> Result<String, &'static str> {
    let fits = |character: char| character.is_alphanumeric() || "._-@".contains(character);
    let is_name = !text.is_empty() && text.chars().all(fits);
    is_name.then(|| text.to_owned()).ok_or("a name has letters, digits and . _ - @")
}

fn host(text: &str) -> Result<String, &'static str> {
    let named = server_name(text.strip_prefix("*.").unwrap_or(text));
    named
        .map(|_| text.trim_matches(['[', ']']).to_owned())
        .ok_or("a host is a DNS name or an IP address, without a port")
}

fn usage(what: String) -> ClusterError {
    ClusterError::new(ErrorCode::Usage, what)
}

fn failed(error: impl std::fmt::Display) -> ClusterError {
    ClusterError::new(ErrorCode::Internal, format!("cannot make a certificate: {error}"))
}
