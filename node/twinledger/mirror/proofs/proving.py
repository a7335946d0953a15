"""Chooses and checks proofs for an identity that may read less than the mirror.

`fetching` gets a verified proof of anything, from the node or from the archive. So each proof
passes two more checks here:

* `proofs.visibility`, the node's own rules, decides whether the asking identity may have it.
* `comparing` makes sure that it proves what the mirror's tables say.

Every function raises these errors besides those of `Mirror.ask`: ACCESS_DENIED; PRUNED if neither
has what the proof needs; CONNECTION_LOST while the node is silent; those of `past.jobs.run`;
PROOF_DIFFERS, or another code that begins with PROOF_, if the proof or the tables are wrong.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Concatenate, Final, cast

from sqlalchemy import Row, select

from twinledger.client import Proof, Question, proofs
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs import approvals
from twinledger.core.proofs.bundle import MAX_BYTES
from twinledger.core.proofs.checking.series import disclosed_bindings
from twinledger.core.proofs.claims import (
    PartsClaim,
    PropertyClaim,
    SeriesClaim,
    StateClaim,
    TwinClaim,
)
from twinledger.core.proofs.series.gaps import only_by_period
from twinledger.core.proofs.series.scope import Scope
from twinledger.core.proofs.visibility import MAX_ASKED, BlockContent, ProofVisibility
from twinledger.core.queries.updates import updates_of
from twinledger.core.twins import state_kinds
from twinledger.core.twins.approvals import approval_key
from twinledger.core.twins.private.bindings import find_private_series
from twinledger.core.twins.series.range_totals import covering_keys
from twinledger.mirror.database import schema
from twinledger.mirror.proofs import comparing, fetching
from twinledger.mirror.proofs.fetching import Attempt
from twinledger.mirror.reading import chain, history, twins
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.sql import sample_values
from twinledger.mirror.reading.sql.lookups import of_series
from twinledger.mirror.reading.sql.old_samples import (
    Need,
    Take,
)
from twinledger.mirror.reading.view import View

_TRANSACTIONS: Final = schema.transactions.c
_CHANGES: Final = schema.changes.c


async def prove_value(
    mirror: Mirror,
    identity: str,
    twin_id: str,
    key: str,
    version: int | None = None,
    *,
    time_us: int | None = None,
    with_author: bool = False,
) -> Proof:
    """Returns the proof of a value: of the state if it is current, else of its transaction.

    Args:
        mirror: The mirror.
        identity: The identity that asks.
        twin_id: The twin.
        key: ``reported/PATH``, ``desired/PATH``, ``relationship/NAME/TARGET`` or
            ``telemetry/SERIES``.
        version: The twin's version that wrote the value. None proves the current one, or that there
            is none.
        time_us: For a series, the time of the sample. Without it, an update that recorded several
            is proven with all of them.
        with_author: Prefers the proof that lacks nothing, even if only the archive can make it: of
            a current sample the transaction, which has its authors; of a sum the state.
    """
    return await _prove(mirror, identity, _value, twin_id, key, version, time_us, with_author)


async def prove_leaf(mirror: Mirror, identity: str, twin_id: str, key: str, height: int) -> Proof:
    """Returns the proof that a key had its value after a block, which discloses no other value."""

    def plan(view: View) -> list[Attempt]:
        rights = proof_rights(view)
        header = comparing.header_at(view, height)
        rights.require_leaf(view.twin(twin_id).twin_id, key.encode())

        def check(claim: PropertyClaim) -> None:
            rights.require_no_neighbour(claim)
            comparing.require_header(claim.twin.block, header)

        return [Attempt(proofs.twin_property(twin_id, key, at=height), check)]

    return await _prove(mirror, identity, plan)


async def prove_update(mirror: Mirror, identity: str, twin_id: str, version: int) -> Proof:
    """Returns the proof of the transaction that gave a twin a version, and of any effect."""
    return await _prove(mirror, identity, _update, twin_id, version)


async def prove_totals(
    mirror: Mirror,
    identity: str,
    twin_id: str,
    series: str,
    from_us: int,
    to_us: int,
    *,
    hourly: bool = False,
) -> Proof:
    """Returns the proof of a series' totals from one full hour until before another."""
    return await _prove(mirror, identity, _totals, twin_id, series, from_us, to_us, hourly)


