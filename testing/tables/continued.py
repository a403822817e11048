"""Goal: the tables of a release continue after an upgrade, and DuckDB and PyIceberg read old and new files together."""

import argparse
import json
import pathlib

import deployment
from deployment import SAMPLE, Deployment
from engines import Row
from harness.waiting import wait_for

PLAIN, KEYED, PAUSED = "plain", "keyed", "paused"
# More than a merge of small files needs.
SMALL_EXPORTS = 9


class Tables:
    def __init__(self, running: Deployment) -> None:
        self.running = running
        self.rows: dict[str, list[Row]] = {PLAIN: [], KEYED: [], PAUSED: []}
        for topic in self.rows:
            running.create(topic, *(["cleanup.policy=compact"] if topic == KEYED else []))

    def export(self, *topics: str) -> None:
        for topic in topics:
            number = len(self.rows[topic])
            row = {"number": number, "name": f"name {number}", "share": number + 0.5}
            self.running.append(topic, [{"key": str(number), "value": row}])
            self.running.load(topic)
            self.rows[topic].append(row)

    def check(self) -> None:
        for topic, rows in self.rows.items():
            self.running.expect(topic, rows)
            for column in ["name", "share"]:
                for row in [rows[0], rows[-1]]:
                    found = self.running.duckdb.connection.execute(f"SELECT number FROM carnax.topics.{topic} WHERE {column} = ?", [row[column]])
                    assert found.fetchall() == [(row["number"],)], f"{topic}: {row}"

    def are_protected(self) -> bool:
        """Reads the stored files, and causes no export."""
        for topic in self.rows:
            with self.running.store.open_input_file(self.running.describe(topic)["metadata_location"].removeprefix("s3://")) as file:
                if json.load(file)["properties"].get("gc.enabled") != "false":
                    return False
        return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("released", type=pathlib.Path, help="folder with the servers of a release")
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    arguments = parser.parse_args()

    with deployment.running(arguments.programs.resolve(), SAMPLE, is_short=True, released=arguments.released.resolve()) as running:
        tables = Tables(running)
        for _ in range(3):
            tables.export(PLAIN, KEYED, PAUSED)
        running.carnax("topic", "alter", PAUSED, "--config=table.mode=off", "--yes")
        tables.check()

        running.replace_servers()
        tables.export(PLAIN)
        running.start_worker()
        wait_for("new versions of idle tables", tables.are_protected)
        tables.check()

        wait_for("upgrade", lambda: running.cluster.attempt("cluster", "upgrade").returncode == 0)
        tables.rows[KEYED][0]["name"] = "changed"
        running.append(KEYED, [{"key": "0", "value": tables.rows[KEYED][0]}])
        for _ in range(SMALL_EXPORTS):
            tables.export(PLAIN, KEYED)
        wait_for("merge of old and new rows", lambda: running.describe(PLAIN)["files"] < SMALL_EXPORTS)
        tables.check()
    print("old tables get new rows, updates and merges, and idle ones protect their files")


if __name__ == "__main__":
    main()
