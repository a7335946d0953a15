"""The thread that executes blocks logs unexpected errors."""

import asyncio
import logging
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from scripts.benchmark.chain import TIME_US, Chain
from tests.support.client.looped import looped, until
from tests.support.execution.chain import replace_effect
from tests.support.node_parts.callbacks import ignore
from twinledger.client import operations as op
from twinledger.consensus import Entry, EntryKind, Index, Term, make_entry
from twinledger.core.consortium.governance.protocol import KNOWN_VERSIONS
from twinledger.core.execution.results import Parent
from twinledger.core.execution.step import limits_of
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.receipt import Event
from twinledger.server.ordering.applier import Applier
from twinledger.server.ordering.decoded_blocks import DecodedBlocks
from twinledger.server.ordering.pacing import Pace
from twinledger.server.ordering.preparation import Preparation


def failing(*_: object) -> Event:
    raise ZeroDivisionError("nobody thought of this")


def test_content_that_was_not_foreseen_is_logged_once_for_a_block_and_stops_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    chain = Chain.create(tmp_path / "data")
    store, chain_id = chain.stores.chain, chain.genesis.chain_id
    replace_effect(monkeypatch, "create_twin", failing)
    with ThreadPoolExecutor(1) as thread, caplog.at_level(logging.ERROR):
        preparation = Preparation(thread, lambda: limits_of(store), chain_id)
        applier = Applier(
            chain=store,
            blocks=DecodedBlocks(),
            preparation=preparation,
            thread=thread,
            chain_id=chain_id,
            parent=Parent.of(store.header(0)),
            knows=KNOWN_VERSIONS,
            before_store=ignore,
            certified_height=lambda: 0,
            pace=Pace(),
        )
        raws = [chain.sign(1, op.create_twin(name), salt=salt) for salt, name in enumerate("ab")]
        payload = encode_body(TIME_US, raws)
        execution = applier._apply(
            make_entry(bytes(32), Index(1), Term(1), EntryKind.BLOCK, payload)
        )
    chain.close()
    assert [fault.error.code for fault in execution.faults] == ["EXECUTION_FAULT"] * 2
    (line,) = caplog.records
    first = execution.faults[0].transaction_id.hex()
    extra = vars(line)
    assert (extra["height"], extra["transaction"], extra["refused"]) == (1, first, 2)
    assert "nobody thought of this" in caplog.text


@looped
async def test_the_next_block_is_being_prepared_before_a_block_is_stored(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    store, chain_id = chain.stores.chain, chain.genesis.chain_id
    raws = [chain.sign(1, op.create_twin(name), salt=salt) for salt, name in enumerate("abc")]
    started, stored = set[bytes](), list[int]()

    class Counted(Preparation):
        def start(self, raws: Any, *rest: Any) -> Any:
            started.update(raws)
            return super().start(raws, *rest)

    pages = asyncio.Queue[Sequence[Entry]]()
    payloads = [encode_body(TIME_US, [raw]) for raw in raws]
    pages.put_nowait(
        [make_entry(bytes(32), Index(1), Term(1), EntryKind.BLOCK, each) for each in payloads]
    )
    with ThreadPoolExecutor(1) as thread:
        applier = Applier(
            chain=store,
            blocks=DecodedBlocks(),
            preparation=Counted(thread, lambda: limits_of(store), chain_id),
            thread=thread,
            chain_id=chain_id,
            parent=Parent.of(store.header(0)),
            knows=KNOWN_VERSIONS,
            before_store=lambda _: stored.append(len(started)),
            certified_height=lambda: 0,
            pace=Pace(),
        )
        running = asyncio.create_task(applier.run(pages, lambda _: asyncio.sleep(0)))
        await until(lambda: len(stored) == len(raws))
        running.cancel()
    chain.close()
    assert stored == [2, 3, 3]