async def prove_transaction(mirror: Mirror, identity: str, transaction_id: bytes) -> Proof:
    """Returns the proof of a transaction and its outcome, or raises TRANSACTION_NOT_FOUND."""
    return await _prove(mirror, identity, _transaction, transaction_id)


async def prove_block(mirror: Mirror, identity: str, height: int) -> Proof:
    """Returns the proof of a block: whole for admins and auditors, and its header for others."""
    return await _prove(mirror, identity, _block, height)


async def prove_record[Answer](
    mirror: Mirror, identity: str, key: bytes, question: Callable[[View], Answer]
) -> tuple[Answer, Proof]:
    """Returns the answer to a question about one record of the state, and that record's proof."""
    answer, attempt = await mirror.ask(identity, lambda view: (question(view), _record(view, key)))
    return answer, await fetching.first(mirror, identity, [attempt])


async def prove_approval[Answer](
    mirror: Mirror, identity: str, number: int, question: Callable[[View], Answer]
) -> tuple[Answer, Proof]:
    """Returns the answer to a question about an approval, and its proof with every signature.

    If one of its transactions is pruned or hidden, the proof has only the record, and says so.
    """
    answer, record = await prove_record(mirror, identity, approval_key(number), question)
    ids = approvals.transaction_ids(approvals.record_of(record.proven))
    with suppress_codes(Code.PRUNED, Code.ACCESS_DENIED, Code.TRANSACTION_NOT_FOUND):
        parts = [
            record,
            *[await prove_transaction(mirror, identity, transaction_id) for transaction_id in ids],
        ]
        if len(raw := approvals.encode_approval([part.raw for part in parts])) <= MAX_BYTES:
            proven = [part.proven for part in parts]
            return answer, Proof(raw, await asyncio.to_thread(approvals.check_approval, proven))
    return answer, record


async def prove_twin(
    mirror: Mirror, identity: str, twin_id: str, height: int | None = None
) -> Proof:
    """Returns the proof of a whole twin, or of those parts that the identity may read."""

    def prepare(view: View) -> int:
        return twins.get(view, twin_id).height  # refuses a twin too large to verify and compare

    height = await mirror.ask_at(identity, height, prepare)
    whole = await fetching.first(mirror, identity, [Attempt(proofs.twin(twin_id, at=height))])
    claim = cast("TwinClaim", whole.proven.disclosed)
    parts = await mirror.ask_at(identity, height, _readable_parts, claim)
    return whole if parts is None else await fetching.first(mirror, identity, [parts])


async def _prove[**Arguments](
    mirror: Mirror,
    identity: str,
    plan: Callable[Concatenate[View, Arguments], Sequence[Attempt]],
    /,
    *args: Arguments.args,
    **kwargs: Arguments.kwargs,
) -> Proof:
    return await fetching.first(mirror, identity, await mirror.ask(identity, plan, *args, **kwargs))


def proof_rights(view: View) -> ProofVisibility:
    """Returns the rules for what may be proven to a view's reader."""

    def block_at(height: int) -> BlockContent:
        rows = comparing.transactions_of(view, height)
        header = comparing.header_at(view, height)
        transactions = [row.signed for row in rows]
        receipts = [row.receipt for row in rows]
        return BlockContent(transactions, receipts, updates_of(header, transactions, receipts))

    return ProofVisibility(view.visibility, block_at)


