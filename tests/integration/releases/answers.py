"""Asks a mirror, and compares a release's answers with those of this code."""

import hashlib
import math
import re
from collections.abc import Iterator
from typing import Any

import requests

from tests.integration.releases import story
from tests.support.cli.user import WITHIN_S
from twinledger.client import Cursor


def get(url: str, login: str = "ana") -> tuple[int, Any]:
    with requests.Session() as session:
        session.trust_env = False
        answer = session.get(url, auth=(login, story.PASSWORD), timeout=WITHIN_S)
    if "json" in answer.headers["content-type"]:
        return answer.status_code, answer.json()
    return answer.status_code, hashlib.sha256(answer.content).hexdigest()


def is_served(url: str) -> bool:
    return get(url)[0] == 200


def still_listed(old: Any, path: str) -> Any:
    """A rule's failure after a correction is no open alarm: the mirror judges the readings."""
    if path.endswith(("/alarms[1].items", "/alarm-groups[1].items")):
        return [each for each in old if each.get("newest", each)["name"] != "rule-failed"]
    return old


def without_defaults(new: Any) -> Any:
    """Leaves out of a rule's text what a release left to its defaults, also in a row's `repr`."""
    if not isinstance(new, str):
        return new
    lines = re.sub(r"(\n|\\n)(edition 1|protects nothing)(?=\n|\\n)", "", new)
    return lines.replace('for label "', 'for model "').replace('create label "', 'create "')


def differences(old: Any, new: Any, newest: int, path: str = "") -> Iterator[str]:
    """Yields what the new answer lacks or says otherwise.

    It may have further fields, other words in an error, and a greater height: a start adds a block.
    A sentence of a summary may be followed by further ones. A cursor in a history may lie earlier,
    so that a stream from it drops nothing of its transaction. A ranking may have further warnings.
    The time up to which an alarm's readings are checked moves on.
    """
    old, new = still_listed(old, path), without_defaults(new)
    if "/ranking/" in path and path.endswith(".warnings"):
        new = [each for each in new if each in old]
    if isinstance(old, dict) and isinstance(new, dict):
        for key in old.keys() - {"message", "next_step", "seen_at_us"}:
            before, after = old[key], new.get(key, "(absent)")
            if not (key == "height" and type(before) is int and newest <= before <= after):
                yield from differences(before, after, newest, f"{path}.{key}")
    elif isinstance(old, list | tuple) and isinstance(new, list | tuple) and len(old) == len(new):
        for index, pair in enumerate(zip(old, new, strict=True)):
            yield from differences(*pair, newest, f"{path}[{index}]")
    elif "/history" in path and path.endswith(".cursor") and Cursor.parse(new) < Cursor.parse(old):
        return
    elif "/ranking/" in path and type(old) is type(new) is float and math.isclose(old, new):
        return  # a database adds in any order
    elif repr(old) != repr(new) and not (".summary[" in path and new.startswith(f"{old} ")):
        yield f"{path}: {old!r:.200} became {new!r:.200}"
