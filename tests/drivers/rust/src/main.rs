//! Rust's driver: values, transactions, a result of many pages, eight clients on one node.

use std::env::var;

use neo4rs::{Graph, Node, query};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let graph = Graph::new(var("URI")?, var("KOTOBA_USER")?, var("KOTOBA_PASSWORD")?)?;
    for (name, is_kept) in [("kept", true), ("dropped", false)] {
        let mut transaction = graph.start_txn().await?;
        transaction.run(query("CREATE (:Rust {name: $name})").param("name", name)).await?;
        if is_kept {
            transaction.commit().await?;
        } else {
            transaction.rollback().await?;
        }
    }
    let mut rows = graph.execute(query("MATCH (n:Rust) UNWIND range(1, 2500) AS i RETURN n")).await?;
    let mut count = 0;
    while let Some(row) = rows.next().await? {
        assert_eq!(row.get::<Node>("n")?.get::<String>("name")?, "kept");
        count += 1;
    }
    assert_eq!(count, 2500);

    let mut clients = tokio::task::JoinSet::new();
    for _ in 0..8 {
        let (graph, merge) = (graph.clone(), var("MERGE")?);
        clients.spawn(async move {
            for _ in 0..25 {
                graph.run(query(&merge)).await.expect("it counts");
            }
        });
    }
    clients.join_all().await;
    Ok(())
}