def series_attempt(
    view: View, twin_id: str, series: str, scope: Scope, height: int, *, has_public: bool = False
) -> Attempt:
    """Returns the attempt to prove a private series, with only the bindings of a view's reader.

    Raises:
        LedgerError: SERIES_IS_PRIVATE or SERIES_ERASED if there are none, unless the period
            `has_public` samples; ACCESS_DENIED.
    """
    hidden = proof_rights(view).hidden_bindings(view.twin(twin_id).twin_id, series)
    record = find_private_series(view.state, twin_id, series)
    bindings = record.bindings if record else ()
    header = comparing.header_at(view, height)
    if len(hidden) == len(bindings) and not has_public:
        code = (
            Code.SERIES_ERASED
            if all(binding.erased for binding in bindings)
            else Code.SERIES_IS_PRIVATE
        )
        raise LedgerError(code, f"{series} of {twin_id}")

    def check(claim: SeriesClaim) -> None:
        comparing.require_header(claim.state.block, header)
        leaks = disclosed_bindings(claim) & hidden
        comparing.require_equal(leaks, set(), f"the readers of {series} of {twin_id}")

    fields = {"twin_id": twin_id, "series": series, **scope._asdict(), "height": height}
    return Attempt(Question("series", fields | {"without_bindings": sorted(hidden)}), check)


def _value(
    view: View, twin_id: str, key: str, version: int | None, time_us: int | None, with_author: bool
) -> list[Attempt]:
    twin = view.twin(twin_id)
    rights = proof_rights(view)
    kind = state_kinds.twin_leaf_kind(key.encode("ascii", "replace"), Code.BAD_REQUEST)
    if kind is state_kinds.COMMAND:
        raise LedgerError(Code.BAD_REQUEST, "a command is proven by its update")
    kind.check_name(key.partition("/")[2])
    rights.require_leaf(twin.twin_id, key.encode())
    series = key.partition("/")[2]
    if kind is state_kinds.SERIES and find_private_series(view.state, twin_id, series):
        return _private_sample(view, twin_id, series, version, time_us)
    if version is None:
        current = comparing.current_leaf(view, twin_id, key)
        attempts = [_leaf(view, rights, twin_id, key, view.height, current)]
        written = None if current is None else comparing.version_of(view, twin_id, key)
        return attempts + ([] if written is None else _if_permitted(view, twin_id, written))
    history.require_version(twin, version)
    if kind is state_kinds.SERIES:
        return _sample(view, twin_id, key, version, time_us, with_author)
    return _written(view, twin_id, key, version, with_author)


def _private_sample(
    view: View, twin_id: str, series: str, version: int | None, time_us: int | None
) -> list[Attempt]:
    """Returns the attempt to prove the hour of a private sample, or the update of a public one."""
    if version:
        with suppress_codes(Code.PROPERTY_NOT_FOUND):
            _sample(view, twin_id, f"telemetry/{series}", version, time_us, with_author=True)
            return _update(view, twin_id, version)
    if time_us is None:
        raise only_by_period(twin_id, series)
    from_us = time_us - time_us % HOUR_US
    hour = Scope(from_us, from_us + HOUR_US, "samples")
    return [series_attempt(view, twin_id, series, hour, view.height)]


def _written(view: View, twin_id: str, key: str, version: int, insists: bool) -> list[Attempt]:
    """Returns the attempts to prove what a property or relationship was at a version."""
    changes = select(schema.changes).where(_CHANGES.twin_id == twin_id, _CHANGES.key == key)
    change = view.row(
        changes.where(_CHANGES.version <= version).order_by(_CHANGES.version.desc()).limit(1)
    )
    if change is None:
        raise LedgerError(Code.PROPERTY_NOT_FOUND, f"{key} of {twin_id} at version {version}")
    later = view.row(changes.where(_CHANGES.version > version).order_by(_CHANGES.version).limit(1))
    rights = proof_rights(view)
    leaf = comparing.changed_leaf(change)
    is_copied = change.copied_at_height is not None  # its own update is in a missing block
    signed = [] if is_copied else _if_permitted(view, twin_id, change.version)
    if later is None:
        comparing.require_equal(leaf, comparing.current_leaf(view, twin_id, key), key)
        return [_leaf(view, rights, twin_id, key, view.height, leaf), *signed]
    if is_copied:
        return [_leaf(view, rights, twin_id, key, change.copied_at_height, leaf)]
    if later.height == change.height:  # no block ended with this value
        return signed or _update(view, twin_id, change.version)
    state = _leaf(view, rights, twin_id, key, change.height, leaf)
    if not _adds(view, twin_id, change.version, key):
        return [*signed, state]
    # A transaction has only the amount of an increment, so the state is the better proof of one.
    return [replace(state, is_preferred=insists), *signed]


