"""Goal: no program is published or packaged under another architecture than its own, or with too new a glibc.

Method: the scripts get copies of a real program with the machine field of each architecture. A script in place of `aws` records the uploads.
"""

import os
import platform
import re
import shutil
import subprocess
import tempfile
import unittest
import zipfile
from pathlib import Path

INFRA = Path(__file__).resolve().parent.parent
MACHINES = {"arm64": b"\xb7\x00", "x86_64": b"\x3e\x00"}


def write_program(path: Path, architecture: str, library: bytes = b"GLIBC_2.17") -> None:
    program = re.sub(rb"GLIBC_2\.\d\d", library, Path(shutil.which("true") or "").read_bytes())
    path.write_bytes(program[:18] + MACHINES[architecture] + program[20:])


class Architecture(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.uploads = self.folder / "uploads"
        (self.folder / "aws").write_text(f'#!/bin/sh\necho "$@" >>"{self.uploads}"\n')
        (self.folder / "aws").chmod(0o755)
        for name in ("carnax", "carnax-frontend", "carnax-metadata-node"):
            write_program(self.folder / name, "x86_64")

    def publish(self, architecture: str) -> subprocess.CompletedProcess[str]:
        command = [str(INFRA / "scripts/publish-artifacts.sh"), "bucket", "1", architecture, str(self.folder)]
        return subprocess.run(command, env={"PATH": f"{self.folder}:{os.environ['PATH']}"}, capture_output=True, text=True)

    def test_matching_programs_are_published(self) -> None:
        self.assertEqual(self.publish("x86_64").returncode, 0)
        self.assertIn("s3://bucket/artifacts/1/x86_64/SHA256SUMS", self.uploads.read_text())

    def test_one_other_program_prevents_all_uploads(self) -> None:
        self.assertIn("expected arm64, actual x86_64", self.publish("arm64").stderr)
        write_program(self.folder / "carnax", "arm64")
        self.assertIn("carnax: expected x86_64, actual arm64", self.publish("x86_64").stderr)
        (self.folder / "carnax").write_text("#!/bin/sh\n")
        self.assertIn("unsupported program", self.publish("x86_64").stderr)
        self.assertFalse(self.uploads.exists())

    def test_a_package_starts_with_the_architecture_of_its_program(self) -> None:
        program, package = self.folder / "program", self.folder / "function.zip"
        for architecture in MACHINES:
            write_program(program, architecture)
            subprocess.run([INFRA / "package/lambda.sh", package], env={**os.environ, "PROGRAM": str(program)}, check=True, stdout=subprocess.DEVNULL)
            self.assertTrue(package.read_bytes()[30:].startswith(f"built-for-{architecture}".encode()))
            with zipfile.ZipFile(package) as archive:
                self.assertEqual(archive.read("bootstrap"), program.read_bytes())

    def test_a_program_may_need_the_glibc_of_amazon_linux_or_none(self) -> None:
        program = self.folder / "carnax"
        architecture = "arm64" if platform.machine() == "aarch64" else "x86_64"
        for name in ("carnax-frontend", "carnax-metadata-node"):
            write_program(self.folder / name, architecture)

        def package() -> subprocess.CompletedProcess[str]:
            command = [INFRA / "package/lambda.sh", self.folder / "function.zip"]
            return subprocess.run(command, env={**os.environ, "PROGRAM": str(program)}, capture_output=True, text=True)

        write_program(program, architecture, b"GLIBC_2.35")
        for result in (package(), self.publish(architecture)):
            self.assertNotEqual(result.returncode, 0)
            self.assertIn("needs glibc 2.35, limit 2.34", result.stderr)
        self.assertFalse(self.uploads.exists() or (self.folder / "function.zip").exists())

        write_program(program, architecture, b"GLIBC_2.34")
        self.assertIn("glibc 2.34", package().stdout)
        # Like a static program, this one has no symbols of glibc.
        program.write_bytes(program.read_bytes().replace(b"GLIBC_", b"OTHER_"))
        self.assertIn("glibc none", package().stdout)
        self.assertEqual(self.publish(architecture).returncode, 0)


if __name__ == "__main__":
    unittest.main()
