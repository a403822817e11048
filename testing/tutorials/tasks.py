"""Runs the console blocks of the task pages, each page on a new `carnax dev`: `tasks.py FOLDER_OF_CARNAX [PAGE...]`.

Without arguments, it finds all pages with such a block, so a new one cannot stay untested. Only ports are replaced.
harness/page.py describes the steps.
"""

import contextlib
import pathlib
import shutil
import sys
import tempfile

from harness.page import ROOT, Command, File, block, parse_task
from main import Reader, wait_for_url

# The pages that other suites follow, by the start of their paths.
OTHER_PAGES = (
    "docs/log/one-key.md",
    "docs/log/python-streams.md",
    "docs/moving/",
    "docs/operate/backup.md",
    "docs/operate/deployment.md",
    "docs/queues/fastapi.md",
    "docs/queues/outbox.md",
    "docs/tutorials/",
)
# procedures.py follows the end of this page, which needs a cluster.
CLUSTER_SECTION = "\n## Restoring into another place\n"


def task_pages() -> list[str]:
    pages = [str(page.relative_to(ROOT)) for page in ROOT.glob("docs/**/*.md") if "```console" in page.read_text()]
    return sorted(page for page in pages if not page.startswith(OTHER_PAGES))


def follow(page: str, reader: Reader) -> None:
    (reader.folder / "cli").symlink_to(ROOT / "cli")
    # On a terminal, curl shows no progress.
    (reader.folder / ".curlrc").write_text("no-progress-meter\n")
    reader.start(block("getting-started.md#First records"))
    wait_for_url(f"{reader.environment['CARNAX_ENDPOINT']}/readyz")

    steps = parse_task(reader.with_ports(page.partition(CLUSTER_SECTION)[0]))
    assert steps, "the page has no steps"
    for step in steps:
        match step:
            case File(name, text):
                (reader.folder / name).write_text(text)
            case Command():
                reader.run(step)


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    programs = pathlib.Path(sys.argv[1]).resolve()

    for page in sys.argv[2:] or task_pages():
        folder = pathlib.Path(tempfile.mkdtemp(prefix="carnax-task-"))
        print(f"{page}: running in {folder}", flush=True)
        with contextlib.ExitStack() as cleanup:
            follow((ROOT / page).read_text(), Reader(programs, folder, cleanup))
        shutil.rmtree(folder, ignore_errors=True)
        print(f"{page}: passed")


if __name__ == "__main__":
    main()
