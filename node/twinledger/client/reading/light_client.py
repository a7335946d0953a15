"""Follows the ledger from one certified head to the next, and asks for claims under the newest.

The head is proven once and then serves every read for a moment; a read that must see more, such as
this client's own write, moves on to a newer one first. Whatever does not hold is raised with the
name of what is wrong and the node that said it, and that node is left.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, replace
from typing import Any, Final, TypeVar, cast

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.proofs import Question, answers
from twinledger.client.proofs import head as head_question
from twinledger.client.proofs import state as state_question
from twinledger.client.reading.head_file import HeadFile
from twinledger.client.reading.truncated_head import detecting_truncation
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import BlockHeader
from twinledger.ledger.heads.cosignature import timestamp_s
from twinledger.ledger.heads.note import SignedNote
from twinledger.proofs import light_client
from twinledger.proofs.bundle import Bundle
from twinledger.proofs.checking.trust import TrustState
from twinledger.proofs.claims import HeadClaim

FRESH_SECONDS: Final = 0.25
"""How long a head serves reads before a newer one is asked for."""

OLD_SECONDS: Final = 60.0
"""Members sign the newest head again every ten seconds, also while nothing happens. A node with one
that is older hides what came since, or too few members sign: another node is asked. So it is when
a head is dated as far ahead: clocks were wrong, and it may be of any age."""

KEYS_PER_QUESTION: Final = 500
"""Keys asked for in one question; a node takes twice as many."""

_KEEP_SECONDS: Final = 5.0
"""How often the head is written to disk at most, besides when the client is closed."""


Checked = TypeVar("Checked")


@dataclass(frozen=True, slots=True)
class VerifiedClaim:
    """A claim that was verified.

    Attributes:
        claim: The claim, of one of the kinds in ``proofs.claims``.
        header: The block that it speaks of.
        height: The height of the head that it was verified under.
        certificate: The certificate of that head.
    """

    claim: Any
    header: BlockHeader
    height: int
    certificate: bytes


@dataclass(frozen=True, slots=True)
class _ProvenHead:
    """A proven head.

    Attributes:
        bundle: Its proof.
        standing: Where it leads.
        certificate: Its certificate.
        time_us: The time of its newest block.
        uncertified_height: The node's.
        is_old: Whether the members signed it too long ago, or dated it too far ahead.
        answered: What was asked under it, in the same call; None when it has to be asked alone.
    """

    bundle: bytes
    standing: TrustState
    certificate: bytes
    time_us: int
    uncertified_height: int
    is_old: bool
    answered: VerifiedClaim | None = None


class LightClient:
    """The newest certified head that this client has seen.

    Attributes:
        session: The session over which it asks.
        standing: The head, with the consortium after it; None before the first.
        uncertified_height: What a node says to have executed when nothing newer than the head can
            be certified; 0 while the head is new.
    """

    def __init__(
        self,
        session: Session,
        moved: Callable[[TrustState], Awaitable[None]],
    ) -> None:
        """`moved` is told the first head and every newer one, before anything is read under it."""
        self.session: Session = session
        self._moved = moved
        self._file: HeadFile | None = None
        self._unkept: bytes = b""
        self._kept_at = -_KEEP_SECONDS
        self._asked_at = -FRESH_SECONDS
        self._moving = asyncio.Lock()
        self._told = False
        self.standing: TrustState | None = None
        self._certificate: bytes = b""
        self.uncertified_height: int = 0

    def begin(self, file: HeadFile | None) -> None:
        """Begins at what the file holds, or knowing only the chain.

        Raises:
            LedgerError: CONFIG_INVALID, WRONG_CHAIN.
        """
        self._file = file
        self.standing = file.load(self.session.chain_id) if file else None

    async def fresh(
        self,
        min_height: int = 0,
        timeout_seconds: float | None = None,
        *,
        seen: bool = True,
        anew: bool = False,
    ) -> TrustState:
        """The head, no older than a moment, that certifies at least `min_height`.

        With `seen` it also certifies the height that this client has seen. With `anew` a node is
        asked in any case.

        Raises:
            LedgerError: HEAD_ROLLED_BACK, HEAD_CONFLICT, PROOF_TRUNCATED when a recovery cut off
                the head that is known, or what `twinledger verify` would say; NOT_CERTIFIED,
                HEIGHT_NOT_REACHED when no node has such a head in time.
        """
        if anew:
            self._asked_at = -FRESH_SECONDS
        await self._move(min_height, timeout_seconds, seen=seen)
        return self._standing

    async def ask(
        self,
        question: Question,
        timeout_seconds: float | None = None,
        *,
        min_height: int = 0,
        hint_height: int = 0,
        now: bool = True,
    ) -> VerifiedClaim:
        """Asks for a claim and verifies it under a head that certifies all that was seen.

        Args:
            question: What is asked.
            timeout_seconds: How long to try.
            min_height: The head certifies at least this height.
            hint_height: And this one, unless certification waits: the question was made of what a
                node has executed by then.
            now: The claim must be of the head's own block, not of an older one.

        Raises:
            LedgerError: as `fresh` does; PROOF_INVALID for an answer to another question; what the
                node refuses.
        """
        if hint_height and not self._serves(hint_height, time.monotonic()):
            self._asked_at = -FRESH_SECONDS
            newest = await self.ask(question, timeout_seconds, min_height=min_height, now=now)
            if newest.height >= hint_height or self.uncertified_height:
                return newest
            min_height = hint_height
        answered = await self._move(min_height, timeout_seconds, question, now=now)
        if answered is not None:
            return answered
        try:
            return await self._ask_under(self._standing, question, now, timeout_seconds)
        except LedgerError as error:
            if error.code is not Code.PRUNED or not now:
                raise
            # Meanwhile the ledger may have gone on by more heights than the node keeps.
            self._asked_at = -FRESH_SECONDS
            answered = await self._move(min_height, timeout_seconds, question)
            if answered is None:
                raise
            return answered

    @property
    def certified_height(self) -> int:
        """The height of the newest certified head that was seen; -1 before the first."""
        return self.standing.size - 1 if self.standing else -1

    async def height(self, min_height: int = 0) -> int:
        """The height of the newest certified head."""
        standing = await self.fresh(min_height)
        return standing.size - 1

    async def state(
        self,
        keys: Iterable[bytes],
        timeout_seconds: float | None,
        *,
        min_height: int = 0,
        hint_height: int = 0,
    ) -> tuple[dict[bytes, bytes | None], int]:
        """What keys of the state have, None for nothing, and the height they were proven at."""
        asked = sorted(set(keys))
        values: dict[bytes, bytes | None] = {}
        height = min_height
        for start in range(0, len(asked), KEYS_PER_QUESTION):
            question = state_question(asked[start : start + KEYS_PER_QUESTION])
            found = await self.ask(
                question, timeout_seconds, min_height=height, hint_height=hint_height
            )
            values |= {each.key: each.value for each in found.claim.values}
            height = found.height
        return values, height

    async def _ask_under(
        self, standing: TrustState, question: Question, now: bool, timeout_seconds: float | None
    ) -> VerifiedClaim:
        message, certificate = question.to_message(0), self._certificate
        message.under_size = standing.size

        async def attempt(node: RemoteNode, seconds: float) -> VerifiedClaim:
            raw = (await node.ledger.Prove(message, timeout=seconds)).claim
            return await _verified(node, _answered, raw, question, standing, certificate, now)

        return await self.session.ask(attempt, timeout_seconds)

    async def close(self) -> None:
        """Writes what is not written yet."""
        await self._keep()

    @property
    def _standing(self) -> TrustState:
        if self.standing is None:
            raise LedgerError(Code.NOT_CERTIFIED)
        return self.standing

    def _least(self, min_height: int, seen: bool) -> int:
        return max(min_height, self.session.seen.height if seen else 0)

    def _serves(self, least: int, since: float) -> bool:
        """Whether the head is young enough for what began at `since`, and certifies enough."""
        young = self._asked_at > since - FRESH_SECONDS
        return young and self.standing is not None and self.standing.size > least

    async def _move(
        self,
        min_height: int,
        timeout_seconds: float | None,
        question: Question | None = None,
        *,
        now: bool = True,
        seen: bool = True,
    ) -> VerifiedClaim | None:
        """Moves on to the newest head unless the one that is known serves.

        Returns:
            The answer to the question, which saves the round trip of asking for it; None when it
            has to be asked under the head: that one served, or the node refuses to answer.
        """
        since, least = time.monotonic(), self._least(min_height, seen)
        if self._serves(least, since):
            return None
        async with self._moving:
            # Who waited takes the head that was asked for meanwhile, however long that took.
            if self._serves(least, since):
                return None
            before, asked_at = self.standing, time.monotonic()
            found = await self._newest(before, min_height, timeout_seconds, question, now, seen)
            await self._take(found, before)
            self._asked_at = asked_at
            return found.answered

    async def _newest(
        self,
        before: TrustState | None,
        min_height: int,
        timeout_seconds: float | None,
        question: Question | None,
        now: bool,
        seen: bool,
    ) -> _ProvenHead:
        heads: list[_ProvenHead] = []

        async def attempt(node: RemoteNode, seconds: float) -> _ProvenHead:
            least = self._least(min_height, seen)
            message = (question or head_question()).to_message(before.size if before else 0)
            message.min_height, message.settled = least, True
            message.with_head = question is not None
            async with detecting_truncation(node, seconds, before):
                answer = await node.ledger.Prove(message, timeout=seconds)
                raw = answer.bundle
                standing = await _verified(
                    node, light_client.follow, raw, self.session.chain_id, before
                )
            if standing.size <= least:
                said = f"{node.address} proves no head above height {least}"
                raise LedgerError(Code.HEIGHT_NOT_REACHED, said)
            bundle = Bundle.decode(raw)
            certificate, claim = bundle.head.certificate, cast("HeadClaim", bundle.claim)
            age = time.time() - signed_at_s(certificate)
            found = _ProvenHead(
                bundle=raw,
                standing=standing,
                certificate=certificate,
                time_us=BlockHeader.decode(claim.block.header).time_us,
                uncertified_height=answer.uncertified_height,
                is_old=abs(age) > OLD_SECONDS,
            )
            heads.append(found)
            if found.is_old:
                when = f"{age:.0f} s ago" if age > 0 else f"{-age:.0f} s in the future"
                said = f"{node.address}: its newest head was signed {when}"
                raise LedgerError(Code.HEAD_ROLLED_BACK, said)
            if question is None or not answer.claim:
                return found
            checked = (answer.claim, question, standing, certificate, now)
            return replace(found, answered=await _verified(node, _answered, *checked))

        read = self.session.read if seen else self.session.ask
        try:
            return await read(attempt, timeout_seconds)
        except LedgerError:
            if not heads or not all(head.is_old for head in heads):
                raise
            # Nobody has a newer one: too few members sign. What lies above it one node could hide.
            newest = max(heads, key=lambda each: each.standing.size)
            above = max(head.uncertified_height for head in heads)
            return replace(newest, uncertified_height=above)

    async def _take(self, found: _ProvenHead, before: TrustState | None) -> None:
        self.uncertified_height, self._certificate = found.uncertified_height, found.certificate
        limits = found.standing.consortium.limits
        self.session.time.prove(found.time_us, limits.max_lifetime_us)
        newer = before is None or found.standing.size > before.size
        if newer or not self._told:
            # The file's head too: the profile beside it may be older than that.
            await self._moved(found.standing)
            self._told = True
        if newer:
            self._unkept = found.bundle
        self.standing = found.standing
        if time.monotonic() - self._kept_at >= _KEEP_SECONDS:
            await self._keep()

    async def _keep(self) -> None:
        if self._file is None or not self._unkept or self.standing is None:
            return
        raw = self._unkept
        await asyncio.to_thread(self._file.keep, raw, self.standing)
        # Only now: what could not be written is tried again.
        self._kept_at = time.monotonic()
        if self._unkept is raw:
            self._unkept = b""


async def _verified(node: RemoteNode, check: Callable[..., Checked], *args: Any) -> Checked:
    """Checks in a thread: signatures take a while, and other calls go on meanwhile."""
    try:
        return await asyncio.to_thread(check, *args)
    except LedgerError as error:
        detail = f"{node.address}: {error.detail}" if error.detail else node.address
        raise LedgerError(error.code, detail) from error


def signed_at_s(certificate: bytes) -> int:
    """When a head was signed, seconds since 1970: half of the signers cannot make it look newer."""
    lines = SignedNote.parse(certificate).lines
    return sorted(timestamp_s(line) for line in lines)[(len(lines) - 1) // 2]


def _answered(
    raw: bytes, question: Question, standing: TrustState, certificate: bytes, now: bool
) -> VerifiedClaim:
    claim, told = light_client.check_bare_claim(raw, standing)
    height = standing.size - 1
    if not answers(claim, question):
        raise LedgerError(Code.PROOF_INVALID, "it proves something else than was asked")
    if now and told.header.height != height:
        said = f"it is of height {told.header.height}, not of the newest certified {height}"
        raise LedgerError(Code.HEAD_ROLLED_BACK, said)
    return VerifiedClaim(claim, told.header, height, certificate)
