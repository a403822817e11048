"""MySQL and MongoDB servers that Debezium can read. They end with the cluster."""

import subprocess

import jvm
from harness.process import Process
from harness.servers import Cluster
from harness.waiting import wait_for

PROGRAMS = jvm.TARGET / "ci-clients/databases/conda/bin"
MYSQL_PORT, MONGODB_PORT = 11306, 11017


def start_mysql(cluster: Cluster) -> Process:
    folder = cluster.folder / "mysql"
    # The user only matters for root, which must name itself.
    common = ["--no-defaults", "--user=root", f"--datadir={folder}", "--performance-schema=OFF", "--innodb-use-native-aio=OFF"]
    subprocess.run([PROGRAMS / "mysqld", *common, "--initialize-insecure"], check=True, capture_output=True)
    (folder / "start.sql").write_text("CREATE USER debezium IDENTIFIED BY 'secret';\nGRANT ALL ON *.* TO debezium;\nCREATE DATABASE shop;\n")
    place = [f"--bind-address={cluster.store.address}", f"--port={MYSQL_PORT}", "--socket=mysql.sock", "--mysqlx=OFF", "--skip-name-resolve"]
    fast = ["--sync-binlog=0", "--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=OFF", "--innodb-flush-method=nosync"]
    return start(cluster, "mysqld", [*common, *place, *fast, f"--init-file={folder}/start.sql"], "ready for connections")


def start_mongodb(cluster: Cluster) -> Process:
    folder = cluster.folder / "mongodb"
    folder.mkdir()
    place = [f"--dbpath={folder}", f"--bind_ip={cluster.store.address}", f"--port={MONGODB_PORT}", "--nounixsocket"]
    options = ["--replSet=shop", "--wiredTigerCacheSizeGB=0.25", "--setParameter=diagnosticDataCollectionEnabled=false"]
    return start(cluster, "mongod", [*place, *options], "Waiting for connections")


def start(cluster: Cluster, name: str, arguments: list[str], ready: str) -> Process:
    server = Process(name, PROGRAMS / name, cluster.folder)
    server.arguments = arguments
    cluster.clients.append(server)
    server.start()
    wait_for(f"start of {name}", lambda: server.running() and ready in server.log.read_text())
    return server
