"""The light client: tracks the newest certified head, and verifies claims under it.

A head is proven once and then serves all reads for a moment. A read that must see more, such as
this client's own write, first advances to a newer head. A failed check raises an error that names
the fault and the node, and the client moves to another node.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final, cast

from twinledger.client.connection.attempts import Deadline
from twinledger.client.connection.nodes import Endpoint, RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.proofs import Question, answers
from twinledger.client.proofs import head as head_question
from twinledger.client.proofs import state as state_question
from twinledger.client.reading.head_file import HeadFile
from twinledger.client.reading.single_node import read_claim
from twinledger.client.reading.truncated_head import detecting_truncation
from twinledger.core.consortium.governance.protocol import PROTOCOL_KEY
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.cosignature import timestamp_s
from twinledger.core.ledger.heads.note import SignedNote
from twinledger.core.proofs import light_client
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.checking.trust import TrustState
from twinledger.core.proofs.claims import HeadClaim
from twinledger.system.rpc import RETRYABLE

FRESH_SECONDS: Final = 0.25
"""How long a head serves reads before a newer one is requested."""

OLD_SECONDS: Final = 60.0
"""The age at which a head is suspicious, and another node is asked.

Members sign the newest head again every ten seconds, even when idle. An older head means that the
node hides newer ones, or that too few members sign. The same applies to a head dated this far in
the future: clocks were wrong, so it may be of any age.
"""

KEYS_PER_QUESTION: Final = 500
"""The number of keys requested in one question; a node accepts twice as many."""

_SAVE_SECONDS: Final = 5.0
"""The minimum interval between writes of the head file; it is also written on close."""

_SMALL_CLAIM_BYTES: Final = 8 << 10


@dataclass(slots=True)
class _Fetch:
    """One call's attempts at a newer head, and their failure if it may pass by itself."""

    required_height: int
    ended: asyncio.Event = field(default_factory=asyncio.Event)
    failure: LedgerError | None = None


@frozen
class VerifiedClaim:
    """A verified claim.

    Attributes:
        claim: The claim, of one of the kinds in ``proofs.claims``.
        header: The header of the block that the claim is about.
        height: The height of the head under which it was verified.
        certificate: The certificate of that head.
        source: The node that sent it.
    """

    claim: Any
    header: BlockHeader
    height: int
    certificate: bytes
    source: Endpoint


@frozen
class _ProvenHead:
    """A proven head, as received from one node.

    Attributes:
        bundle: Its proof.
        trust: The state of trust at this head.
        certificate: Its certificate.
        time_us: The time of its newest block.
        uncertified_height: The uncertified height that the node reported.
        is_old: Whether it was signed too long ago, is dated too far ahead, or has no proven age.
        verified_claim: The claim that arrived in the same call; None if it needs a call of its own.
    """

    bundle: bytes
    trust: TrustState
    certificate: bytes
    time_us: int
    uncertified_height: int
    is_old: bool
    verified_claim: VerifiedClaim | None = None


