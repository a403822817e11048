"""Checks that the scripts that users run on their own machine need neither bash 4 nor GNU programs. macOS has bash 3.2 and those of BSD.

It searches the text for known differences, so it cannot prove that a script runs there.
"""

import re
import sys
from pathlib import Path

INFRA = Path(__file__).resolve().parents[1] / "infra"
# Only maintainers run these.
EXEMPT = {"check.sh", "package/release.sh", "scripts/generate-manifests.sh"}

COMMAND = r"(?:^|(?<!=)[|&;({!]|\b(?:if|then|else|do|while|until|exec|xargs)\b)\s*"
ARGUMENTS = r"(?:\s[^|&;()]*)?\s"
BSD_PROGRAMS = "awk|basename|cat|chmod|cp|cut|date|dirname|du|env|head|install|ln|ls|mkdir|mktemp|mv|od|rm|sed|stat|tail|tee|touch|tr|uname|wc|xargs"
# A pattern, by an example that it must find.
DIFFERENCES = {
    "mapfile -t lines": COMMAND + r"(mapfile|readarray|coproc|wait -n)\b",
    "local -A sizes": r"\b(declare|local|typeset) -\w*[Agnlu]",
    "shopt -s globstar": r"\bshopt .*(globstar|lastpipe|inherit_errexit)",
    "echo ${name,,}": r"\$\{\w+(\[.\])?([,^]|@[A-Za-z]|\[-\d)",
    "[[ -v name ]]": r"\[\[ (! )?-v ",
    "make |& less": r"\|&|&>>|;&",
    "echo $EPOCHSECONDS": r"\b(EPOCHSECONDS|EPOCHREALTIME|BASHPID)\b",
    "path=$(realpath .)": COMMAND + r"(flock|md5sum|nproc|readelf|realpath|setsid|sha\d+sum|shuf|tac|timeout)(\s|\)|$)",
    "ln -f --symbolic a b": COMMAND + f"({BSD_PROGRAMS}){ARGUMENTS}--\\w",
    "sed -i s/a/b/ file": COMMAND + f"sed{ARGUMENTS}-[nE]*[iz]",
    r"sed 's/^# \?//'": COMMAND + r"sed (?!-n?E).*\\[?+|sw]",
    "stat -c %s file": COMMAND + f"(stat{ARGUMENTS}-c|(date|xargs){ARGUMENTS}-d|grep{ARGUMENTS}-\\w*P|(cp|install|ln|mv){ARGUMENTS}-\\w*[DtT])",
    "find . -printf %P": COMMAND + f"find{ARGUMENTS}-(printf|executable|regextype)",
    "tar -c --sort=name .": COMMAND + f"tar{ARGUMENTS}--(sort|transform|mtime|wildcards)",
}


def main() -> int:
    for example, pattern in DIFFERENCES.items():
        assert re.search(pattern, example), f"no difference found in: {example}"

    scripts = [script for script in sorted(INFRA.rglob("*.sh")) if str(script.relative_to(INFRA)) not in EXEMPT]
    findings = [
        f"{script}:{number}: needs bash 4 or a GNU program: {found[0].strip()}"
        for script in scripts
        for number, line in enumerate(script.read_text().splitlines(), 1)
        for pattern in DIFFERENCES.values()
        if not line.lstrip().startswith("#") and (found := re.search(pattern, line))
    ]
    print(*findings, f"portable scripts: {len(scripts)} checked, {len(findings)} findings", sep="\n")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
