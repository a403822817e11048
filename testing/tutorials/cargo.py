"""Builds the Rust package of a tutorial with the libraries of the test build, because Cargo would compile them all again."""

import pathlib
import re
import subprocess
import tomllib

ROOT = pathlib.Path(__file__).resolve().parents[2]


def can_build(programs: pathlib.Path) -> bool:
    """`.ci/run build` lists the libraries. A release has none."""
    return (programs / "libraries.txt").exists()


def build(command: str, folder: pathlib.Path, programs: pathlib.Path) -> None:
    """Puts the program where the command would. It can use only the dependencies in its manifest."""
    (target,) = re.findall(r"--release --target ([\w-]+)", command)
    manifest = tomllib.loads((folder / "Cargo.toml").read_text())
    (binary,) = manifest["bin"]
    output = folder / "target" / target / "release" / binary["name"]
    output.parent.mkdir(parents=True)

    crates = [name.replace("-", "_") for name in manifest["dependencies"]]
    options = [f"--edition={manifest['package']['edition']}", "--deny=warnings", "-Cstrip=symbols"]
    options += [f"-Ldependency={path}" for path in programs.glob("build/*/*/out")]
    for library in (programs / "libraries.txt").read_text().splitlines():
        if (name := pathlib.Path(library).stem.removeprefix("lib").partition("-")[0]) in crates:
            options.append(f"--extern={name}={library}")
    # The folder selects the toolchain.
    subprocess.run(["rustc", *options, "-o", output, folder / binary["path"]], cwd=ROOT, check=True)