class LightClient:
    """Tracks the newest certified head that this client has seen, and verifies claims under it.

    Attributes:
        session: The session over which it asks.
        trust: The head and the consortium at that head; None before the first head.
        uncertified_height: The height that a node claims to have executed while nothing newer than
            the head can be certified; 0 while the head is recent.
    """

    def __init__(
        self,
        session: Session,
        on_new_head: Callable[[TrustState], Awaitable[None]],
    ) -> None:
        """`on_new_head` receives the first head and every newer one, before any read uses it."""
        self.session: Session = session
        self._on_new_head = on_new_head
        self._file: HeadFile | None = None
        self._unsaved: bytes = b""
        self._saved_at = -_SAVE_SECONDS
        self._fetched_at = -FRESH_SECONDS
        self._advancing: _Fetch | None = None
        self._has_notified = False
        self.trust: TrustState | None = None
        self._certificate: bytes = b""
        self.uncertified_height: int = 0

    def begin(self, file: HeadFile | None) -> None:
        """Starts from the head in the file or, without one, from the chain id alone."""
        self._file = file
        self.trust = file.load(self.session.chain_id) if file else None

    async def fresh(
        self,
        min_height: int = 0,
        timeout_seconds: float | None = None,
        *,
        seen: bool = True,
        refetch: bool = False,
    ) -> TrustState:
        """Returns a recently fetched head that certifies at least `min_height`.

        With `seen` it also certifies the height that this client has seen. With `refetch` a node is
        always asked.

        Raises:
            LedgerError: HEAD_ROLLED_BACK, HEAD_CONFLICT, or an error of `twinledger verify`;
                PROOF_TRUNCATED if a recovery cut off the trusted head; NOT_CERTIFIED or
                HEIGHT_NOT_REACHED if no node has such a head in time.
        """
        if refetch:
            self._fetched_at = -FRESH_SECONDS
        await self._advance(min_height, timeout_seconds, seen=seen)
        return self._required_trust

    async def ask(
        self,
        question: Question,
        timeout_seconds: float | None = None,
        *,
        min_height: int = 0,
        hint_height: int = 0,
        at_head: bool = True,
    ) -> VerifiedClaim:
        """Requests a claim, and verifies it under a head that certifies the seen height.

        Args:
            question: The claim to request.
            timeout_seconds: How long to try.
            min_height: A height that the head must certify.
            hint_height: The height of the unproven answer on which the question is based. The head
                must certify it too, unless certification lags.
            at_head: Whether the claim must be about the head's own block, not an older one.

        Raises:
            LedgerError: the errors of `fresh`; PROOF_INVALID for an answer to another question; the
                node's refusal.
        """
        if hint_height and not self._suffices(hint_height, time.monotonic()):
            self._fetched_at = -FRESH_SECONDS
            newest = await self.ask(
                question, timeout_seconds, min_height=min_height, at_head=at_head
            )
            if newest.height >= hint_height or self.uncertified_height:
                return newest
            min_height = hint_height
        verified_claim = await self._advance(min_height, timeout_seconds, question, at_head=at_head)
        if verified_claim is not None:
            return verified_claim
        try:
            attempt = self._asking(self._required_trust, question, at_head)
            return await self.session.ask(attempt, timeout_seconds)
        except LedgerError as error:
            if error.code is not Code.PRUNED or not at_head:
                raise
            # The ledger may have advanced so far meanwhile that the node pruned our head's state.
            self._fetched_at = -FRESH_SECONDS
            verified_claim = await self._advance(min_height, timeout_seconds, question)
            if verified_claim is None:
                raise
            return verified_claim

    @property
    def certified_height(self) -> int:
        """The height of the newest certified head seen so far; -1 before the first."""
        return self.trust.size - 1 if self.trust else -1

    async def height(self, min_height: int = 0) -> int:
        """Returns the height of a fresh head that certifies at least `min_height`."""
        trust = await self.fresh(min_height)
        return trust.size - 1

    async def state(
        self,
        keys: Iterable[bytes],
        timeout_seconds: float | None,
        *,
        min_height: int = 0,
        hint_height: int = 0,
    ) -> tuple[dict[bytes, bytes | None], int]:
        """Returns the proven values of state keys (None if absent) and the height of the proof."""
        sorted_keys = sorted(set(keys))
        values: dict[bytes, bytes | None] = {}
        height = min_height
        for start in range(0, len(sorted_keys), KEYS_PER_QUESTION):
            question = state_question(sorted_keys[start : start + KEYS_PER_QUESTION])
            answer = await self.ask(
                question, timeout_seconds, min_height=height, hint_height=hint_height
            )
            values |= {value.key: value.value for value in answer.claim.values}
            height = answer.height
            self.session.note_protocol(values.get(PROTOCOL_KEY) or b"")
        return values, height

    async def ask_several(
        self,
        question: Question,
        is_whole: Callable[[Any], bool],
        timeout_seconds: float | None,
        *,
        at_head: bool,
    ) -> list[VerifiedClaim]:
        """Requests a claim from which a node may omit parts, all under the current head.

        It asks until a claim is whole, or more members than may lie have answered, or, as for any
        refusal, no other node can be reached.
        """
        ask_node = self._asking(self._required_trust, question, at_head)
        claims: list[VerifiedClaim] = []

        async def attempt(node: RemoteNode, seconds: float) -> None:
            claims.append(answer := await ask_node(node, seconds))
            if not is_whole(answer.claim):
                raise LedgerError(Code.ACCESS_DENIED, "it proves only a part")

        try:
            await self.session.ask(attempt, timeout_seconds)
        except LedgerError as error:
            if error.code is not Code.ACCESS_DENIED or not claims:
                raise
        return claims

    def _asking(
        self, trust: TrustState, question: Question, at_head: bool
    ) -> Callable[[RemoteNode, float], Awaitable[VerifiedClaim]]:
        """Returns the function that asks one node, and verifies its claim under `trust`."""
        message = question.to_message(0)
        certificate = self._certificate
        message.under_size = trust.size

        async def attempt(node: RemoteNode, seconds: float) -> VerifiedClaim:
            raw = await read_claim(node, seconds, message)
            return await _verified(node, raw, question, trust, certificate, at_head)

        return attempt

    @property
    def _required_trust(self) -> TrustState:
        if self.trust is None:
            raise LedgerError(Code.NOT_CERTIFIED)
        return self.trust

    def _required_height(self, min_height: int, seen: bool) -> int:
        return max(min_height, self.session.seen.height if seen else 0)

    def _suffices(self, required_height: int, since: float) -> bool:
        """Returns whether the head was fresh at the time `since` and covers `required_height`."""
        young = self._fetched_at > since - FRESH_SECONDS
        return young and self.trust is not None and self.trust.size > required_height

    async def _advance(
        self,
        min_height: int,
        timeout_seconds: float | None,
        question: Question | None = None,
        *,
        at_head: bool = True,
        seen: bool = True,
    ) -> VerifiedClaim | None:
        """Advances to the newest head, unless the current one suffices.

        Returns:
            The answer to the question, which saves a round trip. None if the question must be asked
                separately, because the current head sufficed or the node refused to answer.
        """
        since = time.monotonic()
        required_height = self._required_height(min_height, seen)
        if not self._suffices(required_height, since):
            # Calls that were just woken go first. Otherwise a task that asks in a loop would starve
            # them.
            await asyncio.sleep(0)
        # A call that waited for another uses the head fetched meanwhile, however slowly. A lock
        # would wake the calls one after the other, too late for them to share their next call.
        deadline = Deadline(self.session.seconds(timeout_seconds))
        while (other := self._advancing) and not self._suffices(required_height, since):
            await other.ended.wait()
            # Its failure counts for this call too. Otherwise in an outage all timeouts would add
            # up.
            if other.failure is not None and other.required_height <= required_height:
                timeout_seconds = deadline.remaining
                if not timeout_seconds:
                    raise other.failure
        if self._suffices(required_height, since):
            return None
        fetch = self._advancing = _Fetch(required_height)
        try:
            previous = self.trust
            fetched_at = time.monotonic()
            head = await self._fetch_newest(
                previous, min_height, timeout_seconds, question, at_head, seen
            )
            await self._adopt(head, previous)
            self._fetched_at = fetched_at
        except LedgerError as error:
            fetch.failure = error if error.code in RETRYABLE else None
            raise
        finally:
            self._advancing = None
            fetch.ended.set()
        return head.verified_claim

    async def _fetch_newest(
        self,
        previous: TrustState | None,
        min_height: int,
        timeout_seconds: float | None,
        question: Question | None,
        at_head: bool,
        seen: bool,
    ) -> _ProvenHead:
        heads: list[_ProvenHead] = []

        async def attempt(node: RemoteNode, seconds: float) -> _ProvenHead:
            required_height = self._required_height(min_height, seen)
            message = (question or head_question()).to_message(previous.size if previous else 0)
            message.min_height, message.settled = required_height, True
            message.with_head = question is not None
            async with detecting_truncation(node, seconds, previous):
                answer = await node.ledger.Prove(message, timeout=seconds)
                raw = answer.bundle
                trust = await _check_in_thread(
                    node, light_client.follow, raw, self.session.chain_id, previous
                )
            if trust.size <= required_height:
                detail = f"{node.address} cannot yet prove anything after block {required_height}"
                raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
            bundle = Bundle.decode(raw)
            certificate = bundle.head.certificate
            claim = cast("HeadClaim", bundle.claim)
            staleness = await _staleness(certificate, trust, is_checked=trust is not previous)
            proven_head = _ProvenHead(
                bundle=raw,
                trust=trust,
                certificate=certificate,
                time_us=BlockHeader.decode(claim.block.header).time_us,
                uncertified_height=answer.uncertified_height,
                is_old=bool(staleness),
            )
            heads.append(proven_head)
            if staleness:
                detail = f"{node.address}: its newest state {staleness}"
                raise LedgerError(Code.HEAD_ROLLED_BACK, detail)
            if question is None or not answer.claim:
                return proven_head
            verified = await _verified(node, answer.claim, question, trust, certificate, at_head)
            return replace(proven_head, verified_claim=verified)

        read = self.session.read if seen else self.session.ask
        try:
            return await read(attempt, timeout_seconds)
        except LedgerError:
            if not heads or not all(head.is_old for head in heads):
                raise
            # No node has a newer head, so too few members sign. Use the highest uncertified height
            # reported, because a single node could understate it.
            newest = max(heads, key=lambda head: head.trust.size)
            uncertified = max(head.uncertified_height for head in heads)
            return replace(newest, uncertified_height=uncertified)

    async def _adopt(self, head: _ProvenHead, previous: TrustState | None) -> None:
        self.uncertified_height, self._certificate = head.uncertified_height, head.certificate
        limits = head.trust.consortium.limits
        self.session.time.prove(head.time_us, limits.max_lifetime_us)
        newer = previous is None or head.trust.size > previous.size
        if newer or not self._has_notified:
            # Also report a head loaded from the file: the profile may be older than that head.
            await self._on_new_head(head.trust)
            self._has_notified = True
        if newer:
            self._unsaved = head.bundle
        self.trust = head.trust
        if time.monotonic() - self._saved_at >= _SAVE_SECONDS:
            await self.save()

    async def save(self) -> None:
        """Saves the head if it is not saved yet."""
        if self._file is None or not self._unsaved or self.trust is None:
            return
        raw = self._unsaved
        await asyncio.to_thread(self._file.save, raw, self.trust)
        # Set only after success, so that a failed write is retried.
        self._saved_at = time.monotonic()
        if self._unsaved is raw:
            self._unsaved = b""


