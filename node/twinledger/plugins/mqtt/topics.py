"""Patterns of topics with named parts, and templates in which those parts are filled in."""

import glob
import re
from collections.abc import Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Final

_PART: Final = re.compile(r"\{([a-z][a-z0-9_]*)\}")
_SPECIAL: Final = re.compile(r"[{}+#\x00-\x1f]")


@dataclass(frozen=True, slots=True)
class Pattern:
    """A pattern such as `plant/{machine}/temp`, in which `{name}`, `+` and `#` are whole levels."""

    text: str

    def __post_init__(self) -> None:
        """Raises ValueError if a broker would not take it, or a name appears twice."""
        levels = self.text.removesuffix("/#").split("/")
        for level in levels if self.text != "#" else ():
            if level != "+" and not _PART.fullmatch(level) and _SPECIAL.search(level):
                raise ValueError("{name} and + must be whole levels, and # the last one")
        if not self.text or self.text.startswith("$share/"):
            raise ValueError("a topic may be neither empty nor a shared subscription")
        if len(names_in(self.text)) != self.text.count("{"):
            raise ValueError("a name appears twice")

    @property
    def filter(self) -> str:
        """The topic filter that MQTT has for it."""
        return _PART.sub("+", self.text)

    def match(self, topic: str) -> dict[str, str] | None:
        """Returns the named parts of a topic, or None if it does not match."""
        levels = topic.split("/")
        parts = dict[str, str]()
        own_levels = self.text.split("/")
        if topic.startswith("$") and own_levels[0] != levels[0]:
            return None  # MQTT 5, section 4.7.2
        for position, own in enumerate(own_levels):
            if own == "#":
                return parts
            if position == len(levels):
                return None
            if own.startswith("{"):
                parts[own[1:-1]] = levels[position]
            elif own not in ("+", levels[position]):
                return None
        return parts if len(levels) == len(own_levels) else None


def names_in(template: str) -> set[str]:
    """Returns the names that stand between braces."""
    return set(_PART.findall(template))


def fill(template: str, parts: Mapping[str, str]) -> str:
    """Returns a template with each name replaced by its part."""
    return _PART.sub(lambda name: parts[name[1]], template)


def can_give(template: str, text: str) -> bool:
    """Returns whether `fill` can give `text` from `template`, with any parts."""
    return fnmatchcase(text, _PART.sub("*", glob.escape(template)))


def overlap(first: str, second: str) -> bool:
    """Returns whether there is a topic that matches both filters."""
    for level, other in zip(_levels(first), _levels(second), strict=False):
        if "#" in (level, other):
            return True
        if level != other and (None in (level, other) or "+" not in (level, other)):
            return False
    return True


def covers(wide: str, narrow: str) -> bool:
    """Returns whether every topic that matches the second filter also matches the first."""
    for level, other in zip(_levels(wide), _levels(narrow), strict=False):
        if level == "#":
            return True
        if level != other and (level != "+" or other in ("#", None)):
            return False
    return True


def _levels(topic_filter: str) -> list[str | None]:
    """Returns the levels, followed by None for the end."""
    return [*topic_filter.split("/"), None]
