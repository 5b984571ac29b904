//! Decodes client messages, regardless of the connection's state.

use std::{sync::Arc, time::Duration};

use kotoba_query::{Failure, Map, Value};

use super::{
    request::{Access, Client, Credentials, NotificationFilter, Route, TransactionOptions},
    tag,
    unpack::{INVALID_FORMAT, Unpacker, invalid},
    version::Version,
};

/// A message of a client.
#[derive(Debug)]
pub(super) enum Message {
    Hello(Hello),
    LogOn(Credentials),
    LogOff,
    Route(Route),
    Begin(TransactionOptions),
    Run { statement: Arc<str>, parameters: Map, options: Box<TransactionOptions> },
    Pull(Rows),
    Discard(Rows),
    Commit,
    Rollback,
    Reset,
    Goodbye,
    Telemetry,
}

/// The first message.
#[derive(Debug)]
pub(super) struct Hello {
    pub(super) client: Client,
    /// The parameters of its URL.
    pub(super) routing_context: Map,
    /// From Bolt 5.1 on they come with LOGON.
    pub(super) credentials: Option<Credentials>,
    /// On Bolt 4.4 the client may request the `utc` patch for date-times.
    pub(super) wants_utc: bool,
}

/// The arguments of PULL and DISCARD. Without a result id they refer to the last statement.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rows {
    pub(super) result: Option<u64>,
    pub(super) rows_max: Option<u64>,
}

impl Message {
    pub(super) fn read(
        mut from: Unpacker<'_>,
        version: Version,
        defaults: &NotificationFilter,
    ) -> Result<Self, Failure> {
        let (tag, count) = from.structure()?;
        let mut fields = Fields { left: count, from };
        let message = match tag {
            tag::HELLO => {
                let mut extra = fields.map("HELLO")?;
                let credentials = if version.has_log_on() { None } else { Some(extra.credentials()?) };
                let patches = extra.texts("patch_bolt")?;
                let wants_utc = version.major < 5 && patches.iter().any(|patch| &**patch == "utc");
                let routing = extra.map("routing")?;
                let client = extra.client(routing.is_some())?;
                let routing_context = routing.map(|Extra(context)| context).unwrap_or_default();
                Self::Hello(Hello { client, routing_context, credentials, wants_utc })
            }
            tag::LOGON if version.has_log_on() => Self::LogOn(fields.map("LOGON")?.credentials()?),
            tag::LOGOFF if version.has_log_on() => Self::LogOff,
            tag::ROUTE => {
                let mut context = fields.map("ROUTE")?;
                let address = context.text("address")?;
                let bookmarks = texts("bookmarks", fields.value()?)?;
                let mut extra = fields.map("ROUTE")?;
                Self::Route(Route {
                    address,
                    context: context.0,
                    bookmarks,
                    database: extra.text("db")?,
                    impersonated_user: extra.text("imp_user")?,
                })
            }
            tag::BEGIN => Self::Begin(fields.map("BEGIN")?.transaction_options(defaults)?),
            tag::RUN => {
                let Value::String(statement) = fields.value()? else {
                    return Err(invalid("The statement of RUN must be a string."));
                };
                let Value::Map(parameters) = fields.value()? else {
                    return Err(invalid("The parameters of RUN must be a map."));
                };
                let parameters = Arc::unwrap_or_clone(parameters);
                let options = Box::new(fields.map("RUN")?.transaction_options(defaults)?);
                Self::Run { statement, parameters, options }
            }
            tag::PULL => Self::Pull(fields.map("PULL")?.rows()?),
            tag::DISCARD => Self::Discard(fields.map("DISCARD")?.rows()?),
            tag::COMMIT => Self::Commit,
            tag::ROLLBACK => Self::Rollback,
            tag::RESET => Self::Reset,
            tag::GOODBYE => Self::Goodbye,
            tag::TELEMETRY => match fields.value()? {
                Value::Integer(0..=3) => Self::Telemetry,
                _ => return Err(invalid("The API of TELEMETRY must be a number from 0 to 3.")),
            },
            _ => return Err(invalid(format!("Bolt {version} has no message {tag:#04X}."))),
        };
        if fields.left > 0 || !fields.from.is_empty() {
            let message = format!("A message {tag:#04X} is longer than it may be.");
            return Err(Failure { code: INVALID_FORMAT, message });
        }
        Ok(message)
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Hello(_) => "HELLO",
            Self::LogOn(_) => "LOGON",
            Self::LogOff => "LOGOFF",
            Self::Route(_) => "ROUTE",
            Self::Begin(_) => "BEGIN",
            Self::Run { .. } => "RUN",
            Self::Pull(_) => "PULL",
            Self::Discard(_) => "DISCARD",
            Self::Commit => "COMMIT",
            Self::Rollback => "ROLLBACK",
            Self::Reset => "RESET",
            Self::Goodbye => "GOODBYE",
            Self::Telemetry => "TELEMETRY",
        }
    }
}

/// The fields of a message that are still to be read.
struct Fields<'a> {
    left: usize,
    from: Unpacker<'a>,
}

impl Fields<'_> {
    fn value(&mut self) -> Result<Value, Failure> {
        let missing = || Failure { code: INVALID_FORMAT, message: "A message lacks a field.".to_owned() };
        self.left = self.left.checked_sub(1).ok_or_else(missing)?;
        self.from.value()
    }

    fn map(&mut self, message: &str) -> Result<Extra, Failure> {
        match self.value()? {
            Value::Map(map) => Ok(Extra(Arc::unwrap_or_clone(map))),
            _ => Err(invalid(format!("A field of {message} must be a map."))),
        }
    }
}

