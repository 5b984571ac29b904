//! `user`: who may use the cluster.

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};

use clap::{
    Args, Subcommand,
    builder::{PossibleValuesParser, TypedValueParser},
};
use kotoba_client::{Client, Credentials, Role};
use kotoba_rpc::error::ClusterError;
use serde_json::json;

use super::{
    args::{ConnectArgs, OutputArgs},
    connect::connect,
    output, password,
};

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Lists the users and their roles.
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
        /// What the user may do. The first user has to be an admin.
        #[arg(long, value_parser = roles(), default_value = "admin")]
        role: Role,
    },
    /// Changes a user's password.
    Password(NewPasswordArgs),
    /// Grants a user an additional role.
    Grant(RoleArgs),
    /// Revokes a user's role.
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

fn scope(to: &ConnectArgs) -> String {
    to.database_name()
        .map(|name| format!(" in the database {name}. Roles for all databases are unchanged"))
        .unwrap_or_default()
}

pub(super) async fn run(command: UserCommand) -> Result<ExitCode, ClusterError> {
    match command {
        UserCommand::List { connect: to, output: form } => {
            let users = connect(to).await?.user_roles().await?;
            if users.is_empty() {
                output::message("There are no users: nobody is asked for a password.");
            }
            let json = json!({ "users": Vec::from_iter(users.keys()), "roles": users });
            output::print(form.output, &json, || listing(&users))?;
        }
        UserCommand::Add { new: args, role } => {
            let name = args.name.clone();
            let (client, new) = prepare(args).await?;
            client.add_user_with_role(new, role).await?;
            output::message(&format!(
                "Added {name}, with the role {role}. Commands log on with --user {name}, or KOTOBA_USER={name}."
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
            output::message(&format!("Granted {role} to {name}{scope}."));
        }
        UserCommand::Revoke(RoleArgs { name, role, connect: to }) => {
            let scope = scope(&to);
            connect(to).await?.revoke_role(&name, role).await?;
            output::message(&format!("Revoked {role} from {name}{scope}."));
        }
        UserCommand::Remove { name, last, connect: to } => {
            let client = connect(to).await?;
            if last { client.remove_last_user(&name).await } else { client.remove_user(&name).await }?;
            output::message(&format!("Removed {name}."));
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// A line for each user. While all are admins it is just the name, as scripts for release 0.2 expect.
fn listing(users: &BTreeMap<String, Vec<Role>>) -> String {
    let shows_roles = users.values().any(|roles| *roles != [Role::Admin]);
    let width = users.keys().map(|name| name.chars().count()).max().unwrap_or(0);
    let line = |(name, roles): (&String, &Vec<Role>)| match roles[..] {
        _ if !shows_roles => name.clone(),
        [] => format!("{name:width$}  -"),
        _ => format!("{name:width$}  {}", Vec::from_iter(roles.iter().map(|role| role.name())).join(",")),
    };
    Vec::from_iter(users.iter().map(line)).join("\n")
}

async fn prepare(args: NewPasswordArgs) -> Result<(Client, Credentials), ClusterError> {
    // Before there is a connection, which nobody would look after meanwhile.
    let password = password::new(&args.name, args.new_password_file.as_deref())?;
    Ok((connect(args.connect).await?, Credentials::new(args.name, password)))
}
