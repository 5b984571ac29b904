//! `user`: who may use the cluster.

use std::process::ExitCode;

use serde_json::json;

use super::{
    args::{NewPasswordArgs, UserCommand},
    connect::connect,
    output, password,
};
use crate::{
    client::{Client, Credentials},
    error::ClusterError,
};

pub(super) async fn run(command: UserCommand) -> Result<ExitCode, ClusterError> {
    match command {
        UserCommand::List { connect: to, output: form } => {
            let names = connect(to).await?.users().await?;
            if names.is_empty() {
                output::message("There are no users: nobody is asked for a password.");
            }
            output::print(form.output, &json!({ "users": names }), || names.join("\n"))?;
        }
        UserCommand::Add(args) => {
            let name = args.name.clone();
            let (client, new) = prepare(args).await?;
            client.add_user(new).await?;
            output::message(&format!(
                "Added {name}. Commands log on with --user {name}, or KOTOBA_USER={name}."
            ));
        }
        UserCommand::Password(args) => {
            let (client, new) = prepare(args).await?;
            client.set_password(new).await?;
            output::message("The password is changed.");
        }
        UserCommand::Remove { name, last, connect: to } => {
            let client = connect(to).await?;
            if last { client.remove_last_user(&name).await } else { client.remove_user(&name).await }?;
            output::message(&format!("Removed {name}."));
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn prepare(args: NewPasswordArgs) -> Result<(Client, Credentials), ClusterError> {
    // Before there is a connection, which nobody would look after meanwhile.
    let password = password::new(&args.name, args.new_password_file.as_deref())?;
    Ok((connect(args.connect).await?, Credentials::new(args.name, password)))
}
