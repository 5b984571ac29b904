//! Encrypts objects with age. Nodes have only public keys.

use std::{
    error::Error,
    io::{Read as _, Write as _},
    path::Path,
};

use age::{DecryptError, Decryptor, Encryptor, pq, x25519};
use kotoba_rpc::error::{ClusterError, ErrorCode};

const MAGIC: &[u8] = b"age-encryption.org/";

type Recipient = Box<dyn age::Recipient + Send + Sync>;
type Identity = Box<dyn age::Identity + Send + Sync>;

#[derive(Default)]
pub(super) struct Keys {
    recipients: Vec<Recipient>,
    identities: Vec<Identity>,
}

impl Keys {
    #[expect(deprecated, reason = "`age-keygen` makes X25519 keys by default")]
    pub(super) fn for_writing(file: Option<&Path>) -> Result<Self, ClusterError> {
        let parse = |line: &str| {
            line.parse::<x25519::Recipient>()
                .map(|key| Box::new(key) as Recipient)
                .ok()
                .or_else(|| Some(Box::new(line.parse::<pq::Recipient>().ok()?)))
        };
        let keys = Self {
            recipients: read(file, "public key (age1…), as `age-keygen -y` prints it", parse)?,
            ..Self::default()
        };
        // Post-quantum keys cannot be mixed with others.
        keys.encrypt(Vec::new()).map(|_| keys)
    }

    pub(super) fn for_reading(file: Option<&Path>) -> Result<Self, ClusterError> {
        let parse = |line: &str| {
            line.parse::<x25519::Identity>()
                .map(|key| Box::new(key) as Identity)
                .ok()
                .or_else(|| Some(Box::new(line.parse::<pq::Identity>().ok()?)))
        };
        Ok(Self {
            identities: read(file, "secret key (AGE-SECRET-KEY-…), as `age-keygen` writes it", parse)?,
            ..Self::default()
        })
    }

    pub(super) fn encrypt(&self, plain: Vec<u8>) -> Result<Vec<u8>, ClusterError> {
        if self.recipients.is_empty() {
            return Ok(plain);
        }
        let encrypt = || -> Result<_, Box<dyn Error>> {
            let encryptor =
                Encryptor::with_recipients(self.recipients.iter().map(|recipient| &**recipient as _))?;
            let mut writer = encryptor.wrap_output(Vec::with_capacity(plain.len() + 4096))?;
            writer.write_all(&plain)?;
            Ok(writer.finish()?)
        };
        encrypt().map_err(|error| {
            ClusterError::new(
                ErrorCode::Configuration,
                format!("cannot encrypt for --archive-recipients-file: {error}"),
            )
        })
    }

    pub(super) fn decrypt(&self, name: &str, object: Vec<u8>) -> Result<Vec<u8>, ClusterError> {
        if !object.starts_with(MAGIC) {
            return Ok(object);
        }
        let decrypt = || {
            let mut plain = Vec::with_capacity(object.len());
            Decryptor::new_buffered(&object[..])?
                .decrypt(self.identities.iter().map(|identity| &**identity as _))?
                .read_to_end(&mut plain)?;
            Ok(plain)
        };
        decrypt().map_err(|error| match error {
            DecryptError::NoMatchingKeys => ClusterError::new(
                ErrorCode::Usage,
                format!("the archive's object {name} is encrypted, and --identity-file has no key for it"),
            ),
            error => ClusterError::new(
                ErrorCode::Backup,
                format!("the archive's object {name} is damaged: {error}"),
            ),
        })
    }
}

/// One key in each line, beside comments. An error never quotes the line.
fn read<K>(path: Option<&Path>, kind: &str, parse: fn(&str) -> Option<K>) -> Result<Vec<K>, ClusterError> {
    let Some(path) = path else { return Ok(Vec::new()) };
    let refusal =
        |why: String| ClusterError::new(ErrorCode::Configuration, format!("{}: {why}", path.display()));
    let bytes = std::fs::read(path).map_err(|error| refusal(error.to_string()))?;
    // It follows a byte order mark.
    let text = encoding_rs::UTF_8.decode(&bytes).0;
    let lines = (1..)
        .zip(text.lines())
        .flat_map(|(number, line)| line.split('\r').map(move |line| (number, line.trim())));
    let keys = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let keys = keys
        .map(|(number, line)| parse(line).ok_or_else(|| refusal(format!("line {number} is no {kind}"))))
        .collect::<Result<Vec<_>, _>>()?;
    if keys.is_empty() { Err(refusal(format!("it has no {kind}"))) } else { Ok(keys) }
}

#[cfg(test)]
mod tests {
    use age::secrecy::ExposeSecret as _;

    use super::*;

    #[test]
    fn post_quantum_keys_are_read_as_editors_save_them() {
        let (identity, directory) = (pq::Identity::generate(), tempfile::tempdir().unwrap());
        let (public, secret) = (directory.path().join("public"), directory.path().join("secret"));
        std::fs::write(&public, format!("\u{feff}# ours\r\n\r\n{} \r\n", identity.to_public())).unwrap();
        let text = format!("\u{feff}{}", identity.to_string().expose_secret());
        std::fs::write(&secret, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();

        let object = Keys::for_writing(Some(&public)).unwrap().encrypt(b"plain".into()).unwrap();
        assert!(Keys::default().decrypt("x", object.clone()).is_err());
        assert_eq!(Keys::for_reading(Some(&secret)).unwrap().decrypt("x", object).unwrap(), b"plain");
        let swapped = Keys::for_writing(Some(&secret)).err().unwrap().what();
        assert!(swapped.contains("line 1") && !swapped.contains("SECRET"), "{swapped}");
    }
}
