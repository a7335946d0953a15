"""Decides which node may be handed a transaction, so that no private value leaves its member.

A node refuses a plain value for a private path, but by then it has seen the value. The own member's
node may: it gets all that this member writes in private. Any other node gets a plain value only
after a node has said that its path is not private. The question is a simulation that sets the paths
to null, so it has no value in it. A sample counts as a value for its series' name in both sections.
If the transaction is declared public, only a path that is still private counts.

The own member's node is asked, since another could deny that a path is private. Only if that one
does not answer is the recipient's word taken, and about samples only as ``trusted`` allows.

Under protocol 3 a series can turn private at any time. So samples need a further question each time
(``write_terms``), also if they are declared public. The members can also agree on that protocol at
any time, so until then the question is whether they have. Once the own node has answered that one,
it gets the transactions itself and forwards them, which takes no question.
"""

import asyncio
import logging
import time
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final, TypeAlias

from twinledger.client.connection.attempts import LATE_SECONDS, Deadline
from twinledger.client.connection.failures import (
    KeptOut,
    NotAccepted,
    NotSigned,
    cancel_and_wait,
    end_if_cancelled,
    from_answer,
)
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.sending.consent import current_consent
from twinledger.client.sending.transactions import SignedTransaction, read_body
from twinledger.ledger import names
from twinledger.ledger.deferred import deferred
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import Section
from twinledger.ledger.untrusted import excerpt
from twinledger.twins.operations.exposure import (
    CARRIERS,
    HOW_TO_PUBLISH,
    PUBLIC_SALT,
    PutPaths,
    kept_out,
    kept_out_operation,
    path_of,
)
from twinledger.v1 import ledger_service_pb2 as pb
from twinledger.v1 import operation_pb2, value_pb2
from twinledger.v1.consortium_service_pb2 import GetConsortiumRequest

if TYPE_CHECKING:
    from twinledger.client.sending import trusted, write_terms
else:
    trusted = deferred("twinledger.client.sending.trusted")
    write_terms = deferred("twinledger.client.sending.write_terms")

TwinPath: TypeAlias = tuple[str, str]
"""A twin's id, and a path that begins with its section, or with `SERIES`."""
SERIES: Final = "telemetry/"

_CARRYING_FIELDS: Final = frozenset(
    field.name
    for field in Operation.DESCRIPTOR.oneofs_by_name["kind"].fields
    if field.message_type in {each.DESCRIPTOR for each in CARRIERS}
)
_SAMPLE_FIELDS: Final = ("record", "correct_samples", "recount_samples")
_REBINDING: Final = frozenset(
    {"bind_series", "set_private_model", "create_twin", "migrate_twin", "transfer_twin"}
)
_PROTOCOL: Final[TwinPath] = ("", SERIES)
"""Among the paths of a question, it asks for the protocol."""
_PATHS_AT_ONCE: Final = 128
"""The most paths in one question."""
_PATH_BYTES: Final = 2 << 10
"""More than the longest path takes in a question, in both sections and with its twin."""
_PATH_WORK: Final = 600
"""More than the work of the deepest path in both sections."""
_OWN_SECONDS: Final = LATE_SECONDS / 2
_OTHER_SECONDS: Final = LATE_SECONDS * 2
"""How long the own member's node, and the recipient, may take for each step of catching up."""
_SPARED_SECONDS: Final = 15.0
"""How long the own member's node is not asked after it failed to answer."""
_NULL: Final = value_pb2.Value(null_value=True)

_logger = logging.getLogger(__name__)
_SECTIONS: Final = {
    "reported": operation_pb2.SECTION_UNSPECIFIED,
    "desired": operation_pb2.SECTION_DESIRED,
}


