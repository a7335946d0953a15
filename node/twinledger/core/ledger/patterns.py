"""Compiles a regular expression on first use: a short command needs few of those that it loads."""

import re
from typing import Any, cast


def lazy_pattern(text: str, flags: int = 0) -> re.Pattern[str]:
    """Returns a stand-in with the methods of a pattern. The functions of `re` do not take it."""
    return cast("re.Pattern[str]", _LazyPattern(text, flags))


class _LazyPattern:
    def __init__(self, text: str, flags: int) -> None:
        self.pattern, self._flags = text, flags

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # `copy` and `pickle` ask before there is a text
            raise AttributeError(name)
        setattr(self, name, member := getattr(re.compile(self.pattern, self._flags), name))
        return member
