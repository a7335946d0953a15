"""A mirror gets certified blocks with their changed records, and a state that stands still."""

import asyncio
from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import aclosing
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from scripts.benchmark.chain import BLOCK_US, TIME_US, Chain, witness_key
from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from tests.support.node_parts.reading import AUDITOR, new_readers
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.receipt import decode_refusals
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.services import mirror_service
from twinledger.server.services.mirror_service import MirrorService
from twinledger.server.snapshots.archive import Archive
from twinledger.server.storage.chain import changed_records
from twinledger.server.storage.chain.store import ChainSnapshot
from twinledger.v1 import mirror_service_pb2 as pb

Stream = AsyncGenerator[bytes]
Blocks = pb.StreamCertifiedBlocksResponse


@pytest.fixture
def chain(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Chain]:
    """Eleven blocks after genesis. The first is kept in several parts, and the last is empty."""
    monkeypatch.setattr(changed_records, "PART_BYTES", 500)
    chain = Chain.create(tmp_path / "data")
    chain.grow(10)
    chain.extend([(EntryKind.BLOCK, b"")])
    yield chain
    chain.close()


@pytest.fixture
def small_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mirror_service, "MESSAGE_BYTES", 500)


def service(chain: Chain, certified: int | None = None) -> MirrorService:
    return MirrorService(
        member="utility",
        chain=chain.stores.chain,
        notifier=CommitNotifier(chain.height, chain.height if certified is None else certified),
        heads=cast("Any", SimpleNamespace(certificate=None)),
        log_key=witness_key("log"),
        archive=Archive(AUDITOR.record.identity),
        readers=new_readers(),
    )


def blocks_from(node: MirrorService, height: int) -> Stream:
    request = pb.StreamCertifiedBlocksRequest(from_height=height)
    return cast("Stream", node.stream_certified_blocks(request, AUDITOR))


def state_of(node: MirrorService, caller: Any = AUDITOR) -> Stream:
    return cast("Stream", node.stream_state(pb.StreamStateRequest(), caller))


async def all_blocks(node: MirrorService) -> list[Blocks]:
    """Returns the messages from genesis to the newest certified block."""
    messages, left = list[Blocks](), node.notifier.certified_height + 1
    async with aclosing(blocks_from(node, 0)) as stream:
        while left:
            messages.append(Blocks.FromString(await anext(stream)))
            left -= sum(not part.continued for part in messages[-1].parts)
    return messages


def heights(parts: Iterable[pb.BlockPart]) -> list[int]:
    return [BlockHeader.decode(part.header).height for part in parts if part.header]


def replayed(parts: Iterable[pb.BlockPart]) -> dict[bytes, bytes]:
    state = dict[bytes, bytes]()
    for record in (record for part in parts for record in part.changes.records):
        if record.HasField("value"):
            state[record.key] = record.value
        else:
            state.pop(record.key, None)
    return state


@looped
async def test_small_blocks_share_a_message_and_their_records_add_up_to_the_state(
    chain: Chain,
) -> None:
    chain.grow(36)  # far enough to remove relationships
    (message,) = await all_blocks(service(chain))
    assert heights(message.parts) == list(range(48))
    assert any(not each.HasField("value") for p in message.parts for each in p.changes.records)
    assert replayed(message.parts) == dict(chain.stores.chain.scan(b""))
    assert all(part.HasField("body") and part.HasField("changes") for part in message.parts)
    assert not message.parts[11].changes.records
    assert tuple(message.parts[1].body.receipts) == chain.stores.chain.receipts(1)


@pytest.mark.usefixtures("small_messages")
@looped
async def test_a_large_block_comes_in_parts(chain: Chain) -> None:
    messages = await all_blocks(service(chain))
    parts = [part for message in messages for part in message.parts]
    assert len(parts) > 14
    assert heights(parts) == list(range(12))
    assert [bool(part.header) for part in parts[1:]] == [not part.continued for part in parts[:-1]]
    assert all(part.HasField("body") == bool(part.header) for part in parts)
    assert not any(part.continued for message in messages for part in message.parts[:-1])
    assert replayed(parts) == dict(chain.stores.chain.scan(b""))


@looped
async def test_a_message_has_a_bounded_number_of_blocks(
    chain: Chain, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mirror_service, "MESSAGE_BLOCKS", 5)
    assert [len(message.parts) for message in await all_blocks(service(chain))] == [5, 5, 2]


@looped
async def test_only_certified_blocks_are_sent_and_the_first_answer_comes_at_once(
    chain: Chain,
) -> None:
    node = service(chain, certified=-1)
    async with aclosing(blocks_from(node, 0)) as stream:
        assert not Blocks.FromString(await anext(stream)).parts
        for certified, expected in ((2, [0, 1, 2]), (4, [3, 4])):
            node.notifier.certify(certified)
            message = Blocks.FromString(await anext(stream))
            assert (message.certified_height, heights(message.parts)) == (certified, expected)