class PlainValues:
    """The paths to which the operations of a transaction send plain values.

    Attributes:
        paths: Each with the first operation that has it. Paths that an earlier operation erases
            are left out: the author means to make them public.
        put: One of them that the transaction itself makes private, if any.
        deleted: The twins of which it deletes a property, which may then turn private.
        is_public: Whether it is declared public. Its series are not among `paths` then.
        series: The twins and series that get samples, each with the first such operation.
        rebinding: Its operations that can make a series private.
    """

    __slots__ = ("deleted", "is_public", "paths", "put", "rebinding", "series")

    def __init__(self, operations: Iterable[Operation], *, is_public: bool = False) -> None:
        self.is_public: bool = is_public
        self.paths: dict[TwinPath, int] = {}
        self.deleted: list[str] = []
        self.series: dict[tuple[str, str], int] = {}
        self.rebinding: list[Operation] = []
        puts, erased = list[TwinPath](), set[TwinPath]()
        for index, operation in enumerate(operations):
            kind = operation.WhichOneof("kind")
            self.rebinding += (operation,) if kind in _REBINDING else ()
            if kind in _CARRYING_FIELDS:
                message = getattr(operation, kind)
                for change in message.changes[:]:
                    if change.WhichOneof("change") == "delete":
                        self.deleted.append(message.twin_id)
                    elif (path := (message.twin_id, path_of(change))) not in erased:
                        self.paths.setdefault(path, index)
            elif kind == "record" or (kind in _SAMPLE_FIELDS and not is_public):
                self._note_samples(index, operation)
            elif kind == "ask_approval":  # no erasure frees a path for it
                asked = operation.ask_approval.operations
                waiting = [PlainValues([each], is_public=is_public) for each in asked]
                self.paths = {it: index for each in waiting for it in each.paths} | self.paths
                self.series = {it: index for each in waiting for it in each.series} | self.series
                self.rebinding += [it for each in waiting for it in each.rebinding]
            elif kind == "put_content":
                puts.append((operation.put_content.twin_id, operation.put_content.path))
            elif kind == "erase_content":
                erased.add((operation.erase_content.twin_id, operation.erase_content.path))
        self.put: TwinPath | None = self._first_meeting(PutPaths(puts)) if puts else None

    def _note_samples(self, index: int, operation: Operation) -> None:
        message = getattr(operation, operation.WhichOneof("kind") or "")
        is_record = operation.HasField("record")
        # A withdrawal has no new value, but it does carry samples of its series.
        has_new_values = is_record or any(each.HasField("new_value") for each in message.changes)
        for name in [each.series for each in message.batches] if is_record else [message.series]:
            self.series.setdefault((message.twin_id, name), index)
            if has_new_values and not self.is_public:
                self.paths.setdefault((message.twin_id, SERIES + name), index)

    def _first_meeting(self, puts: PutPaths) -> TwinPath | None:
        for twin_id, path in self.paths:
            if any(puts.meets(twin_id, each) for each in _as_properties(path)):
                return twin_id, path
        return None

    @classmethod
    def of(cls, transaction: SignedTransaction) -> "PlainValues":
        """Returns those of a signed transaction; none if its bytes are no transaction."""
        body = read_body(transaction)
        return cls(body.operations[:], is_public=body.salt.startswith(PUBLIC_SALT))


