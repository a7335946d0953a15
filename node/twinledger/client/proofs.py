"""Questions for `Ledger.prove`, and the verified proofs that answer them.

proof = await ledger.prove(twin("pump-7"))
proof.save("pump-7.proof")
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from twinledger.client.wire import request
from twinledger.core.inputs.times import microseconds
from twinledger.core.ledger.content.reference import content_path
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.transaction import transaction_id
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.bundle import MAX_BYTES, Bundle
from twinledger.core.proofs.checking.result import Proven
from twinledger.core.proofs.checking.trust import TrustState
from twinledger.core.proofs.claims import PropertyClaim
from twinledger.core.proofs.verify import check_claim, trusted_head, verify
from twinledger.core.twins.approvals import approval_key
from twinledger.core.twins.content.records import content_leaf_key
from twinledger.core.twins.models import model_key
from twinledger.core.twins.series.range_totals import check_range, covering_keys
from twinledger.system.arguments.checking import checked, checked_methods
from twinledger.system.arguments.forms import Count, Time
from twinledger.system.arguments.names import KeyName, PathName, TwinName
from twinledger.system.files import durable
from twinledger.system.files.text import as_written
from twinledger.v1 import ledger_service_pb2 as pb

if TYPE_CHECKING:
    from twinledger.core.ledger.content import header
    from twinledger.core.proofs import approvals, traces
    from twinledger.core.proofs.checking import openings
    from twinledger.core.proofs.series import result as series_result
else:
    series_result = deferred("twinledger.core.proofs.series.result")
    header = deferred("twinledger.core.ledger.content.header")
    openings = deferred("twinledger.core.proofs.checking.openings")
    approvals = deferred("twinledger.core.proofs.approvals")
    traces = deferred("twinledger.core.proofs.traces")


@frozen
class Question:
    """A request for a proof; the functions of this module build it.

    Attributes:
        kind: The claim that is asked for.
        fields: The fields of its request.
        opens: Whether the proof is to disclose the private value or file whose record it proves.
        details: Whether a proof of totals is to have the records of their corrections too.
        if_private: The question that replaces it if its series is private.
        warns: Whether a proof with gaps comes with a `LedgerWarning`.
    """

    kind: str
    fields: dict[str, Any]
    opens: bool = False
    details: bool = False
    if_private: "Question | None" = None
    warns: bool = False

    def to_message(self, trusted_size: int) -> pb.ProveRequest:
        """Returns the protobuf request.

        Raises:
            LedgerError: BAD_REQUEST if a value does not fit its field.
        """
        claim = request(_MESSAGES[self.kind], **self.fields)
        return request(pb.ProveRequest, trusted_size=trusted_size, **{self.kind: claim})


OF_HOLDERS: Final = ("series", "false_seal")
"""The kinds of question that only the node of a reader's member answers."""

_MESSAGES: dict[str, Any] = {
    "head": pb.HeadClaim,
    "twin": pb.TwinClaim,
    "property": pb.PropertyClaim,
    "absent": pb.AbsentClaim,
    "history": pb.HistoryClaim,
    "silence": pb.SilenceClaim,
    "transaction": pb.TransactionClaim,
    "block": pb.BlockClaim,
    "state": pb.StateClaim,
    "parts": pb.PartsClaim,
    "updates": pb.UpdatesClaim,
    "block_transactions": pb.BlockTransactionsClaim,
    "series": pb.SeriesClaim,
    "false_seal": pb.FalseSealClaim,
}


def head() -> Question:
    """Asks for the newest certified head and the consortium at that head."""
    return Question("head", {})


@checked
def twin(twin_id: TwinName, *, at: int | None = None) -> Question:
    """Asks for a whole twin at height `at`, by default at the newest certified height."""
    return Question("twin", {"twin_id": twin_id, "height": at})


