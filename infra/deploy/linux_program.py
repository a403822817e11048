"""Reads what a Linux program needs, and packages it for Lambda. It runs on any system with Python 3.9, which macOS and Amazon Linux have.

linux_program.py architecture|glibc|libraries PROGRAM
linux_program.py package PROGRAM ZIP [COMPRESSION_LEVEL]

Design: docs/dev/design/release.md.
"""

import re
import struct
import sys
import zipfile
from pathlib import Path

# The version of Amazon Linux 2023, which machines and functions run.
GLIBC_MAX = (2, 34)
ELF_64_LITTLE_ENDIAN = b"\x7fELF\x02\x01"
MACHINES = {b"\xb7\x00": "arm64", b"\x3e\x00": "x86_64"}
PT_LOAD, PT_DYNAMIC = 1, 2
DT_NEEDED, DT_STRTAB, DT_VERNEED, DT_VERNEEDNUM = 1, 5, 0x6FFFFFFE, 0x6FFFFFFF
LIBRARIES_MAX = 256
SYSTEM_LIBRARIES = ("ld-linux", "libc.", "libdl.", "libgcc_s.", "libm.", "libpthread.", "librt.", "libutil.")


class Unsupported(Exception):
    """A file that Amazon Linux 2023 cannot run."""


def architecture(program: Path) -> str:
    """Returns the name that AWS uses."""
    with program.open("rb") as file:
        header = file.read(20)
    if not header.startswith(ELF_64_LITTLE_ENDIAN) or header[18:] not in MACHINES:
        raise Unsupported(f"unsupported program {program}: expected a Linux program for arm64 or x86_64")
    return MACHINES[header[18:]]


def check_glibc(program: Path) -> str:
    """Returns the version that the program needs, or `none` for a static one."""
    _, versions = requirements(program)
    # The requirement for packed relocations has a name instead of a number.
    names = " ".join(versions).replace("GLIBC_ABI_DT_RELR", "GLIBC_2.36")
    newest = max((tuple(map(int, number.split("."))) for number in re.findall(r"GLIBC_(\d+(?:\.\d+)+)", names)), default=())
    if newest > GLIBC_MAX:
        raise Unsupported(f"{program} needs glibc {dotted(newest)}, limit {dotted(GLIBC_MAX)} (Amazon Linux 2023). {advice(architecture(program))}")
    return dotted(newest) or "none"


def package(program: Path, path: Path, level: int = 9) -> str:
    """Returns a summary. The zip is reproducible, so that Terraform detects a change only if the program has changed."""
    machine, glibc = architecture(program), check_glibc(program)
    path.parent.mkdir(parents=True, exist_ok=True)
    # The Terraform modules compare the name of the first entry with the architecture of the function.
    marker, bootstrap = zipfile.ZipInfo(f"built-for-{machine}"), zipfile.ZipInfo("bootstrap")
    marker.external_attr, bootstrap.external_attr = 0o644 << 16, 0o755 << 16
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr(marker, b"")
        archive.writestr(bootstrap, program.read_bytes(), zipfile.ZIP_DEFLATED, level)
    return f"{path}  {machine}  {path.stat().st_size} bytes (program: {program.stat().st_size}), glibc {glibc}"


def advice(machine: str) -> str:
    target = f"{machine.replace('arm64', 'aarch64')}-unknown-linux-gnu"
    return (
        f"For {machine}, build Carnax with `infra/package/build.sh {machine}`, and a Rust worker with:\n"
        f"  pip install cargo-zigbuild\n  rustup target add {target}\n  cargo zigbuild --release --target {target}.{dotted(GLIBC_MAX)}"
    )


def dotted(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))


def requirements(program: Path) -> tuple[list[str], list[str]]:
    """Returns the shared libraries, and the symbol versions that they must have."""
    architecture(program)
    try:
        return read_dynamic_segment(program.read_bytes())
    except (struct.error, LookupError, ValueError, OverflowError):
        raise Unsupported(f"truncated or damaged program {program}") from None


def read_dynamic_segment(data: bytes) -> tuple[list[str], list[str]]:
    """Follows the program headers, as the loader does: a stripped program may have no sections."""
    table, entry_bytes, count = struct.unpack_from("<Q14xHH", data, 32)
    segments = [struct.unpack_from("<I4xQQ8xQ", data, table + index * entry_bytes) for index in range(count)]
    if any(start + size > len(data) for _, start, _, size in segments):
        raise ValueError
    dynamic = next((data[start : start + size] for kind, start, _, size in segments if kind == PT_DYNAMIC), b"")
    entries = list(struct.iter_unpack("<QQ", dynamic))
    tags = dict(entries)

    def position(tag: int) -> int:
        return int([start + tags[tag] - address for kind, start, address, size in segments if kind == PT_LOAD and 0 <= tags[tag] - address < size][0])

    def text(index: int) -> str:
        start = position(DT_STRTAB) + index
        return data[start : data.index(0, start)].decode()

    versions = []
    library = position(DT_VERNEED) if DT_VERNEED in tags else 0
    for _ in range(min(tags.get(DT_VERNEEDNUM, 0), LIBRARIES_MAX)):
        version_count, version, next_library = struct.unpack_from("<2xH4xII", data, library)
        for _ in range(version_count):
            name, next_version = struct.unpack_from("<8xII", data, library + version)
            versions.append(text(name))
            version += next_version
        library += next_library
    return [text(value) for tag, value in entries if tag == DT_NEEDED], versions


def main(command: str, program: Path, options: list[str]) -> str:
    if command == "architecture":
        return architecture(program)
    if command == "glibc":
        return check_glibc(program)
    if command == "libraries":
        return " ".join(requirements(program)[0])
    if command == "package" and options:
        return package(program, Path(options[0]), *map(int, options[1:2]))
    sys.exit(__doc__)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    try:
        print(main(sys.argv[1], Path(sys.argv[2]), sys.argv[3:]))
    except (Unsupported, OSError) as error:
        sys.exit(str(error))
