"""Signs this node's statements, asks the other holders for theirs, and keeps their confirmations.

A *statement* is a holder's signed word on what it has and has destroyed. It is a *confirmation* if
it covers all that the holder had to destroy. Nodes collect confirmations without being asked, so
that they outlive a holder that is down or has left. They collect one again once its holder has
another witness key. A holder's statement is kept until one that confirms more replaces it.
"""

import asyncio
from collections.abc import Hashable, Iterable, Sequence
from contextlib import suppress
from typing import Final, NamedTuple, Protocol

from twinledger.core.ledger.content.collection_statement import CollectionStatement
from twinledger.core.ledger.content.statement import Statement
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.ledger.names import MemberName
from twinledger.server.calls.methods import error_message
from twinledger.server.replication.channels import HolderChannels, Lane
from twinledger.server.replication.holdings import Holdings
from twinledger.server.replication.retry_queue import RetryQueue
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1.content_pb2 import HolderStatement
from twinledger.v1.content_service_pb2 import HolderAnswer

ANSWER_S: Final = 3.0
"""How long a caller waits for a holder's statement."""
STATEMENTS_PARTY: Final = "/statements"


class Erased(NamedTuple):
    """How far an erasure has come, or must come."""

    up_to: int = 0
    """What was lost up to this point is destroyed: a twin's version, or a collection's height."""
    first_day: int = 0
    """Nothing of an earlier day remains. Only collections have days."""

    def covers(self, other: Erased) -> bool:
        """Returns whether this is at least as far as the other in both respects."""
        return self.up_to >= other.up_to and self.first_day >= other.first_day

    def limited_to(self, other: Erased) -> Erased:
        """Returns the lesser of the two in each respect."""
        return Erased(min(self.up_to, other.up_to), min(self.first_day, other.first_day))


class StatementPolicy[Subject](Protocol):
    """What differs between statements. The methods that take a state run in a thread."""

    def holders(self, subject: Subject, state: ChainReader) -> Sequence[MemberName]:
        """Returns the present and former holders, whose statements a client gets."""

    def due(self, subject: Subject, member: MemberName, state: ChainReader) -> Erased:
        """Returns how far a member must have erased."""

    def collects_from(self, subject: Subject, member: MemberName, state: ChainReader) -> bool:
        """Returns whether a member owes a confirmation that this node collects."""

    async def own_statement(self, subject: Subject) -> Statement | CollectionStatement:
        """Returns this node's statement. It must claim only what is destroyed on the disk."""

    async def request_statement(self, subject: Subject, member: MemberName) -> HolderStatement:
        """Calls another member's node, and returns its statement unchecked."""

    def verify(
        self, signed: HolderStatement, subject: Subject, member: MemberName, keys: Sequence[bytes]
    ) -> Erased:
        """Returns what a statement claims. Raises a LedgerError unless the member signed it."""

    def stored_under(self, subject: Subject) -> tuple[str, str]:
        """Returns the twin and the path under which the store keeps a subject's statements."""


