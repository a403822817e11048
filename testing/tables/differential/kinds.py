"""A column type of an SQL database."""

import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

Draw = Callable[[random.Random], object]


@dataclass(frozen=True)
class Kind:
    sql: str
    # Returns what the database accepts as input.
    draw: Draw
    # Converts the database's output to a value of values.py.
    parse: Callable[[Any], Any]
    # Migrations prefer another type of the same family.
    family: str = "other"
    can_be_key: bool = False
    draw_large: Draw | None = None
    # The expressions that write and read a value.
    write: str = "{}"
    read: str = "{}"
