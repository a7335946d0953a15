"""A node keeps another holder's statement only if it confirms more of what is due."""

from types import SimpleNamespace

from tests.support.client.looped import looped
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.replication.channels import HolderChannels
from twinledger.server.replication.statements import Erased, Statements
from twinledger.v1.content_pb2 import HolderStatement


class Node:
    """The holdings, the store and the policy of a node that has one other holder, the maker.

    A statement's body is the one byte that it claims, and its signature is the key itself.
    """

    member = "own"

    def __init__(self, asked: int) -> None:
        self.store = self
        self.asked = asked
        self.claim: int | None = 0
        self.key = self.signing_key = b"first"
        self.is_disk_full = False
        self.stored = {}
        self.requests = 0
        channels = HolderChannels(lambda: SimpleNamespace(member=self._record))
        self.statements = Statements(self, self, channels, None)

    def _record(self, _member):
        return SimpleNamespace(nodes=[SimpleNamespace(witness_key=self.key)])

    async def run(self, _party, work, *arguments):
        return work(*arguments)

    async def check(self, _party, read):
        return read(None)

    def keep_statement(self, _twin_id, _path, member, body, signature):
        if self.is_disk_full:
            raise LedgerError(Code.CONTENT_DISK_FULL)
        self.stored[member] = body, signature

    def kept_statements(self, _twin_id, _path):
        return self.stored

    def holders(self, *_):
        return ["maker"]

    def due(self, *_):
        return Erased(self.asked)

    def collects_from(self, *_):
        return self.asked > 0

    def stored_under(self, subject):
        return "", subject

    async def request_statement(self, *_):
        self.requests += 1
        if self.claim is None:
            raise LedgerError(Code.CONNECTION_LOST)
        return HolderStatement(body=bytes([self.claim]), signature=self.signing_key)

    def verify(self, signed, _subject, _member, keys):
        if signed.signature not in keys:
            raise LedgerError(Code.BAD_SIGNATURE)
        return Erased(signed.body[0])

    async def answer(self, claim):
        self.claim = claim
        [answer] = await self.statements.gather("subject")
        return answer

    async def collect(self, claim):
        self.claim = claim
        return await self.statements._collect("maker", ("subject", "maker"))


@looped
async def test_a_confirmation_is_never_replaced_by_less_and_stands_in_for_a_silent_holder():
    node = Node(asked=5)
    await node.answer(5)
    assert (await node.answer(0)).statement.body == b"\0"
    silent = await node.answer(None)
    assert (silent.statement.body, silent.HasField("error")) == (b"\5", True)


@looped
async def test_a_confirmation_in_advance_or_by_another_key_is_not_kept():
    node = Node(asked=0)
    await node.answer(9)
    node.asked, node.signing_key = 5, b"another"
    assert not (await node.answer(5)).HasField("statement")
    assert node.stored == {}


@looped
async def test_collecting_ends_only_once_a_confirmation_is_on_the_disk():
    node = Node(asked=5)
    assert not await node.collect(4)
    node.is_disk_full = True
    assert not await node.collect(5)
    assert (await node.answer(5)).statement.body == b"\5"
    node.is_disk_full = False
    assert await node.collect(5)


@looped
async def test_a_confirmation_is_collected_again_only_once_its_holder_has_another_key():
    node = Node(asked=5)
    assert await node.collect(5)
    assert await node.collect(5)
    assert node.requests == 1
    node.key = node.signing_key = b"second"
    assert await node.collect(5)
    assert node.stored == {"maker": (b"\5", b"second")}
