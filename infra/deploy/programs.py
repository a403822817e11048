"""The programs of Carnax that a deployment installs."""

import hashlib
import os
import platform
import shutil
import tomllib
from dataclasses import dataclass
from pathlib import Path

from commands import INFRA, ROOT, TARGET, Failure, need, run, step

ON_MACHINES = ["carnax", "carnax-frontend", "carnax-metadata-node"]
THIS_ARCHITECTURE = "arm64" if platform.machine() == "aarch64" else platform.machine()


@dataclass(frozen=True)
class Programs:
    folder: Path
    architecture: str

    @classmethod
    def find(cls, folder: Path) -> "Programs":
        """The folder is that of a build, or an unpacked archive of a release."""
        folder = folder.resolve()
        names = ON_MACHINES if (folder / "carnax-lambda.zip").exists() else [*ON_MACHINES, "carnax-lambda"]
        if missing := [name for name in names if not (folder / name).exists()]:
            raise Failure(f"programs not found in {folder}: {', '.join(missing)}")
        architectures = {architecture_of(folder / name) for name in names}
        if len(architectures) > 1:
            raise Failure(f"the programs in {folder} have different architectures")
        return cls(folder, architectures.pop())

    @classmethod
    def build(cls, profile: str) -> "Programs":
        need("cargo", "install rustup (https://rustup.rs), or name built programs with --programs")
        step("building programs")
        # A debug build has the features of `cargo carnax` and `cargo test`, whose libraries it reuses.
        features = ["--features", "carnax-dev-features/tests"] if profile == "dev" else []
        run("cargo", "build", "--profile", profile, *features, folder=ROOT, shown=True)
        return cls.find(TARGET / ("debug" if profile == "dev" else profile))

    @classmethod
    def remembered(cls, deployment: Path) -> "Programs":
        return cls.find(Path((deployment / "programs").read_text()))

    def remember(self, deployment: Path) -> None:
        (deployment / "programs").write_text(str(self.folder))

    def command_line(self) -> Path:
        if self.architecture == THIS_ARCHITECTURE:
            return self.folder / "carnax"
        if installed := shutil.which("carnax"):
            return Path(installed)
        raise Failure(f"carnax not found: the programs for {self.architecture} do not run on this machine, so install it")

    def version(self) -> str:
        """Differs for each build, so that published programs are never replaced."""
        digest = hashlib.sha256()
        for name in ON_MACHINES:
            digest.update((self.folder / name).read_bytes())
        return f"{tomllib.loads((ROOT / 'Cargo.toml').read_text())['workspace']['package']['version']}-{digest.hexdigest()[:12]}"

    def lambda_package(self, deployment: Path) -> Path:
        if not (self.folder / "carnax-lambda").exists():
            return self.folder / "carnax-lambda.zip"
        return package_program(self.folder / "carnax-lambda", deployment / "carnax-lambda.zip")


def architecture_of(program: Path) -> str:
    return run(INFRA / "scripts/architecture.sh", program).strip()


def package_program(program: Path, package: Path) -> Path:
    run(INFRA / "package/lambda.sh", package, environment=os.environ | {"PROGRAM": str(program)})
    return package
