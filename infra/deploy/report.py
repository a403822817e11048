"""The verdicts of a check or a trial, as one Markdown file without secrets."""

import contextlib
import os
import re
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from commands import Failure, progress, step

# Of the text of a failure or a log.
LINES_MAX = 60
LINE_CHARACTERS_MAX = 1000
SECRET_VARIABLE = r"SECRET|TOKEN|PASSWORD|ACCESS_KEY|CREDENTIALS$"
# Shorter values, such as LocalStack's `test`, also occur as words.
SECRET_CHARACTERS_MIN = 8
SECRET_NAME = r"(?:secret|token|passw(?:or)?d|signature|credential|(?:api|access)[_-]?key)"
# The first group of a match stays.
SECRETS = [
    r"(?s)()-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*-----|\Z)",
    r"(?im)(authorization\W+)\w.*$",
    # A name, `=` or `:`, and a value in quotes or a word. In nested JSON, the quotes are escaped.
    rf"""(?i)({SECRET_NAME}[\w-]{{0,40}}\\?["']?[ \t]*[=:][ \t]*)(?:"(?:\\.|[^"\\\n])*"|\\".*?\\"|'.*?'|[^\s&,]+)""",
    rf"(?i)(<[\w-]{{0,40}}{SECRET_NAME}[\w-]{{0,40}}>)[^<]+",
    rf"(?i)(--[\w-]{{0,40}}{SECRET_NAME}[ \t]+)\S+",
    r"(://)[^/\s]+(?=@)",
    # An operator chooses the id of an administrator's token. A generated token is also found if a log has cut it off.
    r"()carnax_(?:[a-z0-9]{1,32}_[A-Za-z0-9]{32,}|[a-z0-9]{16}_[a-z0-9]+)",
    r"()\beyJ[\w-]+\.[\w-]+\.[\w-]*",
    r"()\bA[KS]IA[A-Z0-9]{16}\b",
    # The number of an account, also as a part of a name.
    r"()(?<!\d)\d{12}(?!\d)",
]


class Skipped(Exception):
    """A step does not apply to this deployment. The message is the reason."""


@dataclass
class Result:
    name: str
    verdict: str = "interrupted"
    seconds: float = 0
    detail: str = ""


@dataclass
class Report:
    title: str
    facts: dict[str, str] = field(default_factory=dict)
    results: list[Result] = field(default_factory=list)
    # Longer texts, by their heading.
    sections: dict[str, str] = field(default_factory=dict)
    started: float = field(default_factory=time.time)
    is_complete: bool = False

    @contextlib.contextmanager
    def step(self, name: str, activity: str) -> Iterator[Result]:
        """Records the time and the verdict. A failure gets the name of the step."""
        step(activity)
        result = Result(name)
        self.results.append(result)
        started = time.monotonic()
        try:
            yield result
            result.verdict = "passed"
        except Skipped as reason:
            result.verdict = "skipped"
            result.detail = str(reason)
        # After a fault of this program, the report must also name the step.
        except Exception as error:
            message = str(error) if isinstance(error, Failure | OSError) else repr(error)
            result.verdict = "failed"
            result.detail = message.partition("\n")[0]
            self.sections[f"Failure of {name}"] = f"{getattr(error, 'shown', '')}{message}"
            raise Failure(f"step `{name}` failed: {message}") from error
        finally:
            result.seconds = time.monotonic() - started

    def verdict(self) -> str:
        problems = [f"{result.verdict} at `{result.name}`" for result in self.results if result.verdict in ("failed", "interrupted")]
        return ", ".join(problems) or ("passed" if self.is_complete else "not completed")

    def write(self, file: Path) -> None:
        lines = [f"# {self.title}: {self.verdict()}", "", f"- started: {time.strftime('%Y-%m-%d %H:%M:%S UTC', time.gmtime(self.started))}"]
        lines += [f"- {name}: {excerpt(value)}" for name, value in self.facts.items()]

        lines += ["", "| step | verdict | seconds | detail |", "|---|---|--:|---|"]
        lines += [f"| {each.name} | {each.verdict} | {each.seconds:.1f} | {excerpt(each.detail).replace('|', '/')} |" for each in self.results]

        for heading, text in self.sections.items():
            lines += ["", f"## {heading}", "", "````", excerpt(text), "````"]
        lines += ["", "## Progress, in seconds", "", "````"]
        lines += [f"{when - self.started:5.0f} {excerpt(text)}" for when, text in progress if when >= self.started]
        file.write_text("\n".join([*lines, "````", ""]))


def excerpt(text: str) -> str:
    """Secrets are removed first, because a part of one would not be recognized."""
    plain = re.sub(r"\x1b\[[0-9;?]*[A-Za-z]|[\x00-\x08\x0b-\x1f]", "", text)
    lines = without_secrets(plain, os.environ).strip("\n").splitlines()
    return "\n".join(line[:LINE_CHARACTERS_MAX] for line in lines[-LINES_MAX:])


def without_secrets(text: str, environment: Mapping[str, str]) -> str:
    for name, value in environment.items():
        if re.search(SECRET_VARIABLE, name.upper()) and len(value) >= SECRET_CHARACTERS_MIN:
            text = text.replace(value, "***")
    for pattern in SECRETS:
        text = re.sub(pattern, r"\1***", text)
    return text