class Statements[Subject: Hashable]:
    """The statements that this node gives and gets. Used by the event loop only."""

    def __init__(
        self,
        policy: StatementPolicy[Subject],
        holdings: Holdings,
        channels: HolderChannels,
        witness_key: MessageSigner,
    ) -> None:
        self._policy = policy
        self._holdings = holdings
        self._channels = channels
        self._witness_key = witness_key
        self._collections = RetryQueue(self._collect, workers_each=1)

    async def own(self, subject: Subject) -> HolderStatement:
        """Returns this node's signed statement. Raises a LedgerError if it never was a holder."""
        statement = await self._policy.own_statement(subject)
        return await self._holdings.run(STATEMENTS_PARTY, statement.sign, self._witness_key)

    async def gather(self, subject: Subject) -> list[HolderAnswer]:
        """Asks all holders at once. For a silent holder, its kept statement is returned."""
        policy = self._policy

        def read_dues(state: ChainReader) -> dict[MemberName, Erased]:
            members = policy.holders(subject, state)
            return {member: policy.due(subject, member, state) for member in members}

        dues = await self._holdings.check(STATEMENTS_PARTY, read_dues)
        answers = [self._answer(subject, member, due) for member, due in dues.items()]
        return await asyncio.gather(*answers)

    def schedule_collection(self, subject: Subject, members: Iterable[MemberName]) -> None:
        """Keeps asking these members until the confirmations that they owe are stored."""
        for member in members:
            self._collections.add(member, (subject, member))

    async def kept(self, subject: Subject, member: MemberName) -> HolderStatement | None:
        """Returns a member's stored statement; None if there is none, or it cannot be read."""
        holdings = self._holdings
        twin_id, path = self._policy.stored_under(subject)
        try:
            stored = await holdings.run(
                STATEMENTS_PARTY, holdings.store.kept_statements, twin_id, path
            )
        except LedgerError:
            return None  # a failing disk must not hide the answers of the other holders
        if member not in stored:
            return None
        body, signature = stored[member]
        return HolderStatement(body=body, signature=signature)

    async def close(self) -> None:
        """Stops collecting."""
        await self._collections.close()

    async def _answer(self, subject: Subject, member: MemberName, due: Erased) -> HolderAnswer:
        try:
            async with asyncio.timeout(ANSWER_S):
                return HolderAnswer(member=member, statement=await self._ask(subject, member, due))
        except TimeoutError:
            failure = error_message(LedgerError(Code.CONNECTION_LOST, f"{member} does not answer"))
        except LedgerError as error:
            failure = error_message(error)
        kept = await self.kept(subject, member)
        return HolderAnswer(member=member, statement=kept, error=failure)

    async def _collect(self, _party: str, task: tuple[Subject, MemberName]) -> bool:
        """Asks a member once, if it owes a confirmation. Returns whether it owes none any more."""
        subject, member = task
        policy = self._policy

        def read_due(state: ChainReader) -> Erased | None:
            if not policy.collects_from(subject, member, state):
                return None
            return policy.due(subject, member, state)

        due = await self._holdings.check(STATEMENTS_PARTY, read_due)
        if due is None or self._has_left(member):
            return True
        if member == self._holdings.member:
            return self._verify(await self.own(subject), subject, member).covers(due)
        if not (await self._kept_claim(subject, member)).covers(due):
            await self._ask(subject, member, due)
        return (await self._kept_claim(subject, member)).covers(due)

    async def _ask(self, subject: Subject, member: MemberName, due: Erased) -> HolderStatement:
        """Returns a holder's verified statement, and keeps it if it confirms more than the last."""
        if member == self._holdings.member:
            return await self.own(subject)
        if self._has_left(member):
            raise LedgerError(Code.READER_LEFT, member)
        async with self._channels.lane(member, Lane.STATEMENT):
            signed = await self._policy.request_statement(subject, member)
        # A claim beyond what is due counts for nothing, so it cannot make this node write.
        claim = self._verify(signed, subject, member).limited_to(due)
        previous = (await self._kept_claim(subject, member)).limited_to(due)
        if claim != previous and claim.covers(previous):
            await self._keep(signed, subject, member)
        return signed

    async def _keep(self, signed: HolderStatement, subject: Subject, member: MemberName) -> None:
        holdings = self._holdings
        twin_id, path = self._policy.stored_under(subject)
        with suppress(LedgerError):  # a full disk must not hide the statement from a caller
            await holdings.run(
                STATEMENTS_PARTY,
                holdings.store.keep_statement,
                twin_id,
                path,
                member,
                signed.body,
                signed.signature,
            )

    async def _kept_claim(self, subject: Subject, member: MemberName) -> Erased:
        """Returns what the kept statement claims; nothing unless a present key has signed it."""
        kept = await self.kept(subject, member)
        if kept is None:
            return Erased()
        try:
            return self._verify(kept, subject, member)
        except LedgerError:
            return Erased()

    def _verify(self, signed: HolderStatement, subject: Subject, member: MemberName) -> Erased:
        record = self._channels.consortium().member(member)
        keys = [node.witness_key for node in record.nodes] if record else []
        return self._policy.verify(signed, subject, member, keys)

    def _has_left(self, member: MemberName) -> bool:
        return self._channels.consortium().member(member) is None
