"""The text that is stored with a failed message."""

import dis
import itertools
import os
import traceback
from collections.abc import Iterator
from types import TracebackType

ERROR_BYTES_MAX = 1_024
ERRORS_MAX = 6
FRAMES_MAX = 3
PACKAGE = os.path.dirname(__file__)


def failure_text(error: BaseException, reason: str | None = None) -> str:
    """The error and its causes, each with its last frames. A `reason` replaces the error itself."""
    causes = list(itertools.islice(chain(error, set()), 1, ERRORS_MAX))
    if reason is not None:
        lines = [reason]
        causes = causes if error.__cause__ else []
    else:
        lines = [summary(error), *(frames(error) if causes or not is_raised_by_handler(error) else [])]
    for cause in causes:
        lines += [f"caused by {summary(cause)}", *frames(cause)]
    return fitted(lines)


def chain(error: BaseException | None, seen: set[int]) -> Iterator[BaseException]:
    if error is None or id(error) in seen:
        return
    seen.add(id(error))
    yield error
    if isinstance(error, BaseExceptionGroup):
        for member in error.exceptions:
            yield from chain(member, seen)
    yield from chain(error.__cause__ if error.__suppress_context__ else error.__context__, seen)


def summary(error: BaseException) -> str:
    return "".join(traceback.format_exception_only(error)).strip()


def frames(error: BaseException) -> list[str]:
    """The innermost one first. Those of a group only show where its members were collected."""
    entries = [] if isinstance(error, BaseExceptionGroup) else program_entries(error)[-FRAMES_MAX:]
    places = [(entry.tb_frame.f_code, entry.tb_lineno) for entry in reversed(entries)]
    return [f"  at {code.co_name} ({os.path.basename(code.co_filename)}:{line})" for code, line in places]


def is_raised_by_handler(error: BaseException) -> bool:
    """Whether the handler itself has a `raise` with a message, which then identifies the place."""
    entries = program_entries(error)
    if len(entries) != 1 or not error.args or isinstance(error, AssertionError):
        return False
    return dis.opname[entries[0].tb_frame.f_code.co_code[entries[0].tb_lasti]] == "RAISE_VARARGS"


def program_entries(error: BaseException) -> list[TracebackType]:
    entries, entry = [], error.__traceback__
    while entry:
        if os.path.dirname(entry.tb_frame.f_code.co_filename) != PACKAGE:
            entries.append(entry)
        entry = entry.tb_next
    return entries


def fitted(lines: list[str]) -> str:
    """Cuts the longest lines, so that a long message does not displace its causes."""
    encoded = [line.encode(errors="replace") for line in lines]
    room = ERROR_BYTES_MAX - (len(lines) - 1)
    for done, index in enumerate(sorted(range(len(lines)), key=lambda index: len(encoded[index]))):
        encoded[index] = encoded[index][: room // (len(lines) - done)]
        room -= len(encoded[index])
    return "\n".join(line.decode(errors="ignore") for line in encoded)