def _adds(view: View, twin_id: str, version: int, key: str) -> bool:
    row = comparing.update_row(view, twin_id, version)
    return row is not None and key in comparing.incremented(comparing.signed_update(view, row))


def _sample(
    view: View, twin_id: str, key: str, version: int, time_us: int | None, with_author: bool
) -> list[Attempt]:
    """Returns the attempts to prove a sample that a version recorded or corrected."""
    series = key.partition("/")[2]
    times = (0, INT_MAX) if time_us is None else (time_us, time_us + 1)
    need = Need(twin_id, times, Take.LAST, 2, series, versions=range(version, version + 1))
    table = sample_values.at_version(view, "proven", need, version)
    rows: list[Row[Any]] = []
    for query in (
        select(table).where(of_series(twin_id, series, table)),
        select(schema.corrections).filter_by(twin_id=twin_id, series=series, withdrawn=False),
    ):
        column = query.selected_columns
        at_time = [] if time_us is None else [column.time_us == max(-1, min(time_us, INT_MAX))]
        written = query.where(column.version == version, *at_time)
        rows += view.rows(written.order_by(column.time_us.desc()).limit(2))
    if not rows:
        detail = f"version {version} of {twin_id} recorded no such sample of {series}"
        raise LedgerError(Code.PROPERTY_NOT_FOUND, detail)
    leaf = comparing.current_leaf(view, twin_id, key)
    is_newest = len(rows) == 1 and version == comparing.version_of(view, twin_id, key)
    if not (is_newest and leaf and leaf.span and leaf.span[-1] == rows[0].time_us):
        return _update(view, twin_id, version)
    comparing.require_sample(rows[0], leaf, f"{series} of {twin_id}")
    state = [_leaf(view, proof_rights(view), twin_id, key, view.height, leaf)]
    signed = _if_permitted(view, twin_id, version)
    if with_author:
        return [replace(attempt, is_preferred=True) for attempt in signed] + state
    return state + signed


def _leaf(
    view: View,
    rights: ProofVisibility,
    twin_id: str,
    key: str,
    height: int,
    expected: comparing.Leaf | None,
) -> Attempt:
    header = comparing.header_at(view, height)

    def check(claim: PropertyClaim) -> None:
        rights.require_no_neighbour(claim)
        comparing.require_header(claim.twin.block, header)
        proven = None if claim.leaf is None else comparing.proven_leaf(twin_id, claim.leaf)
        comparing.require_equal(proven, expected, f"{key} of {twin_id}")

    return Attempt(proofs.twin_property(twin_id, key, at=height), check)


def _update(view: View, twin_id: str, version: int) -> list[Attempt]:
    history.require_version(view.twin(twin_id), version)
    if attempts := _if_permitted(view, twin_id, version):
        return attempts
    if comparing.update_row(view, twin_id, version) is None:
        return []
    raise _partly_hidden()


def _if_permitted(view: View, twin_id: str, version: int) -> list[Attempt]:
    """Returns the attempt to prove an update; none if its transaction is missing or hidden."""
    row = comparing.update_row(view, twin_id, version)
    rights = proof_rights(view)
    if row is None or not rights.proves_outcome(row.height, row.transaction_index, row.signed):
        return []
    update = comparing.signed_update(view, row)
    comparing.require_derived(view, update)
    if not update.effect_id:
        return [_outcome(view, row)]
    if not rights.shows_effect(row.height, update.effect_id):
        return []
    check = partial(comparing.require_effect, comparing.header_at(view, row.height), row)
    question = proofs.block_transactions(row.height, [row.transaction_index])
    return [Attempt(question, check, update.effect_id)]


