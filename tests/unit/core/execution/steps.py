"""Counts the interpreter's steps, which unlike time do not vary on a busy machine."""

import sys
from collections.abc import Callable

from twinledger.compiled import FORM


def steps(do: Callable[[], object]) -> int:
    """How many functions are called, and generators resumed, while something is done."""
    assert FORM != "compiled", "compiled calls are not counted: mark the test `interpreted`"
    count = 0

    def counting(_frame: object, event: str, _argument: object) -> None:
        nonlocal count
        count += event in ("call", "c_call")

    before = sys.getprofile()
    sys.setprofile(counting)
    try:
        do()
    finally:
        sys.setprofile(before)
    return count
