"""How a node that was away gets the certificates of the changes of witnesses that it missed."""

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import cast

from tests.support.consortium.witnesses import ORIGIN, Branch, Honest, signed, witnesses
from twinledger.core.consortium.witnesses import certify
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.certifying.queries import HeadQueries
from twinledger.server.peers.bounds import CERTIFICATES_MAX
from twinledger.server.peers.transport import Transport
from twinledger.server.services.peer_proofs import PeerProofs
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.heads.book import HeadBook
from twinledger.v1.peer_service_pb2 import (
    GetCertificatesRequest,
    GetCertificatesResponse,
    PeerHello,
)

MISSED = 100
SETS = (witnesses(0, 1, 2, 3), witnesses(1, 2, 3, 4))
"""They take turns: each block changes the witnesses."""


def certificate(branch: Branch, size: int) -> bytes:
    """The head of a change, certified by those before it."""
    head = branch.head(size)
    made = [signed(number, head).cosignature for number in (1, 2, 3)]
    return certify(SETS[size % 2], head, made).raw


BRANCH = Branch("a")
CERTIFICATES = {size: certificate(BRANCH, size) for size in range(2, MISSED + 2)}


class Other:
    """Another node, which answers what a test wants."""

    connected = True

    def __init__(self, answer: Callable[[int], Sequence[bytes]]) -> None:
        self.answer = answer
        self.asked = 0

    async def ask(self, request: GetCertificatesRequest, _: object) -> GetCertificatesResponse:
        self.asked += 1
        return GetCertificatesResponse(changes=self.answer(request.after_size))


def honest(after_size: int) -> list[bytes]:
    later = [raw for size, raw in CERTIFICATES.items() if size > after_size]
    return later[:CERTIFICATES_MAX]


def same(answer: Sequence[bytes], _after_size: int) -> Sequence[bytes]:
    return answer


def silent(_after_size: int) -> list[bytes]:
    raise LedgerError(Code.CONNECTION_LOST)


def behind() -> Honest:
    """A node that has executed every change and has no certificate of any."""
    node = Honest.start(0, "a", SETS[0])
    for size in range(2, MISSED + 2):
        node.execute(SETS[(size + 1) % 2])
    return node


def ask(node: Honest, *others: Other, patience_s: float = 0.0) -> None:
    """Let it ask once, and take what it gets."""

    async def take() -> None:
        with ThreadPoolExecutor(1) as checks:
            transport = cast("Transport", SimpleNamespace(peers=dict(enumerate(others))))
            queries = HeadQueries(transport, PeerHello, ORIGIN, checks, patience_s)
            async for each in queries.missed(node.keeper.gathering):
                node.take(node.keeper.learned(each))

    asyncio.run(take())


def test_a_node_gets_every_certificate_that_it_missed_at_once():
    node, other = behind(), Other(honest)
    ask(node, other)
    assert [each.raw for each in node.certificates] == list(CERTIFICATES.values())
    assert node.keeper.gathering.barrier is None
    assert other.asked == -(-MISSED // CERTIFICATES_MAX)


def test_nonsense_costs_one_answer_and_the_next_node_is_asked():
    unsigned, too_late = CERTIFICATES[2][:-90], CERTIFICATES[3]
    answers: Sequence[Sequence[bytes]] = ([b""], [b"nonsense"] * 20, [], [unsigned], [too_late])
    bad = [Other(partial(same, answer)) for answer in answers] + [Other(silent)]
    node, good = behind(), Other(honest)
    ask(node, *bad, good)
    assert [other.asked for other in bad] == [1] * len(bad)
    assert node.certified_size == MISSED + 1


def test_a_certificate_of_another_history_is_passed_to_the_keeper():
    node = behind()
    ask(node, Other(partial(same, [certificate(Branch("b"), 2)])))
    assert node.contrary
    assert not node.certified_size


def test_valid_certificates_before_a_malformed_one_count():
    node = behind()
    other = Other(
        lambda after_size: [*honest(after_size)[:3], b"nonsense"] if after_size < 9 else []
    )
    ask(node, other)
    assert node.certified_size == 10
    assert other.asked == 4


def test_nobody_is_asked_while_the_change_is_new_or_when_nothing_is_missed():
    other = Other(honest)
    ask(behind(), other, patience_s=3600)
    ask(Honest.start(0, "a", SETS[0]), other)
    assert not other.asked


def test_an_answer_holds_some_certificates_and_nothing_else_is_read_for_it(tmp_path: Path):
    HeadBook.create(tmp_path / "heads")
    book = HeadBook.open(tmp_path / "heads")
    for size, raw in CERTIFICATES.items():
        book.note_change(size, raw)
    unread = cast("ChainStore", None)
    answer = PeerProofs(unread, book).certificates(after_size=10)
    assert list(answer.changes) == honest(10)
    assert not answer.newest
    book.close()
