//! The load through Rust's driver. application.py describes it; tests/drivers/rust builds it.

use std::{env::var, io::stdin, sync::Arc, thread, time::Duration};

use neo4rs::{ConfigBuilder, Error, Graph, query};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (config, database) = (ConfigBuilder::new().uri(var("URI")?).user("").password(""), var("DATABASE")?);
    let graph = Graph::connect(if database.is_empty() { config } else { config.db(database) }.build()?)?;
    let mut transactions = Vec::new();
    for _ in 0..var("CONNECTIONS")?.parse()? {
        transactions.push(graph.start_txn().await?);
    }
    for transaction in transactions {
        transaction.rollback().await?;
    }

    let (count, pause): (i64, _) =
        (var("CLIENTS")?.parse()?, Duration::from_millis(var("PAUSE_MS")?.parse()?));
    let input = Arc::new(thread::spawn(|| stdin().lines().count()));
    let mut clients = tokio::task::JoinSet::new();
    for client in 0..count {
        let (graph, input, read, write) = (graph.clone(), Arc::clone(&input), var("READ")?, var("WRITE")?);
        clients.spawn(async move {
            for call in (0_i64..).take_while(|_| !input.is_finished()) {
                let (number, writes) = (call * count + client, call % 3 == 0);
                match graph.run(query(if writes { &write } else { &read }).param("number", number)).await {
                    Ok(_) if writes => println!("wrote {number}"),
                    Ok(_) => println!("read"),
                    Err(error) => {
                        println!("{} {error}", if is_unknown(&error) { "unknown" } else { "error" })
                    }
                }
                tokio::time::sleep(pause).await;
            }
        });
    }
    clients.join_all().await;
    Ok(())
}

/// The driver retries auto-commit statements only, and none whose connection was lost.
fn is_unknown(error: &Error) -> bool {
    match error {
        Error::Neo4j(error) => error.code().ends_with("TransactionCommitFailed"),
        error => matches!(error, Error::IOError { .. } | Error::ConnectionError | Error::ConnectionTimedOut),
    }
}