async def _check_in_thread[Checked](
    node: RemoteNode, check: Callable[..., Checked], *args: Any
) -> Checked:
    """Runs a check in a thread, so that verifying signatures does not block other calls."""
    try:
        return await asyncio.to_thread(check, *args)
    except LedgerError as error:
        raise _blaming(node, error) from error


def _blaming(node: RemoteNode, error: LedgerError) -> LedgerError:
    detail = f"{node.address}: {error.detail}" if error.detail else node.address
    return LedgerError(error.code, detail)


async def _verified(
    node: RemoteNode,
    raw: bytes,
    question: Question,
    trust: TrustState,
    certificate: bytes,
    at_head: bool,
) -> VerifiedClaim:
    """Verifies a node's claim; that of a small twin costs less than handing it to a thread."""
    verify = partial(_verify_claim, node.endpoint, raw, question, trust, certificate, at_head)
    if question.kind != "twin" or len(raw) > _SMALL_CLAIM_BYTES:
        return await _check_in_thread(node, verify)
    try:
        return verify()
    except LedgerError as error:
        raise _blaming(node, error) from error


async def _staleness(certificate: bytes, trust: TrustState, *, is_checked: bool) -> str:
    """Returns the reason for which a head may be old, or nothing if it was signed just now."""
    if not (is_checked or await asyncio.to_thread(light_client.is_certified, certificate, trust)):
        return "has no valid signatures that show its age"
    age = time.time() - signed_at_s(certificate)
    if abs(age) <= OLD_SECONDS:
        return ""
    return f"was signed {age:.0f} s ago" if age > 0 else f"was signed {-age:.0f} s in the future"


def signed_at_s(certificate: bytes) -> int:
    """Returns a head's median signing time in seconds, which half the signers cannot raise."""
    lines = SignedNote.parse(certificate).lines
    return sorted(timestamp_s(line) for line in lines)[(len(lines) - 1) // 2]


def _verify_claim(
    source: Endpoint,
    raw: bytes,
    question: Question,
    trust: TrustState,
    certificate: bytes,
    at_head: bool,
) -> VerifiedClaim:
    claim, header = light_client.check_bare_claim(raw, trust)
    height = trust.size - 1
    if not answers(claim, question):
        raise LedgerError(Code.PROOF_INVALID, "it proves something else than was asked")
    if at_head and header.height != height:
        detail = f"it is of height {header.height}, not of the newest certified {height}"
        raise LedgerError(Code.HEAD_ROLLED_BACK, detail)
    return VerifiedClaim(claim, header, height, certificate, source)
