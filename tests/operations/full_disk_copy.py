"""A disk fills up during a repartitioning: the copy is cancelled, nothing is lost, and a later one works. Run it under `unshare -rm`."""

import subprocess

from copies import SUMMARY, fill, shown
from databases import NODES, Tenants, alone, column
from nodes import arguments, until


def a_full_disk_cancels_a_copy(cluster, driver):
    column(driver, "system", "CREATE DATABASE acme")
    fill(driver, "acme", 100_000)
    before, ballast = alone(driver, "acme", SUMMARY), cluster.directory / "n2/ballast"
    alone(driver, "system", "ALTER DATABASE acme SET OPTION partitions 8 NOWAIT")
    subprocess.run(["dd", "if=/dev/zero", f"of={ballast}", "bs=1M"], capture_output=True)
    # n2 must persist this change of the meta group before it has noticed that its disk is full.
    column(driver, "acme", "CALL db.settings.set('rebuild_after', '6m')")
    until("the copy has ended", lambda: "copying" not in shown(driver, "acme", "statusMessage")[0])
    partitions, message = shown(driver, "acme", "partitions, statusMessage")
    assert partitions == 1 and "n2 has no room" in message, (partitions, message)
    column(driver, "acme", "CREATE (:Meanwhile)")
    ballast.unlink()
    cluster.until_up()
    until("a copy has room", lambda: cluster.succeeds("query", "ALTER DATABASE acme SET OPTION partitions 8"))
    assert alone(driver, "acme", SUMMARY) == before
    assert column(driver, "acme", "MATCH (n:Meanwhile) RETURN count(n)") + shown(driver, "acme", "partitions") == [1, 8]
    cluster.run("verify", "--database=acme")


with Tenants(arguments(__doc__).parse_args(), NODES) as nodes:
    disk = nodes.directory / "n2"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1g", "tmpfs", disk], check=True)
    nodes.callback(subprocess.run, ["umount", disk])
    nodes.play(a_full_disk_cancels_a_copy)