class Disclosure:
    """Stands before every call that carries operations to a node."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._public = session.public_paths
        self._own_spared_until = 0.0
        self._next: dict[RemoteNode, tuple[set[TwinPath], asyncio.Task[set[TwinPath]]]] = {}
        """For each recipient the question that has not begun, which concurrent calls join."""

    def forwarder(self, node: RemoteNode | None = None) -> RemoteNode | None:
        """Returns the own member's node, if it is to be tried before this or the current one."""
        session = self._session
        if session.own_forwards and not session.is_own((node or session.nodes.current).endpoint):
            return self._own_node()
        return None

    def is_allowed(self, node: RemoteNode, transaction: SignedTransaction) -> bool:
        """Returns whether it is known without a question that a node may get a transaction."""
        if self._session.is_own(node.endpoint):
            return True
        values = PlainValues.of(transaction)
        for twin_id in values.deleted:
            self._public.forget(twin_id)
        if values.series:
            return False
        return values.put is None and self._public.has_all(values.paths)

    async def allowed(
        self, node: RemoteNode, transactions: Sequence[SignedTransaction], seconds: float
    ) -> list[bool]:
        """Returns for each transaction whether a node of another member may get it.

        Raises:
            LedgerError: no node says which paths are private.
        """
        every = [PlainValues.of(each) for each in transactions]
        paths = [path for each in every for path in each.paths]
        private = await self._private(node, paths, seconds, any(each.series for each in every))
        self._public.add(path for path in paths if path not in private)
        series = await self._private_series(
            node, {it for each in every for it in each.series}, seconds
        )
        return [
            not (each.put or await self._may_turn_private(node, each, seconds))
            and private.isdisjoint(each.paths)
            and series.isdisjoint(each.series)
            for each in every
        ]

    async def recipient(
        self, node: RemoteNode, transaction: SignedTransaction, seconds: float
    ) -> RemoteNode:
        """Returns another member's `node` if it may get a transaction, or else the own member's.

        Raises:
            KeptOut: it has a plain value for a private path, and that node cannot be asked.
            LedgerError: no node says which paths are private.
        """
        values, deadline = PlainValues.of(transaction), Deadline(seconds)
        try:
            refusal = await self._refusal(node, values, seconds)
        except LedgerError as error:
            if error.code is Code.NO_LEADER and await self._is_ordered(node, transaction, deadline):
                return node
            raise
        if refusal is None:
            self._public.add(() if values.is_public else values.paths)
            return node
        if own := self._own_if_up():
            return own
        if await self._is_ordered(node, transaction, deadline):  # before its path turned private
            return node
        if transaction.expires_at_us < self._session.time.now_us:  # nodes forget such an id
            raise NotAccepted(Code.EXPIRED, "it was not sent")
        raise KeptOut.of(refusal, transaction.id)

    async def simulator(
        self, node: RemoteNode, operations: Sequence[Operation], seconds: float
    ) -> RemoteNode:
        """Does what `recipient` does, for the operations of a simulation."""
        if self._session.is_own(node.endpoint):
            return node
        values = PlainValues(operations, is_public=current_consent().public)
        refusal = await self._refusal(node, values, seconds)
        if refusal is None:
            return node
        if own := self._own_if_up():
            return own
        raise KeptOut.of(refusal, bytes(32))

    async def check_series(self, series: Collection[TwinPath], seconds: float | None) -> None:
        """Raises PROPERTY_IS_PRIVATE before a long write if nodes would refuse one of its series.

        It does nothing if no node answers, since each transaction is screened in any case.
        """
        if not series or current_consent().public:
            return
        seconds = self._session.seconds(seconds) / 3
        try:
            private = await self._session.read(lambda it, s: self._private(it, series, s), seconds)
        except LedgerError as error:
            _logger.info("cannot tell whether a series has a private name: %s", error.summary)
            return
        for twin_id, path in series:
            if (twin_id, path) in private:
                subject = f"{excerpt(path)} of {excerpt(twin_id)}"
                detail = f"{subject} has the name of a private property. {HOW_TO_PUBLISH}"
                raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)

    def failure(self, error: LedgerError, transaction_id: bytes, node: RemoteNode) -> LedgerError:
        """Returns a node's error for a transaction, as `KeptOut` if it is such a refusal."""
        if error.code is Code.SERIES_IS_PRIVATE:
            self._session.note_reporter(node.endpoint)
        if isinstance(error, NotAccepted) and kept_out_operation(error) is not None:
            return KeptOut.of(error, transaction_id, is_final=self._session.is_own(node.endpoint))
        return error

    def forget(self, transaction: SignedTransaction) -> None:
        """Has the paths of a failed transaction asked for again: they are not taken in public."""
        if self._public:
            for twin_id, _ in PlainValues.of(transaction).paths:
                self._public.forget(twin_id)

    async def _is_ordered(
        self, node: RemoteNode, transaction: SignedTransaction, deadline: Deadline
    ) -> bool:
        """Returns whether a transaction is in a block, so that sending it discloses nothing."""
        session, request = self._session, pb.GetTransactionRequest(transaction_id=transaction.id)

        async def has_receipt(asked: RemoteNode, seconds: float) -> bool:
            answer = await asked.ledger.GetTransaction(request, timeout=seconds)
            return answer.status.HasField("receipt")

        is_claimed = await has_receipt(node, deadline.remaining)
        if not (is_claimed and PlainValues.of(transaction).series):
            return is_claimed
        if not session.has_protocol_3:
            members = await self._ask_others_for_protocol(node, deadline.remaining)
            if not session.has_protocol_3:
                trusted.warn_if_too_few(session, members)
                return True
        question = session, has_receipt, bool.to_bytes, deadline.remaining
        return (await trusted.trusted_answers(*question, takes_lone_word=True, recipient=node))[0]

    async def _refusal(
        self, node: RemoteNode, values: PlainValues, seconds: float
    ) -> LedgerError | None:
        """Returns the refusal of the first value for a private path; None if there is none."""
        private = (
            {values.put}
            if values.put
            else await self._private(node, values.paths, seconds, bool(values.series))
        )
        if values.is_public and not values.put and (doubtful := private & values.paths.keys()):
            asked = self._own_node() or node
            private = await self._ask(asked, [*doubtful], Deadline(seconds), _OTHER_SECONDS, True)
        for (twin_id, path), operation in values.paths.items():
            if (twin_id, path) in private:
                subject = f"{excerpt(path)} of {excerpt(twin_id)} was not sent"
                if path.startswith(SERIES):
                    subject += f": it has the name of a private property. {HOW_TO_PUBLISH}"
                return kept_out(Code.PROPERTY_IS_PRIVATE, operation, subject)
        for twin_id, name in sorted(await self._private_series(node, values.series, seconds)):
            subject = f"{name} of {twin_id} was not sent"
            return kept_out(Code.SERIES_IS_PRIVATE, values.series[twin_id, name], subject)
        if await self._may_turn_private(node, values, seconds):
            subject = "its transaction may make it private: send the samples separately"
            return kept_out(Code.SERIES_IS_PRIVATE, min(values.series.values()), subject)
        return None

    async def _private_series(
        self, node: RemoteNode, series: Collection[tuple[str, str]], seconds: float
    ) -> set[tuple[str, str]]:
        if not (series and self._session.has_protocol_3):
            return set()
        return await write_terms.private_among(self._session, series, seconds, node)

    async def _may_turn_private(
        self, node: RemoteNode, values: PlainValues, seconds: float
    ) -> bool:
        if not (values.rebinding and values.series and self._session.has_protocol_3):
            return False
        question = values.rebinding, values.series, seconds, node
        return not await write_terms.stay_public(self._session, *question)

    def _own_if_up(self) -> RemoteNode | None:
        """Returns the own node, unless it has just failed a question about series too."""
        own, session = self._own_node(), self._session
        is_spared = own and session.spared.get(own.endpoint, 0.0) > time.monotonic()
        return None if is_spared and session.has_protocol_3 else own

    async def _private(
        self, node: RemoteNode, paths: Iterable[TwinPath], seconds: float, has_samples: bool = False
    ) -> set[TwinPath]:
        """Returns the private ones among the paths, and perhaps among those of other calls."""
        unknown = [each for each in paths if not self._public.has_all([each])]
        if has_samples and not self._session.has_protocol_3:
            unknown.append(_PROTOCOL)
        if not unknown:
            return set()
        if node not in self._next:
            asking = asyncio.create_task(self._ask_next(node, seconds))
            # Retrieve the exception, because all callers may have gone away.
            asking.add_done_callback(lambda task: task.cancelled() or task.exception())
            self._next[node] = set(), asking
        wanted, asking = self._next[node]
        wanted.update(unknown)
        if not (await asyncio.wait([asking], timeout=seconds))[0] or asking.cancelled():
            raise LedgerError(Code.CONNECTION_LOST, f"{node.address}: Deadline Exceeded")
        return asking.result()

    async def _ask_next(self, node: RemoteNode, seconds: float) -> set[TwinPath]:
        paths, deadline = list(self._next.pop(node)[0]), Deadline(seconds)
        if own := self._own_node():
            try:
                return await self._ask(own, paths, deadline, min(_OWN_SECONDS, seconds / 2))
            except NotSigned:
                raise
            except LedgerError:
                self._own_spared_until = time.monotonic() + _SPARED_SECONDS
        asking = self._ask(node, paths, deadline, _OTHER_SECONDS)
        if _PROTOCOL not in paths:
            return await asking
        others = self._ask_others_for_protocol(node, deadline.remaining)
        private, members = await asyncio.gather(asking, others)
        if not self._session.has_protocol_3:
            trusted.warn_if_too_few(self._session, members)
        return private

    async def _ask_others_for_protocol(self, recipient: RemoteNode, seconds: float) -> set[str]:
        return await trusted.ask_besides(
            self._session,
            self._session.member_of(recipient.endpoint),
            lambda node, left: self._ask_protocol(node, Deadline(left), left, catches_up=False),
            seconds,
        )

    def _own_node(self) -> RemoteNode | None:
        """Returns a node of the own member, unless there is none or one has just failed."""
        if time.monotonic() < self._own_spared_until:
            return None
        nodes = self._session.nodes
        others = {each.address for each in nodes.endpoints if not self._session.is_own(each)}
        return nodes.first(others)

    async def _ask(
        self,
        node: RemoteNode,
        paths: list[TwinPath],
        deadline: Deadline,
        step_seconds: float,
        is_public: bool = False,
    ) -> set[TwinPath]:
        """Returns the paths that are private by a node's word, after all acknowledged writes."""
        limits, private = self._session.limits, set[TwinPath]()
        questions = {each: self._null_for(*each) for each in paths}
        left = [each for each, question in questions.items() if question is not None]
        by_size = limits.max_transaction_bytes // _PATH_BYTES, limits.max_block_work // _PATH_WORK
        most = max(1, min(_PATHS_AT_ONCE, limits.max_operations, *by_size) - 1)
        try:
            if _PROTOCOL in questions:
                await self._ask_protocol(node, deadline, step_seconds, catches_up=bool(left))
                self._session.forward_through(node.endpoint)
            else:
                height = await _read_height(node, min(step_seconds, deadline.remaining))
                await _reach(node, height, min(step_seconds, deadline.remaining))
            while left:
                asked = left[:most]
                # No twin has version 0. So no rules run, and no twins are in the answer.
                last = operation_pb2.RetireTwin(twin_id=asked[0][0], expected_version=0)
                operations = [questions[each] or b"" for each in asked]
                operations.append(Operation(retire_twin=last).SerializeToString())
                question = pb.SimulateRequest(operations=operations[: limits.max_operations])
                question.is_public = is_public
                receipt = (await node.ledger.Simulate(question, timeout=deadline.remaining)).receipt
                if receipt.code == Code.PROPERTY_IS_PRIVATE:
                    private.add(asked[receipt.failed_operation])
                    del left[: receipt.failed_operation + 1]
                else:
                    del left[:most]
        except Exception as error:  # a bad answer may raise anything
            end_if_cancelled()
            raise from_answer(error, node.address) from error
        return private

    async def _ask_protocol(
        self, node: RemoteNode, deadline: Deadline, step_seconds: float, *, catches_up: bool
    ) -> None:
        """Notes the protocol after all acknowledged writes; in one round trip, unless it lags."""

        async def ask() -> int:
            timeout = min(step_seconds, deadline.remaining)
            agreed = await node.consortium.GetConsortium(GetConsortiumRequest(), timeout=timeout)
            self._session.note_protocol(node.endpoint, agreed.protocol)
            return agreed.height

        # A leader can withhold the height, which must not cut short the other answer.
        newest = asyncio.create_task(_read_height(node, min(step_seconds, deadline.remaining)))
        try:
            executed, height = await ask(), await newest
        finally:
            await cancel_and_wait(newest)
        is_behind = executed + 1 < height  # no protocol begins in the block that decides it
        if is_behind or catches_up:
            await _reach(node, height, min(step_seconds, deadline.remaining))
        if is_behind:
            await ask()

    def _null_for(self, twin_id: str, path: str) -> bytes | None:
        """Returns the operation that sets a path to null; None if no twin can have its beginning.

        A path that is invalid or too deep may still lie below a private one, so it is cut short.
        """
        segments = path.split("/")[1:]
        sections = [_SECTIONS[each.partition("/")[0]] for each in _as_properties(path)]
        depth = self._session.limits.max_path_depth
        for count in range(min(depth, len(segments)), 0, -1):
            with suppress(LedgerError):
                name = names.path("/".join(segments[:count]), depth)
                update = operation_pb2.UpdateTwin(twin_id=names.twin_id(twin_id))
                for section in sections:
                    update.changes.add(path=name, section=section, set=_NULL)
                return Operation(update_twin=update).SerializeToString()
        return None


async def _read_height(node: RemoteNode, seconds: float) -> int:
    return (await node.ledger.GetReadHeight(pb.GetReadHeightRequest(), timeout=seconds)).height


async def _reach(node: RemoteNode, height: int, seconds: float) -> None:
    await node.ledger.GetHead(pb.GetHeadRequest(min_height=height), timeout=seconds)


def _as_properties(path: str) -> list[str]:
    """Returns the paths that must not be private: its own, or those with the name of its series."""
    if path.startswith(SERIES):
        return [f"{each}/{path.removeprefix(SERIES)}" for each in Section]
    return [path]