def _transaction(view: View, transaction_id: bytes) -> list[Attempt]:
    row = view.row(
        select(schema.transactions).where(_TRANSACTIONS.transaction_id == transaction_id.hex())
    )
    if row is None or not proof_rights(view).proves_outcome(
        row.height, row.transaction_index, row.signed
    ):
        chain.transaction(view, transaction_id)  # raises unless the identity knows of it
        raise _partly_hidden()
    return [_outcome(view, row)]


def _outcome(view: View, row: Row[Any]) -> Attempt:
    header = comparing.header_at(view, row.height)
    question = proofs.transaction(bytes.fromhex(row.transaction_id))
    return Attempt(question, partial(comparing.require_outcome, header, row))


def _block(view: View, height: int) -> list[Attempt]:
    block = chain.block(view, height)
    header = comparing.header_at(view, height)
    header_alone = Attempt(
        proofs.block_transactions(height),
        lambda claim: comparing.require_header_alone(claim, header),
    )
    if block.transactions is None:  # hidden from the identity, or missing in the mirror
        return [header_alone]
    proof_rights(view).require_whole()
    rows = comparing.transactions_of(view, height)
    return [Attempt(proofs.block(height), partial(comparing.require_block, header, rows))]


def _totals(
    view: View, twin_id: str, series: str, from_us: int, to_us: int, hourly: bool
) -> list[Attempt]:
    if find_private_series(view.state, view.twin(twin_id).twin_id, series):
        scope = Scope(from_us, to_us, "hours" if hourly else "totals")
        return [series_attempt(view, twin_id, series, scope, view.height)]
    keys = covering_keys(twin_id, series, from_us, to_us, hourly=hourly)
    rights = proof_rights(view)
    for key in keys:
        rights.require_state(key.encode())
    header = comparing.header_at(view, view.height)
    periods = comparing.stored_totals(view, keys)

    def check(claim: StateClaim) -> None:
        rights.require_no_neighbour(claim)
        comparing.require_header(claim.block, header)
        comparing.require_totals(claim, periods)

    return [Attempt(proofs.state([key.encode() for key in keys], at=view.height), check)]


def _record(view: View, key: bytes) -> Attempt:
    rights = proof_rights(view)
    header = comparing.header_at(view, view.height)
    rights.require_state(key)
    stored = view.state.get(key)

    def check(claim: StateClaim) -> None:
        rights.require_no_neighbour(claim)
        comparing.require_header(claim.block, header)
        comparing.require_equal(claim.values[0].value, stored, f"the record {key.decode()}")

    return Attempt(proofs.state([key], at=view.height), check)


def _readable_parts(view: View, claim: TwinClaim) -> Attempt | None:
    """Checks a whole twin's claim; returns the attempt at a smaller one if parts are hidden."""
    keys = [leaf.key for leaf in claim.leaves]
    readable = set(proof_rights(view).readable_keys(view.twin(claim.id).twin_id, keys))
    header = comparing.header_at(view, view.height)
    comparing.require_header(claim.twin.block, header)
    comparing.require_twin(view, claim, readable)
    if len(readable) == len(keys):
        return None
    if len(readable) >= MAX_ASKED:
        detail = f"a proof of parts has fewer than {MAX_ASKED:,}; prove single values"
        raise LedgerError(Code.ANSWER_TOO_LARGE, detail)

    def check(parts: PartsClaim) -> None:
        comparing.require_header(parts.block, header)
        proven = {shown_leaf.leaf.key for twin in parts.twins for shown_leaf in twin.leaves}
        comparing.require_equal((len(parts.twins), proven), (1, readable), f"parts of {claim.id}")

    wanted = {claim.id: [key.decode() for key in readable]}
    return Attempt(proofs.parts(wanted, at=view.height), check)


def _partly_hidden() -> LedgerError:
    detail = "its proof would disclose a whole transaction, parts of which are hidden from you"
    return LedgerError(Code.ACCESS_DENIED, detail)