/// A message's map of optional fields. Null counts as absent.
struct Extra(Map);

impl Extra {
    fn take(&mut self, name: &str) -> Option<Value> {
        self.0.remove(name).filter(|value| *value != Value::Null)
    }

    fn text(&mut self, name: &str) -> Result<Option<Arc<str>>, Failure> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(invalid(format!("'{name}' must be a string."))),
        }
    }

    fn texts(&mut self, name: &str) -> Result<Vec<Arc<str>>, Failure> {
        self.take(name).map_or(Ok(Vec::new()), |value| texts(name, value))
    }

    fn map(&mut self, name: &str) -> Result<Option<Self>, Failure> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::Map(map)) => Ok(Some(Self(Arc::unwrap_or_clone(map)))),
            Some(_) => Err(invalid(format!("'{name}' must be a map."))),
        }
    }

    fn integer(&mut self, name: &str) -> Result<Option<i64>, Failure> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::Integer(number)) => Ok(Some(number)),
            // JavaScript sends its numbers as floats.
            Some(Value::Float(number)) if number.fract() == 0.0 && number.abs() < 2_f64.powi(53) => {
                Ok(Some(number as i64))
            }
            Some(_) => Err(invalid(format!("'{name}' must be a whole number."))),
        }
    }

    /// The Python driver omits the scheme if it has no credentials.
    fn credentials(&mut self) -> Result<Credentials, Failure> {
        let scheme = self.text("scheme")?;
        let principal = self.text("principal")?;
        let credentials = self.text("credentials")?;
        Ok(match (scheme.as_deref(), principal, credentials) {
            (None | Some("none"), ..) => Credentials::None,
            (Some("basic"), Some(user), Some(password)) => Credentials::Basic { user, password },
            (Some("basic"), ..) => return Err(invalid("'basic' needs 'principal' and 'credentials'.")),
            (Some(scheme), principal, credentials) => {
                Credentials::Other { scheme: scheme.into(), principal, credentials }
            }
        })
    }

    fn client(&mut self, is_routed: bool) -> Result<Client, Failure> {
        let driver = self.map("bolt_agent")?.map_or(Ok(None), |mut agent| agent.text("product"))?;
        Ok(Client {
            user_agent: self.text("user_agent")?,
            driver,
            is_routed,
            notifications: self.notifications(&NotificationFilter::default())?,
        })
    }

    fn notifications(&mut self, defaults: &NotificationFilter) -> Result<NotificationFilter, Failure> {
        let minimum_severity = self.text("notifications_minimum_severity")?;
        if minimum_severity
            .as_deref()
            .is_some_and(|severity| !["OFF", "WARNING", "INFORMATION"].contains(&severity))
        {
            return Err(invalid("'notifications_minimum_severity' must be OFF, WARNING or INFORMATION."));
        }
        let disabled_categories = match self.take("notifications_disabled_categories") {
            None => defaults.disabled_categories.clone(),
            Some(categories) => texts("notifications_disabled_categories", categories)?,
        };
        Ok(NotificationFilter {
            minimum_severity: minimum_severity.or_else(|| defaults.minimum_severity.clone()),
            disabled_categories,
        })
    }

    fn transaction_options(&mut self, defaults: &NotificationFilter) -> Result<TransactionOptions, Failure> {
        let access = match self.text("mode")?.as_deref() {
            None | Some("w") => Access::Write,
            Some("r") => Access::Read,
            Some(mode) => return Err(invalid(format!("'mode' is '{mode}', and must be 'r' or 'w'."))),
        };
        let timeout = match self.integer("tx_timeout")?.map(u64::try_from) {
            None => None,
            Some(Ok(milliseconds)) => Some(Duration::from_millis(milliseconds)),
            Some(Err(_)) => return Err(invalid("'tx_timeout' is negative.")),
        };
        Ok(TransactionOptions {
            access,
            database: self.text("db")?,
            bookmarks: self.texts("bookmarks")?,
            timeout,
            metadata: self.map("tx_metadata")?.map(|metadata| metadata.0).unwrap_or_default(),
            impersonated_user: self.text("imp_user")?,
            notifications: self.notifications(defaults)?,
        })
    }

    fn rows(&mut self) -> Result<Rows, Failure> {
        let result = match self.integer("qid")? {
            None | Some(-1) => None,
            Some(result) => Some(u64::try_from(result).map_err(|_| invalid("'qid' is negative."))?),
        };
        let rows_max = match self.integer("n")? {
            None | Some(-1) => None,
            Some(rows @ 1..) => Some(rows.unsigned_abs()),
            Some(rows) => return Err(invalid(format!("'n' is {rows}, and must be -1 or above 0."))),
        };
        Ok(Rows { result, rows_max })
    }
}

fn texts(name: &str, value: Value) -> Result<Vec<Arc<str>>, Failure> {
    let wrong = || invalid(format!("'{name}' must be a list of strings."));
    match value {
        Value::Null => Ok(Vec::new()),
        Value::List(values) => Arc::unwrap_or_clone(values)
            .into_iter()
            .map(|value| if let Value::String(text) = value { Ok(text) } else { Err(wrong()) })
            .collect(),
        _ => Err(wrong()),
    }
}