@checked
def trace(twin_id: TwinName, *, at: int | None = None) -> Question:
    """Asks for a twin and every twin downstream of it, with proof that none is left out.

    There may be up to 2,000. The proof discloses each whole, so the caller must be allowed to read
    all of them. The timeout applies to each twin.
    """
    return Question("trace", {"twin_id": twin_id, "height": at})


@checked
def twin_property(twin_id: TwinName, key: KeyName, *, at: int | None = None) -> Question:
    """Asks for one property or relationship, or its absence; the others stay hidden.

    `key` is `reported/PATH`, `desired/PATH`, `relationship/NAME/TARGET`, `telemetry/SERIES` or
    `command/NAME/#NUMBER`.
    """
    return Question("property", {"twin_id": twin_id, "key": key, "height": at})


@checked
def content(twin_id: TwinName, path: PathName, *, at: int | None = None) -> Question:
    """Asks for a private value or a file: `reported/PATH`, `desired/PATH` or `file/NAME`.

    Only a reader gets this proof. It discloses the value, or the file's size, type, name and
    hashes, to whoever is given it, and stays valid after an erasure. For the ledger's record alone
    ask `twin_property` for the key `content/PATH`.
    """
    key = content_leaf_key(content_path(path))
    return Question("property", {"twin_id": twin_id, "key": key, "height": at}, opens=True)


@checked
def absent(twin_id: TwinName, *, at: int | None = None) -> Question:
    """Asks for proof that a twin does not exist."""
    return Question("absent", {"twin_id": twin_id, "height": at})


@checked
def history(twin_id: TwinName, *, at: int | None = None) -> Question:
    """Asks for the whole twin and every update it has had. This is no product passport."""
    return Question("history", {"twin_id": twin_id, "height": at})


@checked
def silence(twin_id: TwinName, after: int, until: int | None = None) -> Question:
    """Asks for proof that a twin had no update after height `after`, up to height `until`."""
    fields = {"twin_id": twin_id, "from_height": after, "to_height": until}
    return Question("silence", fields)


@checked
def transaction(transaction_id: bytes) -> Question:
    """Asks for proof that a transaction is in a block, with its receipt."""
    return Question("transaction", {"transaction_id": transaction_id})


@checked
def approval(number: Count) -> Question:
    """Asks for an approval with its outcome, and the signed transactions of asking and answers."""
    return Question("approval", {"number": number})


@checked
def readable_twin(twin_id: TwinName, *, at: int | None = None) -> Question:
    """Asks for a whole twin, or else for the readable part of it, as a claim of kind parts."""
    return Question("twin", {"twin_id": twin_id, "height": at, "readable": True})


@checked
def block(height: int) -> Question:
    """Asks for a whole block."""
    return Question("block", {"height": height})


@checked
def state(keys: Iterable[bytes], *, at: int | None = None) -> Question:
    """Asks for the values of state keys (docs/formats, "State"), or for their absence."""
    return Question("state", {"keys": sorted(set(keys)), "height": at})


@checked
def totals(
    twin_id: TwinName, series: PathName, start: Time, end: Time, *, hourly: bool = False
) -> Question:
    """Asks for the totals of a series from one full hour until before another.

    With `hourly` the proof shows each hour, at most 1,000, and samples can be checked against it.
    It counts the corrected samples, and shows the corrections as far as they fit. For a private
    series the answer is that to `private_series`.

    Raises:
        LedgerError: BAD_REQUEST for other bounds.
    """
    keys = covering_keys(twin_id, series, microseconds(start), microseconds(end), hourly=hourly)
    private = private_series(twin_id, series, start, end, detail="hours" if hourly else "totals")
    return replace(state([key.encode() for key in keys]), details=True, if_private=private)


