"""Transactions that wait at the same moment are signed together, and none waits for company."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

import pytest

from tests.support.client.fake_node import CHAIN_ID, FakeNode, connected
from tests.support.client.looped import looped
from twinledger.client import Identity, connect_sync, operations
from twinledger.client.operations import Operation
from twinledger.client.sending.signing import Draft, sign_together
from twinledger.core.ledger.keys import SIGNATURE_SIZE, SigningKey
from twinledger.core.ledger.limits import RANGES
from twinledger.core.proofs.signed_transactions import check, split

UPDATE = operations.update_twin("pump-7", set={"flow": 13.0})


@dataclass
class Device:
    """A key that is kept elsewhere. It counts what it signs for transactions, and may break."""

    fails_after: int = 1000
    signed: int = 0
    key: SigningKey = field(default_factory=SigningKey.generate)

    @property
    def public_key(self) -> bytes:
        return self.key.public_key

    def sign(self, message: bytes) -> bytes:
        if message.startswith(b"twinledger/v1/sign-"):
            if self.signed == self.fails_after:
                raise OSError("unplugged")
            self.signed += 1
        return self.key.sign(message)


def test_only_drafts_of_the_same_authors_share_signatures():
    devices = Device(), Device()
    one, other = Identity("utility/one", devices[0]), Identity("maker/other", devices[1])
    authors = [[one], [one, other], [other]] * 3
    drafts = [Draft(CHAIN_ID, each, [UPDATE], 1) for each in authors]
    earlier = Draft(CHAIN_ID, [Identity.generate("a/b")], [UPDATE], 1).signed()
    first, *signed = sign_together([earlier, *drafts])
    assert first is earlier
    assert [each.id for each in signed] == [each.id for each in drafts]
    assert [check(split(each.raw)) for each in signed] == [
        tuple(author.name for author in each) for each in authors
    ]
    assert [each.signed for each in devices] == [2, 2]


def test_a_path_takes_no_transaction_over_the_lowest_limit(identity: Identity):
    limit = RANGES["max_transaction_bytes"][0]
    large = [
        operations.update_twin("a", set={"b": bytes(size)})
        for size in range(limit - 600, limit - 240, 4)
    ]
    signed = sign_together([Draft(CHAIN_ID, [identity], [each], 1) for each in large[::-1]])
    assert limit - 10 < max(len(each.raw) for each in signed) <= limit
    assert len(split(signed[0].raw).signatures[0]) == SIGNATURE_SIZE
    assert len(split(signed[-1].raw).signatures[0]) > SIGNATURE_SIZE


@looped
async def test_a_failing_key_fails_only_the_calls_that_it_should_sign(
    node: FakeNode, identity: Identity
):
    broken = [Identity("maker/broken", Device(fails_after=0))]
    async with connected(node, identity=identity) as ledger:
        calls = [ledger.submit(UPDATE, authors=each) for each in (broken, [], broken, [])]
        results = await asyncio.gather(*calls, return_exceptions=True)
    assert [isinstance(each, OSError) for each in results] == [True, False, True, False]


async def from_async(count: int) -> AsyncIterator[Operation]:
    for _ in range(count):
        yield UPDATE


@pytest.mark.parametrize("is_async", [False, True])
@looped
async def test_submit_many_signs_in_groups_and_reports_what_it_sent_before_a_key_failed(
    node: FakeNode, is_async: bool
):
    items, results = from_async(200) if is_async else [UPDATE] * 200, []
    async with connected(node, identity=Identity("a/b", Device(fails_after=2))) as ledger:
        with pytest.raises(OSError, match="unplugged"):  # noqa: PT012
            async for result in ledger.submit_many(items):
                results.append(result.receipt)  # noqa: PERF401 - it ends with an error
    assert len(results) == len(node.received) == 128


def test_so_does_the_blocking_client(node: FakeNode, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("twinledger.client.blocking.loop_thread._CHUNK_SECONDS", 3600)
    identity, results = Identity("a/b", Device(fails_after=2)), list[object]()
    with (
        connect_sync(node.address, insecure=True, verify=False, identity=identity) as ledger,
        pytest.raises(OSError, match="unplugged"),
    ):
        results.extend(each.receipt for each in ledger.submit_many([UPDATE] * 200))
    assert len(results) == len(node.received) == 128


@looped
async def test_an_item_is_sent_while_its_source_waits(node: FakeNode, identity: Identity):
    answered = asyncio.Event()

    async def source() -> AsyncIterator[Operation]:
        yield UPDATE
        await answered.wait()
        yield UPDATE

    async with connected(node, identity=identity) as ledger:
        async for _ in ledger.submit_many(source()):
            answered.set()
    assert node.messages == [1, 1]
