"""Calls single functions of the built TypeScript package, to compare them with Python's."""

import json
import re
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from tests.support.clients.toolchains import npm_package, run
from twinledger.core.ledger.errors import LedgerError

ACCEPTED = "accepted"
_PROGRAM = """
import { readFileSync } from "node:fs";
import * as module from "./dist/%s.js";
const revived = (_, it) => (it?.hex === undefined ? it : Buffer.from(it.hex, "hex"));
const calls = JSON.parse(readFileSync(0, "utf8"), revived);
const verdict = (check) => (args) => {
  try {
    check(...args);
    return "accepted";
  } catch (error) {
    return error.name === "LedgerError" ? `${error.code}: ${error.detail}` : error.stack;
  }
};
console.log(JSON.stringify(%s));
"""


def evaluated(path: str, expression: str, calls: Iterable[Sequence[Any]] = ()) -> Any:
    """Returns the value of an expression, in which `module` is the file at a path below src/."""
    given = json.dumps(list(calls), default=lambda raw: {"hex": raw.hex()})
    program = _PROGRAM % (path, expression)
    return json.loads(
        run("node", "--input-type=module", "-e", program, cwd=npm_package(), input=given)
    )


def agreed_verdicts(
    python: Callable[..., object], path: str, function: str, calls: Sequence[Sequence[Any]]
) -> list[str]:
    """Asserts that two functions accept the same calls and refuse the others in the same words."""
    verdicts = [_verdict(python, each) for each in calls]
    others = evaluated(path, f"calls.map(verdict({function}))", calls)
    assert [*map(without_json_fault, others)] == [*map(without_json_fault, verdicts)]
    return verdicts


def without_json_fault(text: str) -> str:
    """Drops how a file is not JSON, which each language says in its own words."""
    return re.sub(
        r"(the file is not JSON|(?<!\S)\S+ is no JSON|a key appears twice).*", "not JSON", text
    )


def _verdict(check: Callable[..., object], arguments: Sequence[Any]) -> str:
    try:
        check(*arguments)
    except LedgerError as error:
        return f"{error.code}: {error.detail}"
    return ACCEPTED
