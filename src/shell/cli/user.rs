//! `user`: manages users and their roles.

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};

use clap::{
    Args, Subcommand,
    builder::{PossibleValuesParser, TypedValueParser},
};
use kotoba_client::{Client, Credentials, Role};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use serde_json::json;

use super::{
    args::{ConnectArgs, OutputArgs},
    connect::connect,
    output, password,
};

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Lists the users and their roles, in all databases and in single ones.
    List {
        #[command(flatten)]
        connect: ConnectArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Adds a user. The first user turns authentication on.
    Add {
        #[command(flatten)]
        new: NewPasswordArgs,
        /// What the user may do [default: admin for the first user, and no role for any other].
        #[arg(long, value_parser = roles())]
        role: Option<Role>,
    },
    /// Changes a user's password.
    Password(NewPasswordArgs),
    /// Grants a user an additional role.
    Grant(RoleArgs),
    /// Revokes a user's role: in the database that --database names, or else wherever the user has it.
    Revoke(RoleArgs),
    /// Removes a user.
    Remove {
        /// The user's name.
        name: String,
        /// Allows removing the last user, which turns authentication off.
        #[arg(long)]
        last: bool,
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

#[derive(Debug, Args)]
pub(super) struct NewPasswordArgs {
    /// The user's name.
    name: String,
    /// A file with the new password [default: it is asked for, or read from standard input].
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
pub(super) struct RoleArgs {
    /// The user's name.
    name: String,
    /// A reader only reads, an editor also changes data, indexes and constraints, and an admin may do everything.
    #[arg(value_parser = roles())]
    role: Role,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn roles() -> impl TypedValueParser<Value = Role> {
    PossibleValuesParser::new(Role::ALL.map(Role::name)).try_map(|name| name.parse::<Role>())
}

/// A user's roles.
struct Roles {
    everywhere: Vec<Role>,
    by_database: BTreeMap<String, Vec<Role>>,
}

impl Roles {
    async fn of(client: &Client, name: &str, everywhere: Vec<Role>) -> Result<Self, ClusterError> {
        Ok(Self { everywhere, by_database: client.database_roles(name).await? })
    }

    /// Those that hold in a database, or in any.
    fn within(&self, database: Option<&str>) -> impl Iterator<Item = Role> {
        let scoped = self.by_database.iter().filter(move |(name, _)| database.is_none_or(|own| own == *name));
        self.everywhere.iter().chain(scoped.flat_map(|(_, roles)| roles)).copied()
    }

    fn revoke(&mut self, role: Role, database: Option<&str>) {
        self.everywhere.retain(|own| *own != role);
        for (name, roles) in &mut self.by_database {
            roles.retain(|own| *own != role || database.is_some_and(|database| database != name));
        }
    }

    /// Such as `reader, editor of shop`. Without any it is empty.
    fn text(&self) -> String {
        let scoped = self.by_database.iter();
        let scoped =
            scoped.flat_map(|(name, roles)| roles.iter().map(move |role| format!("{role} of {name}")));
        Vec::from_iter(self.everywhere.iter().map(ToString::to_string).chain(scoped)).join(", ")
    }
}

fn scope(to: &ConnectArgs) -> String {
    to.database_name().map_or_else(|| "in all databases".into(), |name| format!("in the database {name}"))
}

pub(super) async fn run(command: UserCommand) -> Result<ExitCode, ClusterError> {
    match command {
        UserCommand::List { connect: to, output: form } => list(&connect(to).await?, &form).await?,
        UserCommand::Add { new: args, role } => {
            let (name, scope) = (args.name.clone(), scope(&args.connect));
            let (client, new) = prepare(args).await?;
            let rights = match role.or(client.users().await?.is_empty().then_some(Role::Admin)) {
                Some(role) => {
                    client.add_user_with_role(new, role).await?;
                    format!("with the role {role} {scope}")
                }
                None => {
                    client.add_user(new).await?;
                    format!("without a role: `kotoba-cluster user grant {name} ROLE` gives one")
                }
            };
            output::message(&format!(
                "Added {name}, {rights}. Commands log on with --user {name}, or KOTOBA_USER={name}."
            ));
        }
        UserCommand::Password(args) => {
            let (client, new) = prepare(args).await?;
            client.set_password(new).await?;
            output::message("The password is changed.");
        }
        UserCommand::Grant(RoleArgs { name, role, connect: to }) => {
            let scope = scope(&to);
            connect(to).await?.grant_role(&name, role).await?;
            output::message(&format!("Granted {role} to {name} {scope}."));
        }
        UserCommand::Revoke(args) => revoke(args).await?,
        UserCommand::Remove { name, last, connect: to } => {
            let client = connect(to).await?;
            if last { client.remove_last_user(&name).await } else { client.remove_user(&name).await }?;
            output::message(&format!("Removed {name}."));
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn list(client: &Client, form: &OutputArgs) -> Result<(), ClusterError> {
    let mut users = BTreeMap::new();
    for (name, everywhere) in client.user_roles().await? {
        let roles = Roles::of(client, &name, everywhere).await?;
        users.insert(name, roles);
    }
    if users.is_empty() {
        output::message("There are no users: nobody is asked for a password.");
    }
    let json = json!({
        "users": Vec::from_iter(users.keys()),
        "roles": BTreeMap::from_iter(users.iter().map(|(name, roles)| (name, &roles.everywhere))),
        "database_roles": BTreeMap::from_iter(users.iter().map(|(name, roles)| (name, &roles.by_database))),
    });
    let row = |(name, roles): (&String, &Roles)| {
        let roles = roles.text();
        output::row![name, if roles.is_empty() { "-" } else { &roles }]
    };
    output::print(form.output, &json, || output::columns(&Vec::from_iter(users.iter().map(row))))
}

/// Reports the user's remaining roles. Fails if nothing would change although the user has the role's rights.
async fn revoke(RoleArgs { name, role, connect: to }: RoleArgs) -> Result<(), ClusterError> {
    let (scope, database) = (scope(&to), to.database_name().map(|name| name.to_ascii_lowercase()));
    let (client, database) = (connect(to).await?, database.as_deref());
    let everywhere = client.user_roles().await?.remove(&name).unwrap_or_default();
    let mut roles = Roles::of(&client, &name, everywhere).await?;
    let has_role = roles.within(database).any(|own| own == role);
    if !has_role && let Some(higher) = roles.within(database).find(|own| *own > role) {
        let what =
            format!("user {name} has the rights of the role {role} by the role {higher}: revoke that one");
        return Err(ClusterError::new(ErrorCode::UsersRefused, what));
    }
    client.revoke_role(&name, role).await?;
    roles.revoke(role, database);
    let done = match has_role {
        true => format!("Revoked {role} from {name} {scope}"),
        false => format!("There was no role {role} to revoke from {name} {scope}"),
    };
    let left = roles.text();
    output::message(&format!("{done}. Roles left: {}.", if left.is_empty() { "none" } else { &left }));
    Ok(())
}

async fn prepare(args: NewPasswordArgs) -> Result<(Client, Credentials), ClusterError> {
    // Prompts before connecting, since nothing would serve the connection meanwhile.
    let password = password::new(&args.name, args.new_password_file.as_deref())?;
    Ok((connect(args.connect).await?, Credentials::new(args.name, password)))
}
