"""Goal: the appends of default Kafka clients take the cheaper way, and are stored once. Python producers lose no record of a burst.

Method: runs workloads of beside_kafka.py briefly on one frontend, without Apache Kafka, and counts uploads and inline bytes.
The bursts are smaller than those of the benchmark, and their timeouts are shorter in proportion.
"""

import argparse
import dataclasses
import pathlib

from bursts import PRODUCERS, burst
from clients import installed
from cluster import PUTS_PER_SECOND, PUTS_PER_SECOND_MAX
from comparison import systems
from comparison.workloads import LARGE_BATCHES, Options, Producers, Result

# A writer that waits would otherwise need one upload for each 80 kB, or for less.
INLINE_BYTES_PER_UPLOAD_MIN = 1_000_000
INLINE_SEGMENT_BYTES_MAX = 128 * 1_024
# With optimized programs, full speed exceeds the limit of the nodes. They accept at least this much first.
INLINE_BYTES_BEFORE_REFUSAL_MIN = 8 * 2**20
# The first requests of a producer are small, and the budget grows while the counters are read.
SPARE_UPLOADS = 3
# Five batches of 16 KiB are in flight, and most uploads have all of them.
BLOCKED_UPLOAD_BYTES_MIN = 60_000
# At four uploads per second, about 240 of these records would be stored before the timeout.
BURST_RECORDS = 400


def is_inline(result: Result) -> bool:
    return result.growth["uploads"] <= SPARE_UPLOADS + result.growth["inline"] / INLINE_BYTES_PER_UPLOAD_MIN


def has_large_uploads(result: Result) -> bool:
    uploaded_bytes = result.growth["appended"] - result.growth["inline"]
    return uploaded_bytes > result.growth["inline"] and result.growth["uploads"] <= SPARE_UPLOADS + uploaded_bytes / INLINE_SEGMENT_BYTES_MAX


def shares_uploads(result: Result) -> bool:
    """Twice the PUT budget, because larger segments cost less."""
    return result.growth["uploads"] <= SPARE_UPLOADS + 2 * PUTS_PER_SECOND * result.growth["seconds"]


def has_full_uploads_within_ceiling(result: Result) -> bool:
    """The token bucket holds the uploads of two more seconds."""
    uploads_max = min(PUTS_PER_SECOND_MAX * (result.growth["seconds"] + 2), result.growth["appended"] / BLOCKED_UPLOAD_BYTES_MIN)
    return result.growth["inline"] == 0 and result.growth["uploads"] <= SPARE_UPLOADS + uploads_max


CASES = [
    ("Java at 1,000 records per second", "quorum", Producers(rate=1_000), is_inline),
    ("Java with large batches", "quorum", Producers(settings=LARGE_BATCHES), has_large_uploads),
    ("librdkafka at 1,000 records per second", "quorum", Producers(rate=1_000, is_librdkafka=True), shares_uploads),
    # After this case, the nodes may refuse small appends for a while.
    ("Java at full speed", "quorum", Producers(), is_inline),
    ("Java at full speed", "bucket", Producers(), has_full_uploads_within_ceiling),
]


def count_inline(carnax: systems.Carnax) -> tuple[float, float]:
    """The bytes that the nodes have accepted, and the segments that they have refused."""
    return carnax.cluster.metric("carnax_frontend_inline_bytes_total"), carnax.cluster.metric("carnax_frontend_inline_refused_total")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the servers and carnax")
    parser.add_argument("--store", type=pathlib.Path, help="carnax-s3-test-server, if it is not in that folder")
    arguments = parser.parse_args()
    programs = arguments.programs.resolve()
    # More records than the burst that a frontend allows for small appends.
    options = Options(installed("java") / "4.3", seconds=2, warm_up=0, records_min=3_000)

    failures = []
    with systems.carnax(programs, arguments.store or programs / "carnax-s3-test-server", frontends=1) as carnax:
        for name, durability, workload, is_expected in CASES:
            carnax.choose(durability)
            before = count_inline(carnax)
            result = workload(carnax, options if durability == "quorum" else dataclasses.replace(options, records_min=1))
            carnax.delete_topics()

            accepted, refused = (new - old for old, new in zip(before, count_inline(carnax), strict=True))
            is_at_limit = is_expected is is_inline and refused > 0 and accepted >= INLINE_BYTES_BEFORE_REFUSAL_MIN
            has_passed = is_expected(result) or is_at_limit

            counts = "{uploads:.0f} uploads in {seconds:.1f} s, {inline:,.0f} of {appended:,.0f} bytes inline".format_map(result.growth)
            print(f"{'ok' if has_passed else 'FAILED'}: {name}, {durability}: {counts}", flush=True)
            if not has_passed:
                failures.append(f"{name}, {durability}: expected {is_expected.__name__}")

        for library in PRODUCERS:
            stored = burst(carnax.cluster, library, BURST_RECORDS).stored
            print(f"{'ok' if stored == BURST_RECORDS else 'FAILED'}: burst of {library}: {stored} of {BURST_RECORDS} records stored", flush=True)
            if stored != BURST_RECORDS:
                failures.append(f"burst of {library}: expected {BURST_RECORDS} records, actual {stored}")
        assert not failures, "; ".join(failures)


if __name__ == "__main__":
    main()