@checked
def private_series(
    twin_id: TwinName, series: PathName, start: Time, end: Time, *, detail: str = "samples"
) -> Question:
    """Asks for a private series from one full hour until before another. Only a reader gets it.

    `detail` is `samples`, `hours` for the totals of each hour, or `totals`. A proof of totals still
    holds the samples of hours that are corrected or not sealed. See `Proof.series` for the result.

    Raises:
        LedgerError: BAD_REQUEST for other bounds.
    """
    period = {"from_us": microseconds(start), "to_us": microseconds(end)}
    check_range(**period)
    fields = {"twin_id": twin_id, "series": series, **period, "detail": detail}
    return Question("series", fields, warns=True)


@checked
def false_seal(twin_id: TwinName, series: PathName, day: Time) -> Question:
    """Asks for proof that a seal of the day of UTC with this time is false in a private series.

    It discloses the samples of at most one hour. BAD_REQUEST means that the node can show no fault.
    """
    fields = {"twin_id": twin_id, "series": series, "day": microseconds(day) // DAY_US}
    return Question("false_seal", fields)


@checked
def models(model_ids: Iterable[str]) -> Question:
    """Asks for models as they were registered. `Models.resolve` names all that one builds on."""
    return state(map(model_key, model_ids))


@checked
def parts(wanted: Mapping[TwinName, Iterable[KeyName]], *, at: int | None = None) -> Question:
    """Asks for twins' records by id, each with the properties and relationships at given keys.

    The answer omits whatever does not exist or may not be read.
    """
    twins = [
        pb.TwinPart(twin_id=twin_id, keys=sorted(set(keys))) for twin_id, keys in wanted.items()
    ]
    return Question("parts", {"twins": twins, "height": at})


@checked
def updates(twin_id: TwinName, *, after_version: int = 0, page_size: Count = 100) -> Question:
    """Asks for the readable transactions behind a twin's updates, as many as fit."""
    fields = {"twin_id": twin_id, "after_version": after_version, "page_size": page_size}
    return Question("updates", fields)


@checked
def block_transactions(height: int, indexes: Iterable[Count] = ()) -> Question:
    """Asks for the readable transactions of a block at `indexes`; without any, for its header."""
    return Question("block_transactions", {"height": height, "indexes": sorted(set(indexes))})


@checked_methods
@frozen
class TrustedHead:
    """A verified head, at which later proofs may start instead of at genesis."""

    trust: TrustState

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> "TrustedHead":
        """Loads a previously verified proof of a head from a file.

        Raises:
            LedgerError: as `verify` does; PROOF_NOT_ANCHORED if the file proves something else.
        """
        return cls(trusted_head(as_written(Path(path).read_bytes(), trusted_head)))

    @property
    def size(self) -> int:
        """The number of blocks that it covers, including genesis."""
        return self.trust.size


@checked_methods
@frozen
class Proof:
    """A verified bundle.

    Attributes:
        raw: The file's bytes.
        proven: The proven statement, its signers, its time and its limits.
    """

    raw: bytes
    proven: Proven

    def save(self, path: str | os.PathLike[str]) -> None:
        """Writes the file; if the disk is full, an existing file stays unchanged.

        Only its owner may read the proof of a private value, a file or a private series.

        Raises:
            OSError: it cannot be written.
        """
        target = Path(path).resolve()
        if target.exists() and not target.is_file():
            Path(path).write_bytes(self.raw)  # a pipe or a terminal
        else:
            durable.replace(target, self.raw, private=self.proven.is_private)

    def check_file(self, path: str | os.PathLike[str]) -> None:
        """Checks that a file is the one that this proof describes.

        Raises:
            LedgerError: FILE_DIFFERS; NO_FILE_PROVEN if the proof is about something else.
            OSError: it cannot be read.
        """
        with Path(path).open("rb") as file:
            openings.with_file(self.proven, Path(path).name, header.read_chunks(file))

    @property
    def series(self) -> "series_result.ProvenSeries | None":
        """The samples, totals and gaps, if this is the proof of a private series."""
        return self.proven.claim.series

    @property
    def trusted_head(self) -> TrustedHead | None:
        """The head at which later proofs may start, if this is the proof of a head."""
        return None if self.proven.trusted is None else TrustedHead(self.proven.trusted)


def verified(raw: bytes, question: Question, chain_id: bytes, trusted: TrustedHead | None) -> Proof:
    """Verifies a bundle, checks that it answers the question, and returns it as a proof.

    Raises:
        LedgerError: as `core.proofs.verify` does; PROOF_INVALID if it proves something else.
    """
    proven = verify(raw, chain_id, trusted.trust if trusted else None)
    if not answers(Bundle.decode(raw).claim, question):
        raise LedgerError(Code.PROOF_INVALID, "it proves something else than was asked")
    return Proof(raw, proven)


def with_opening(proof: Proof, opening: Sequence[bytes]) -> Proof:
    """Adds the header of content, and the bytes of a private value, to the proof of its record.

    Raises:
        LedgerError: PROOF_PROPERTY unless the record commits to them.
    """
    bundle = Bundle.decode(proof.raw)
    if not isinstance(bundle.claim, PropertyClaim):
        raise LedgerError(Code.PROOF_PROPERTY, "it proves no private value or file")
    claim = replace(bundle.claim, opening=tuple(opening))
    checked_claim = check_claim(claim, proof.proven.certificate.checkpoint)
    proven = replace(proof.proven, disclosed=claim, claim=checked_claim)
    return Proof(replace(bundle, claim=claim).encode(), proven)


def answers(claim: Any, question: Question) -> bool:
    """Returns whether a claim answers the question."""
    if claim.kind not in _KINDS.get(question.kind, (question.kind,)):
        return False
    if (question.kind, claim.kind) == ("twin", "parts") and not question.fields.get("readable"):
        return False  # the whole twin was asked for
    if getattr(claim, "opening", ()):
        return False  # a node must not slip a secret into a proof that is meant to be passed on
    fields = {name: value for name, value in question.fields.items() if value is not None}
    return all(_MATCHES[question.kind, name](claim, value) for name, value in fields.items())


def _height(part: Any) -> int:
    return BlockHeader.decode(part.block.header).height


def _has_height(claim: Any, height: int) -> bool:
    return _height(claim.twin if hasattr(claim, "twin") else claim) == height


def _same_id(claim: Any, twin_id: str) -> bool:
    twins = claim.twins if claim.kind == "parts" else [claim]
    return [twin.id for twin in twins] == [twin_id]


def _anything(_claim: Any, _value: Any) -> bool:
    return True


def _only_requested_parts(claim: Any, twins: Sequence[pb.TwinPart]) -> bool:
    """Returns whether all parts were requested; omitted ones are absent or hidden."""
    requested = {part.twin_id: set(part.keys) for part in twins}
    return all(
        twin.id in requested
        and {leaf.leaf.key.decode("ascii") for leaf in twin.leaves} <= requested[twin.id]
        for twin in claim.twins
    )


def _same_series(claim: Any, series: str) -> bool:
    keys = [leaf.leaf.key for leaf in claim.state.twin.leaves]
    return keys == [f"private/telemetry/{series}".encode()]


def _one_block(claim: Any, height: int) -> bool:
    return [_height(block) for block in claim.blocks] == [height]


_KINDS: dict[str, tuple[str, ...]] = {
    "twin": ("twin", "parts"),
    "updates": ("transactions",),
    "block_transactions": ("transactions",),
}
"""The kinds of claim that answer a kind of question, where the names differ."""

_MATCHES: dict[tuple[str, str], Callable[[Any, Any], bool]] = {
    **{
        (kind, "twin_id"): _same_id for kind in ("twin", "property", "absent", "history", "silence")
    },
    **{
        (kind, "height"): _has_height
        for kind in ("twin", "property", "absent", "history", "block", "state", "parts")
    },
    ("twin", "readable"): _anything,
    ("property", "key"): lambda claim, key: claim.key == key.encode("utf-8"),
    ("silence", "from_height"): lambda claim, height: _height(claim.first) == height,
    ("silence", "to_height"): lambda claim, height: _height(claim.last) == height,
    ("transaction", "transaction_id"): lambda claim, asked: (
        transaction_id(signed_transactions.split(claim.transaction).body) == asked
    ),
    ("state", "keys"): lambda claim, keys: [value.key for value in claim.values] == keys,
    ("parts", "twins"): _only_requested_parts,
    # The code that reads the receipts checks the twin and the versions.
    ("updates", "twin_id"): _anything,
    ("updates", "after_version"): _anything,
    ("updates", "page_size"): _anything,
    ("block_transactions", "height"): _one_block,
    ("block_transactions", "indexes"): _anything,
    **{
        (kind, "twin_id"): lambda claim, twin_id: claim.state.twin.id == twin_id
        for kind in OF_HOLDERS
    },
    **{(kind, "series"): _same_series for kind in OF_HOLDERS},
    **{
        (kind, "height"): lambda claim, height: _height(claim.state) == height
        for kind in OF_HOLDERS
    },
    ("false_seal", "day"): lambda claim, day: claim.day == day,
    ("series", "from_us"): lambda claim, time_us: claim.from_us == time_us,
    ("series", "to_us"): lambda claim, time_us: claim.to_us == time_us,
    ("series", "detail"): lambda claim, detail: claim.detail == detail,
    # The result names all that is left out.
    ("series", "without_bindings"): _anything,
    ("series", "without_public"): _anything,
}
"""For each kind and field of a question, the check that a claim matches the field's value."""


_CALLS_AT_ONCE: Final = 4


async def prove_approval(
    question: Question, prove: Callable[[Question], Awaitable[Proof]]
) -> Proof:
    """Returns the proof of an approval, for which `prove` is asked for its record and transactions.

    Raises:
        LedgerError: as `prove`; PROOF_TOO_LARGE.
    """
    proven = [await prove(state([approval_key(question.fields["number"])]))]
    ids = approvals.transaction_ids(approvals.record_of(proven[0].proven))
    proven += [await prove(transaction(identifier)) for identifier in ids]
    if len(raw := approvals.encode_approval([proof.raw for proof in proven])) > MAX_BYTES:
        raise LedgerError(Code.PROOF_TOO_LARGE, f"it would have more than {MAX_BYTES} bytes")
    return Proof(raw, approvals.check_approval([proof.proven for proof in proven]))


async def prove_trace(question: Question, prove: Callable[[Question], Awaitable[Proof]]) -> Proof:
    """Returns the proof of a trace, for which `prove` is asked for one whole twin after another.

    Raises:
        LedgerError: as `prove`; PROOF_TOO_LARGE.
    """
    start_id = question.fields["twin_id"]
    start = await prove(twin(start_id, at=question.fields["height"]))
    height = start.proven.claim.header.height
    proven = [start]
    size = len(start.raw)
    queue = sorted(set(traces.targets(start.proven)) - {start_id})
    known = {start_id, *queue}
    while queue and len(known) <= traces.TWINS_MAX and size <= MAX_BYTES:
        batch = queue[:_CALLS_AT_ONCE]
        queue = queue[_CALLS_AT_ONCE:]
        calls = (prove(twin(twin_id, at=height)) for twin_id in batch)
        for proof in await asyncio.gather(*calls, return_exceptions=True):
            if isinstance(proof, BaseException):
                raise proof
            proven.append(proof)
            size += len(proof.raw)
            queue += (new := sorted(set(traces.targets(proof.proven)) - known))
            known.update(new)
    if queue or len(raw := traces.encode_trace([proof.raw for proof in proven])) > MAX_BYTES:
        detail = f"a trace has at most {traces.TWINS_MAX} twins and {MAX_BYTES} bytes"
        raise LedgerError(Code.PROOF_TOO_LARGE, detail)
    return Proof(raw, traces.check_trace([proof.proven for proof in proven]))
