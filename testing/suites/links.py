"""Goal: .ci/run finds its checkout, under its real path, through a link to the script, to its folder or to the checkout."""

import pathlib
import subprocess
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        for name, target in {"run": ROOT / ".ci/run", "ci": ROOT / ".ci", "checkout": ROOT}.items():
            pathlib.Path(folder, name).symlink_to(target)
        for script in ["./run", "ci/run", "checkout/.ci/run"]:
            steps = subprocess.check_output([script, "--list"], cwd=folder, text=True)
            assert steps.startswith("format "), (script, steps)
        for shared in ["ci/shared.sh", "checkout/.ci/shared.sh"]:
            root = subprocess.check_output(["bash", "-c", f"source {shared} && pwd"], cwd=folder, text=True)
            assert root == f"{ROOT}\n", (shared, root)


if __name__ == "__main__":
    main()
