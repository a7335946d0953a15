"""Runs the Go client's own tests, and gives them Python's escapes of many names to compare."""

import json
import os
import random
from contextlib import suppress

import pytest

from tests.support.clients.toolchains import go_module, run
from twinledger.core.ledger import escapes
from twinledger.core.ledger.errors import LedgerError

PIECES = [
    *"axu0_.-:/ ()[]*=üÿ水泵На😀\n\u00a0\u0308\u200d\u212a\u2800",
    *("_.", "__", "20", " / ", "\\/", "_.u6C34", "_.uD83D_", "long" * 7),
]
ESCAPES = (
    escapes.escape_twin_id,
    escapes.escape_path,
    escapes.escape_relationship,
    escapes.escape_prefix,
)
READINGS = (escapes.twin_name, escapes.path_name, escapes.relationship_name)


def result_or_empty(convert, name: str) -> str:
    with suppress(LedgerError):
        return convert(name)
    return ""


@pytest.mark.slow
def test_the_go_clients_own_tests_pass(tmp_path):
    chance = random.Random(1)
    names = ["".join(chance.choices(PIECES, k=chance.randint(0, 6))) for _ in range(1500)]
    names += [result_or_empty(escape, name) for name in names for escape in ESCAPES]
    cases = [
        [name, *(result_or_empty(convert, name) for convert in (*ESCAPES, *READINGS))]
        for name in dict.fromkeys(names)
    ]
    (tmp_path / "names.json").write_text(json.dumps(cases))
    environment = os.environ | {"TWINLEDGER_TEST_NAMES": str(tmp_path / "names.json")}

    output = run("go", "test", "-vet=off", "-timeout=5m", ".", cwd=go_module(), env=environment)

    assert output.startswith("ok")
