"""Writes the wheel that installs the program `carnax`: `server_wheel.py UNPACKED_ARCHIVE PLATFORM_TAG FOLDER COMPRESSION_LEVEL`."""

import base64
import hashlib
import re
import stat
import sys
import zipfile
from pathlib import Path

LICENSES = ["LICENSE", "NOTICES.txt", "NOTICES-RUST.html"]


def main(archive: Path, platform: str, folder: Path, level: int) -> None:
    version = python_version((archive / "VERSION").read_text().strip())
    name, tag = f"carnax_server-{version}", f"py3-none-{platform}"
    program, record = f"{name}.data/scripts/carnax", f"{name}.dist-info/RECORD"
    # It requires no package: an installer would look up the name of the client in a public index.
    metadata = ["Metadata-Version: 2.4", "Name: carnax-server", f"Version: {version}", "Summary: Command line and development server of Carnax"]
    files = {
        program: (archive / "carnax").read_bytes(),
        **{f"{name}.dist-info/licenses/{file}": (archive / file).read_bytes() for file in LICENSES},
        f"{name}.dist-info/METADATA": lines(*metadata, *(f"License-File: {file}" for file in LICENSES)),
        f"{name}.dist-info/WHEEL": lines("Wheel-Version: 1.0", "Generator: carnax", "Root-Is-Purelib: false", f"Tag: {tag}"),
    }
    files[record] = lines(*(f"{path},sha256={digest(content)},{len(content)}" for path, content in files.items()), f"{record},,")

    with zipfile.ZipFile(folder / f"{name}-{tag}.whl", "w") as wheel:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (stat.S_IFREG | (0o755 if path == program else 0o644)) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED, level)


def python_version(version: str) -> str:
    """0.6.0-dev is 0.6.0.dev0, and 0.6.0-rc.1 is 0.6.0rc1."""
    converted = re.sub(r"-rc\.?", "rc", version.replace("-dev", ".dev0"))
    if not re.fullmatch(r"\d+\.\d+\.\d+(\.dev0|rc\d+)?", converted):
        sys.exit(f"unsupported version {version}: expected no suffix, -dev or -rc.N")
    return converted


def lines(*texts: str) -> bytes:
    return "".join(f"{text}\n" for text in texts).encode()


def digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2], Path(sys.argv[3]), int(sys.argv[4]))