@looped
async def test_a_refusal_comes_with_its_author_and_detail(chain: Chain) -> None:
    body = encode_body(TIME_US + 12 * BLOCK_US, [chain.sign(12, op.create_twin("pump-1"))])
    chain.extend([(EntryKind.BLOCK, body)])
    (message,) = await all_blocks(service(chain))
    (refusal,) = decode_refusals(message.parts[12].body.refusals)
    assert (refusal.code, refusal.author) == (Code.TWIN_EXISTS, "utility/admin")


@looped
async def test_pruned_bodies_and_dropped_records_are_absent(chain: Chain) -> None:
    chain.close()
    forgetful = Chain.open(chain.folder.path, kept_changes_bytes=0)
    forgetful.grow(1)
    forgetful.stores.chain.prune_receipts(5)
    (message,) = await all_blocks(service(forgetful))
    forgetful.close()
    assert heights(message.parts) == list(range(13))
    assert [part.HasField("body") for part in message.parts] == [False] * 5 + [True] * 8
    assert not any(part.HasField("changes") for part in message.parts)


@pytest.mark.usefixtures("small_messages")
@looped
async def test_a_block_whose_records_are_dropped_halfway_is_not_passed_off_as_whole(
    chain: Chain, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with aclosing(blocks_from(service(chain), 1)) as stream:
        assert Blocks.FromString(await anext(stream)).parts[-1].continued
        monkeypatch.setattr(chain.stores.chain, "_kept_changes_bytes", 0)
        chain.grow(1)
        with refused(Code.PRUNED, "block 1"):
            await anext(stream)


@pytest.mark.usefixtures("small_messages")
@looped
async def test_the_state_stays_at_one_height_while_the_chain_grows(chain: Chain) -> None:
    expected, messages = list(chain.stores.chain.scan(b"")), list[pb.StreamStateResponse]()
    async for raw in state_of(service(chain)):
        messages.append(pb.StreamStateResponse.FromString(raw))
        chain.grow(1)
    assert len(messages) > 3
    assert {message.height for message in messages} == {11}
    assert [(each.key, each.value) for m in messages for each in m.records] == expected


@looped
async def test_a_state_that_is_not_certified_is_not_sent(
    chain: Chain, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mirror_service, "CERTIFYING_S", 0)
    with refused(Code.HEIGHT_NOT_REACHED, "block 11"):
        await anext(state_of(service(chain, certified=10)))


@pytest.mark.usefixtures("small_messages")
@looped
async def test_two_states_are_sent_at_a_time(chain: Chain) -> None:
    node = service(chain)
    async with aclosing(state_of(node)) as first, aclosing(state_of(node)) as second:
        await anext(first)
        await anext(second)
        with refused(Code.OVERLOADED):
            await anext(state_of(node))
    assert [raw async for raw in state_of(node)]


@pytest.mark.usefixtures("small_messages")
@looped
async def test_other_members_cannot_take_both_turns_at_the_state(chain: Chain) -> None:
    node = service(chain)
    foreign: Any = SimpleNamespace(
        sender=AUDITOR.sender,
        record=SimpleNamespace(member="maker"),
    )
    async with aclosing(state_of(node, foreign)) as first:
        await anext(first)
        with refused(Code.OVERLOADED):
            await anext(state_of(node, foreign))
        assert [raw async for raw in state_of(node)]


@pytest.mark.usefixtures("small_messages")
@looped
async def test_a_caller_that_takes_nothing_more_does_not_keep_the_state_pinned(
    chain: Chain, monkeypatch: pytest.MonkeyPatch
) -> None:
    released, close = asyncio.Event(), ChainSnapshot.close

    def noted(snapshot: ChainSnapshot) -> None:
        close(snapshot)
        released.set()

    monkeypatch.setattr(ChainSnapshot, "close", noted)
    monkeypatch.setattr(mirror_service, "STATE_MESSAGE_S", 0)
    stream = state_of(service(chain))
    await anext(stream)
    await asyncio.wait_for(released.wait(), 60)
    with refused(Code.OVERLOADED, "too slowly"):
        _ = [raw async for raw in stream]


@looped
async def test_a_confirmation_counts_only_for_a_block_of_this_chain(chain: Chain) -> None:
    node = service(chain)

    async def confirm(height: int, of_block: int) -> bool:
        header_hash = chain.stores.chain.header(of_block).hash()
        request = pb.ConfirmArchivedRequest(height=height, header_hash=header_hash)
        return (await node.confirm_archived(request, AUDITOR)).awaited

    with refused(Code.BAD_REQUEST, "another block 5"):
        await confirm(5, of_block=4)
    with refused(Code.BLOCK_NOT_FOUND):
        await confirm(99, of_block=4)
    assert node.archive.limit(1, 10) == 1
    assert await confirm(5, of_block=5)
    assert node.archive.limit(1, 10) == 6
