"""A starting node finds its own record, or says why it has none."""

from pathlib import Path
from typing import Any

from tests.support.ledger.refusals import refused
from twinledger.consensus import NodeId
from twinledger.core.consortium.storing import DEAD_NODES
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code
from twinledger.server.resources import _record_of

STATE: Any = {DEAD_NODES + b"plant-1": encode(3)}


def test_a_removed_node_does_not_start_even_if_it_names_its_join_file() -> None:
    for join in (None, Path("join.json")):
        with refused(Code.NODE_REMOVED, "plant-1"):
            _record_of([], NodeId("plant-1"), join, STATE)


def test_a_node_that_the_ledger_never_had_needs_its_join_file() -> None:
    with refused(Code.CONFIG_INVALID, "join file"):
        _record_of([], NodeId("plant-2"), None, STATE)
