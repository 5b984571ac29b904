//! The settings of an S3 client: the `AWS_` variables, completed from a profile in AWS's shared files.

use std::{collections::BTreeMap, io::ErrorKind, path::PathBuf};

/// The settings of a profile that are used, with their variables. The first three belong together.
const SETTINGS: [(&str, &str); 7] = [
    ("aws_access_key_id", "AWS_ACCESS_KEY_ID"),
    ("aws_secret_access_key", "AWS_SECRET_ACCESS_KEY"),
    ("aws_session_token", "AWS_SESSION_TOKEN"),
    ("region", "AWS_REGION"),
    ("endpoint_url", "AWS_ENDPOINT_URL"),
    ("ca_bundle", "AWS_CA_BUNDLE"),
    ("request_checksum_calculation", "AWS_REQUEST_CHECKSUM_CALCULATION"),
];
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
/// Each of these names credentials.
const CREDENTIALS: [&str; 4] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
];

/// It has secrets, so it has no `Debug`.
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn gather() -> Result<Self, String> {
        let all = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
        let own = Self(all.filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty()).collect());
        if own.has_credentials() && own.get("AWS_PROFILE").is_none() {
            return Ok(own);
        }
        let (config, credentials) =
            (own.read("AWS_CONFIG_FILE", "config")?, own.read("AWS_SHARED_CREDENTIALS_FILE", "credentials")?);
        own.with_profile(&config, &credentials)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter()
    }

    pub(super) fn is_plain_http(&self) -> bool {
        self.endpoint().is_some_and(|endpoint| endpoint.starts_with("http://"))
    }

    fn endpoint(&self) -> Option<&str> {
        ENDPOINTS.iter().find_map(|name| self.get(name))
    }

    fn has_credentials(&self) -> bool {
        CREDENTIALS.iter().any(|name| self.get(name).is_some())
    }

    /// A shared file, or nothing if a service has no access to the usual one.
    fn read(&self, variable: &str, name: &str) -> Result<String, String> {
        let usual = || std::env::home_dir().map(|home| home.join(".aws").join(name));
        let Some(path) = self.get(variable).map(PathBuf::from).or_else(usual) else {
            return Ok(String::new());
        };
        match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            Err(_) if self.get(variable).or(self.get("AWS_PROFILE")).is_none() => Ok(String::new()),
            read => read.map_err(|error| format!("{}: {error}", path.display())),
        }
    }

    /// Variables take precedence. The default profile counts only if it has keys.
    fn with_profile(mut self, config: &str, credentials: &str) -> Result<Self, String> {
        let named = self.get("AWS_PROFILE").map(str::to_owned);
        let name = named.as_deref().unwrap_or("default");
        let mut profile = section(config, &format!("profile {name}"));
        profile.extend(section(config, name).into_iter().filter(|_| name == "default"));
        profile.extend(section(credentials, name));
        let has_keys = profile.contains_key("aws_access_key_id") && !profile.contains_key("role_arn");
        if !has_keys && !self.has_credentials() {
            // The instance's role must not stand in for an identity that the user has named.
            return match &named {
                Some(name) => Err(format!(
                    "the AWS profile {name} does not exist, or has no keys of its own: export those that `aws configure export-credentials` prints"
                )),
                None => Ok(self),
            };
        }
        for (setting, variable) in &SETTINGS[if self.has_credentials() { 3 } else { 0 }..] {
            let is_set = match *variable {
                "AWS_ENDPOINT_URL" => self.endpoint().is_some(),
                "AWS_REGION" => self.get(variable).or(self.get("AWS_DEFAULT_REGION")).is_some(),
                _ => self.get(variable).is_some(),
            };
            if let Some(value) = profile.get(setting).filter(|_| !is_set) {
                self.0.insert((*variable).to_owned(), (*value).to_owned());
            }
        }
        Ok(self)
    }
}

/// The settings in one section of an INI file, without the indented ones of single services.
fn section<'t>(text: &'t str, wanted: &str) -> BTreeMap<&'t str, &'t str> {
    let (mut settings, mut is_inside, mut is_nested) = (BTreeMap::new(), false, false);
    for line in text.lines().filter(|line| !line.trim_start().starts_with(['#', ';'])) {
        if let Some((header, _)) = line.trim_start().strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            (is_inside, is_nested) = (header.split_whitespace().eq(wanted.split_whitespace()), false);
        } else if let Some((name, value)) = line.split_once('=')
            && is_inside
            && !(is_nested && line.starts_with([' ', '\t']))
        {
            is_nested = value.trim().is_empty();
            settings.insert(name.trim(), value.trim());
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "[default]\nregion = one\n\n[profile  backup] # ours\nregion=two\ns3 =\n  region = nested\n\
        endpoint_url = http://127.0.0.1:9\n[profile sso]\nsso_session = company\n[profile role]\nrole_arn = other\n";
    const CREDENTIALS: &str = "[default]\naws_access_key_id = a\naws_secret_access_key = b=\n; aws_session_token = old\n\
        [backup]\r\naws_access_key_id = c\r\naws_secret_access_key = d\r\naws_session_token = e\r\n[role]\naws_access_key_id = f\n";

    /// The settings without their prefix.
    fn resolve(variables: &str, credentials: &str) -> Result<String, String> {
        let pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
        let variables =
            Variables(pairs.map(|(name, value)| (format!("AWS_{name}"), value.to_owned())).collect());
        let all = variables.with_profile(CONFIG, credentials)?;
        let settings = all.iter().filter(|(name, _)| *name != "AWS_PROFILE");
        Ok(Vec::from_iter(settings.map(|(name, value)| format!("{}={value}", &name[4..]))).join(" "))
    }

    #[test]
    fn a_profile_completes_the_variables() {
        for (variables, expected) in [
            ("", "ACCESS_KEY_ID=a REGION=one SECRET_ACCESS_KEY=b="),
            (
                "PROFILE=backup",
                "ACCESS_KEY_ID=c ENDPOINT_URL=http://127.0.0.1:9 REGION=two SECRET_ACCESS_KEY=d SESSION_TOKEN=e",
            ),
            ("PROFILE=backup ACCESS_KEY_ID=x ENDPOINT=y", "ACCESS_KEY_ID=x ENDPOINT=y REGION=two"),
        ] {
            assert_eq!(resolve(variables, CREDENTIALS).unwrap(), expected, "{variables}");
        }
        assert_eq!(resolve("", "").unwrap(), "", "the instance's role is used as without the files");
    }

    #[test]
    fn a_named_profile_without_keys_is_refused() {
        for name in ["sso", "role", "unknown"] {
            assert!(resolve(&format!("PROFILE={name}"), CREDENTIALS).unwrap_err().contains(name));
        }
    }
}
