"""Computes PageRank on Spark from a Parquet export, and stores it in each node's property `pagerank`."""
# mypy: disable-error-code="import-not-found"

import argparse
import os
from collections.abc import Iterator
from itertools import islice

from neo4j import GraphDatabase
from pyspark.sql import DataFrame, Row, SparkSession
from pyspark.sql import functions as F

DAMPING = 0.85
BATCH_ROWS = 1000
WRITERS = 4
# A node that was deleted after the export matches nothing.
WRITE = "UNWIND $rows AS row MATCH (n) WHERE elementId(n) = row.id SET n.pagerank = row.score"


def read(spark: SparkSession, export: str) -> tuple[DataFrame, DataFrame]:
    # The files differ in their property columns, so the schemas name only shared ones.
    nodes = spark.read.schema("_id string").parquet(f"{export}/nodes")
    relationships = spark.read.schema("_start string, _end string").parquet(f"{export}/relationships")
    # A node is in the file of each of its labels.
    return nodes.toDF("id").distinct(), relationships.toDF("id", "target")


def pagerank(nodes: DataFrame, relationships: DataFrame, iterations: int) -> DataFrame:
    """GDS's unnormalised formula: 1 - d + d * sum(score / out-degree) over the incoming relationships."""
    degrees = relationships.groupBy("id").agg(F.count("*").alias("degree"))
    links = relationships.join(degrees, "id").checkpoint()
    nodes = nodes.checkpoint()
    scores = nodes.withColumn("score", F.lit(1 - DAMPING))
    for _ in range(iterations):
        shares = links.join(scores, "id").select("target", F.col("score") / F.col("degree")).toDF("id", "share")
        sums = shares.groupBy("id").agg(F.sum("share").alias("received"))
        score = 1 - DAMPING + DAMPING * F.coalesce("received", F.lit(0.0))
        # Without a checkpoint, the query plan would grow with each iteration.
        scores = nodes.join(sums, "id", "left").select("id", score.alias("score")).checkpoint()
    return scores


def write(scores: DataFrame) -> None:
    """The executors write their own partitions, so no machine holds all scores."""
    uri, database = os.environ.get("NEO4J_URI", "neo4j://127.0.0.1:7687"), os.environ.get("NEO4J_DATABASE")
    user = os.environ.get("NEO4J_USERNAME")
    auth = (user, os.environ["NEO4J_PASSWORD"]) if user else None

    def write_partition(rows: Iterator[Row]) -> None:
        with GraphDatabase.driver(uri, auth=auth) as driver:
            while batch := [row.asDict() for row in islice(rows, BATCH_ROWS)]:
                driver.execute_query(WRITE, rows=batch, database_=database)

    scores.repartition(WRITERS).foreachPartition(write_partition)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("export", help="the directory of `kotoba-cluster export --format parquet`")
    parser.add_argument("--checkpoints", required=True, help="a directory for intermediate results")
    parser.add_argument("--iterations", type=int, default=20)
    options = parser.parse_args()
    with SparkSession.builder.appName("pagerank").getOrCreate() as spark:
        spark.sparkContext.setLogLevel("WARN")
        spark.sparkContext.setCheckpointDir(options.checkpoints)
        nodes, relationships = read(spark, options.export)
        write(pagerank(nodes, relationships, options.iterations))


if __name__ == "__main__":
    main()
