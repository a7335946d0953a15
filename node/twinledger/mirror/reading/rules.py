"""The rules that act on twins: their versions, who accepted them, and when and why they fired.

Rules and acceptances are public, and always those of the newest height. A firing says something
about the values that its rule read, so it is only for those who may read all of them.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import groupby
from operator import attrgetter
from typing import Any, Final, cast

from sqlalchemy import BigInteger, Row, Select, literal, or_, select, tuple_

from twinledger.client.records.twins import TwinUpdate
from twinledger.ledger import names
from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.json_form import record_to_json, value_to_json
from twinledger.ledger.names import TwinId
from twinledger.mirror.database import schema
from twinledger.mirror.reading import history
from twinledger.mirror.reading.answers import SERIES_PREFIX, Page
from twinledger.mirror.reading.paging import Paging, check_limit, split
from twinledger.mirror.reading.series import corrected_causes
from twinledger.mirror.reading.series.corrected_causes import CorrectedCause
from twinledger.mirror.reading.series.past_values import (
    UNKNOWN,
    PastValue,
    keys_holding,
    read_path,
    time_of_change,
    value_at,
)
from twinledger.mirror.reading.sql import rights, sample_values
from twinledger.mirror.reading.view import View
from twinledger.proofs.wording.operations import describe
from twinledger.twins.rules import records
from twinledger.twins.rules.definitions import (
    Definition,
    RuleKind,
    model_scope,
    rule_name,
    twin_scope,
)
from twinledger.twins.rules.evaluating import MISSING
from twinledger.twins.rules.printing import print_expression
from twinledger.v1 import twin_service_pb2 as pb

PAGE_MAX: Final = 100
VERSIONS_LISTED: Final = 100
INPUTS_EXPLAINED: Final = 32
"""The inputs of a firing that are looked up, so that no rule can make the list slow for all."""

_HEADS: Final = schema.twin_rules.c
_VERSIONS: Final = schema.rule_versions.c
_ACCEPTANCES: Final = schema.rule_acceptances.c
_FIRINGS: Final = schema.firings.c
_POSITION: Final = (_FIRINGS.height, _FIRINGS.transaction_index, _FIRINGS.position)


@dataclass(frozen=True, slots=True)
class RuleVersion:
    """One version of a rule.

    Attributes:
        id: Its full name, such as `acme/service@2`.
        kind: `require`, `derive` or `when`.
        model: The model whose twins it can bind; None if it is for one twin.
        twin_id: The one twin that it can bind; None if it is for a model.
        text: The rule, printed from the stored syntax tree.
        state: `active` if a member has accepted it, `added` if none has, or `disabled` if it was
            disabled everywhere or its member was removed.
        offered_to: The other members that may accept it; None if it creates no twins, so all may.
        accepted_by: The members whose twins it binds, by name.
        authors: The identities that added it.
    """

    id: str
    version: int
    kind: str
    model: str | None
    twin_id: str | None
    text: str
    state: str
    offered_to: tuple[str, ...] | None
    accepted_by: tuple[str, ...]
    authors: tuple[str, ...]
    height: int
    block_time_us: int
    transaction_id: bytes


@dataclass(frozen=True, slots=True)
class RuleSummary:
    """A rule with its newest version and the older ones that members have accepted.

    Attributes:
        name: Its full name, such as `acme/service`.
        member: The member that added it, and with whose rights it acts.
        versions: The newest first.
    """

    name: str
    member: str
    versions: tuple[RuleVersion, ...]


@dataclass(frozen=True, slots=True)
class RuleInput:
    """A part of a twin that a rule reads, before and after the transaction that made it fire.

    Attributes:
        key: The path that the rule reads. A series stands for its latest sample.
        had_value: Whether there was a value before. If not, `before` is None.
        has_value: Whether there was one afterwards. If not, `after` is None.
        known: False if the value is too large, in a pruned block, or one of too many inputs.
    """

    key: str
    before: CanonicalValue = None
    after: CanonicalValue = None
    had_value: bool = False
    has_value: bool = False
    known: bool = True

    @classmethod
    def of(cls, key: str, before: object, after: object) -> "RuleInput":
        """Returns the input with two values, each of which may be MISSING or UNKNOWN."""
        if before is UNKNOWN or after is UNKNOWN:
            return cls(key, known=False)
        old, new = (cast("CanonicalValue", None if x is MISSING else x) for x in (before, after))
        return cls(key, old, new, before is not MISSING, after is not MISSING)

    def to_json(self) -> Any:
        """Returns its JSON form, in which the values keep their types."""
        return record_to_json(
            self, before=value_to_json(self.before), after=value_to_json(self.after)
        )


@dataclass(frozen=True, slots=True)
class FiringEffect:
    """An update that a rule made, and the words that follow the rule's name in a sentence."""

    update: TwinUpdate
    sentence: str


@dataclass(frozen=True, slots=True)
class ExplainedFiring:
    """One time that a rule acted on a twin, or failed to.

    Attributes:
        rule: The rule's full name.
        failed: Whether it failed, and so had no effect.
        time_us: The time of the cause: the latest own time among the inputs that changed.
        transaction_id: The transaction that caused it.
        authors: That transaction's authors; none if the reader may read nothing that they did to
            the twin.
        effects: The updates that it made, as far as the reader may read them.
        code: The node's reason for a failure, which no proof covers; else None.
        detail: The particulars of a failure, only for those who read everything; else empty.
        condition: The rule's condition, or the expression that it derives, as text.
        inputs: The parts of the twin that `condition` reads, by key.
        corrections: How many of the samples that the cause wrote to those parts were corrected
            later. The effects stay.
        corrected: The first of those corrections, the latest sample first.
    """

    rule: str
    version: int
    twin_id: str
    failed: bool
    time_us: int
    block_time_us: int
    height: int
    transaction_index: int
    transaction_id: bytes
    authors: tuple[str, ...]
    effects: tuple[FiringEffect, ...]
    code: str | None
    detail: str
    condition: str
    inputs: tuple[RuleInput, ...]
    corrections: int = 0
    corrected: tuple[CorrectedCause, ...] = ()


def page(view: View, *, limit: int = 100, after: str | None = None) -> Page[RuleSummary]:
    """Returns rules by name, as they are now."""
    check_limit(limit, PAGE_MAX)
    paging = Paging.resume(view, after, "rules", str)
    heads, last = paging.by_name(select(schema.twin_rules), limit)
    return paging.page([_summary(view, head, 1) for head in heads], last)


def names_containing(view: View, text: str, limit: int) -> list[str]:
    """Returns the first names of rules that contain a text, in any case."""
    query = select(_HEADS.rule).where(_HEADS.rule.icontains(text, autoescape=True))
    return [name for (name,) in view.rows(query.order_by(_HEADS.rule).limit(limit))]


def get(view: View, name: str) -> RuleSummary:
    """Returns a rule with its newest and all accepted versions, or raises UNKNOWN_RULE."""
    return _summary(view, _head(view, name), VERSIONS_LISTED)


def binding(view: View, twin_id: str) -> tuple[RuleVersion, ...]:
    """Returns the versions that bind a twin now: those for its model, then its own, by name."""
    twin = view.twin(twin_id)
    scopes = () if twin.retired else (model_scope(twin.model), twin_scope(twin_id))
    accepted = [
        records.split_version_name(name)
        for scope in scopes
        for name in records.load_binding(view.state, twin.owner, scope)
    ]
    return tuple(
        version
        for rule, number in accepted
        for version in _summary(view, _head(view, rule), 0).versions
        if version.version == number and version.state == "active"
    )


def _head(view: View, name: str) -> Row[Any]:
    head: Row[Any] | None = view.row(select(schema.twin_rules).filter_by(rule=rule_name(name)))
    if head is None:
        raise LedgerError(Code.UNKNOWN_RULE, name)
    return head


def _summary(view: View, head: Row[Any], newest: int) -> RuleSummary:
    """Returns a rule with so many of its newest versions, and those that members have accepted."""
    member, removed = head.rule.partition("/")[0], select(schema.removed_members.c.name)
    acceptances = view.rows(
        select(_ACCEPTANCES.member, _ACCEPTANCES.version)
        .where(_ACCEPTANCES.rule == head.rule, _ACCEPTANCES.member.not_in(removed))
        .order_by(_ACCEPTANCES.member)
    )
    withdrawn = head.latest if view.row(removed.filter_by(name=member)) else head.withdrawn
    chosen = or_(
        _VERSIONS.version > head.latest - newest,
        _VERSIONS.version.in_([each.version for each in acceptances]),
    )
    query = select(schema.rule_versions).where(_VERSIONS.rule == head.rule, chosen)
    versions = [
        _version(row, None if row.version <= withdrawn else acceptances)
        for row in view.rows(query.order_by(_VERSIONS.version.desc()))
    ]
    return RuleSummary(head.rule, member, tuple(versions))


def _version(row: Row[Any], acceptances: Sequence[Row[Any]] | None) -> RuleVersion:
    """Returns a row of `rule_versions`; `acceptances` is None if it is disabled."""
    members = tuple(each.member for each in acceptances or () if each.version == row.version)
    sort, _, subject = row.scope.partition("/")
    return RuleVersion(
        id=records.version_name(row.rule, row.version),
        version=row.version,
        kind=row.kind,
        model=None if sort == "twin" else subject,
        twin_id=subject if sort == "twin" else None,
        text=row.text,
        state="disabled" if acceptances is None else "active" if members else "added",
        offered_to=None if row.offered_to is None else tuple(row.offered_to.split()),
        accepted_by=members,
        authors=tuple(row.authors.split()),
        height=row.height,
        block_time_us=row.block_time_us,
        transaction_id=bytes.fromhex(row.transaction_id),
    )


def definitions(view: View) -> Callable[[str], Definition]:
    """Returns a function from a version's name to its definition, which decodes each only once."""
    return cache(
        lambda name: (
            records.VersionRecord.decode(
                view.state.get(records.version_key(name)) or b""
            ).definition
        )
    )


def firings(
    view: View,
    *,
    rule: str | None = None,
    twin_id: str | None = None,
    transaction_id: bytes | None = None,
    corrected: bool = False,
    limit: int = 20,
    after: str | None = None,
) -> Page[ExplainedFiring]:
    """Returns firings and failures, the newest first. A page can be short although more follow.

    Args:
        view: The view.
        rule: If given, only those of this rule's versions.
        twin_id: If given, only those that this twin caused.
        transaction_id: If given, only those that this transaction caused.
        corrected: Whether to list only those whose cause wrote a sample that was corrected later.
        limit: The size of the page.
        after: The previous page's `next`.

    Raises:
        LedgerError: INVALID_RULE, UNKNOWN_RULE, TWIN_NOT_FOUND, BAD_CURSOR or BAD_REQUEST.
    """
    check_limit(limit, PAGE_MAX)
    question = ("firings", rule, twin_id, transaction_id, *["corrected"] * corrected)
    paging = Paging.resume(view, after, question, int, int, int)
    query = _readable_firings(paging.view)
    if corrected:
        query = query.where(tuple_(*_POSITION).in_(corrected_causes.positions(paging.view)))
    if rule is not None:
        query = query.where(_FIRINGS.rule == _head(view, rule).rule)
    if twin_id is not None:
        query = query.where(_FIRINGS.twin_id == view.twin(twin_id).twin_id)
    if transaction_id is not None:
        table = schema.transactions.c
        cause = select(table.height, table.transaction_index)
        cause = cause.where(table.transaction_id == transaction_id.hex())
        query = query.where(tuple_(*_POSITION[:2]).in_(cause))
    if paging.position:
        start = tuple_(*(literal(each, BigInteger) for each in paging.position))
        query = query.where(_FIRINGS.height <= paging.position[0], tuple_(*_POSITION) < start)
    rows = view.rows(query.order_by(*(each.desc() for each in _POSITION)).limit(limit + 1))
    explained = [*_explained(paging.view, rows[:limit])]
    _, last = split(rows, len(explained) or 1, lambda row: row[: len(_POSITION)])
    return paging.page(explained, last)


def corrected_creation(view: View, twin_id: str) -> ExplainedFiring | None:
    """Returns the firing that created a twin, if its cause wrote a sample that was corrected.

    It is None too unless the reader may read that firing, the correction and the creation.
    """
    query = select(schema.updates).filter_by(twin_id=view.twin(twin_id).twin_id, version=1)
    created = view.row(query) if sample_values.corrected_height(view) else None
    if created is None or not names.is_rule_version(created.authors):
        return None
    query = _readable_firings(view).where(
        _FIRINGS.height == created.height,
        _FIRINGS.transaction_index == created.transaction_index,
        _FIRINGS.position < created.operation_index,
        _FIRINGS.position + _FIRINGS.effects >= created.operation_index,
    )
    for firing in _explained(view, view.rows(query)):
        made = {(each.update.twin_id, each.update.version) for each in firing.effects}
        if firing.corrections and (twin_id, 1) in made:
            return firing
    return None


def _readable_firings(view: View) -> Select[Any]:
    query = select(schema.firings).where(_FIRINGS.height <= view.height)
    if view.visibility.whole:
        return query
    inputs = schema.rule_inputs.c
    hidden = select(inputs.path).where(
        inputs.rule == _FIRINGS.rule,
        inputs.version == _FIRINGS.version,
        ~rights.reads(view, _FIRINGS.twin_id, inputs.path),
    )
    return query.where(rights.sees(view, _FIRINGS.twin_id), ~hidden.exists())


def _explained(view: View, rows: Sequence[Row[Any]]) -> Iterator[ExplainedFiring]:
    """Yields rows of `firings` with their causes, until those exceed `history.BYTES_MAX`."""
    definition_of, read_bytes = definitions(view), 0
    for position, of_cause in groupby(rows, attrgetter("height", "transaction_index")):
        if read_bytes > history.BYTES_MAX:
            return
        updates, size = history.updates_in(view, *position)
        read_bytes += size
        yield from (_explain(view, row, updates, definition_of) for row in of_cause)


def _explain(
    view: View,
    row: Row[Any],
    updates: Sequence[pb.TwinUpdate],
    definition_of: Callable[[str], Definition],
) -> ExplainedFiring:
    definition = definition_of(records.version_name(row.rule, row.version))
    rights.confirm(view, row.twin_id, definition.paths)
    earlier = [u for u in updates if u.twin_id == row.twin_id and u.operation_index < row.position]
    if definition.kind is RuleKind.WHEN:  # conditions do not see the effects of other `when`s
        acted = (i for i, u in enumerate(earlier) if is_when(u.origin.authors[0], definition_of))
        earlier = earlier[: next(acted, None)]
    paths = sorted(definition.expression.paths)
    inputs, time_us = _inputs(view, paths[:INPUTS_EXPLAINED], earlier)
    signed = (u for u in earlier if not names.is_rule_version(u.origin.authors[0]))
    readable_cause = next(history.disclosed(view, signed), None)
    effects = (u for u in updates if 0 < u.operation_index - row.position <= row.effects)
    corrected, corrections = corrected_causes.of_firing(view, row, earlier[-1].version)
    return ExplainedFiring(
        rule=row.rule,
        version=row.version,
        twin_id=row.twin_id,
        failed=row.failed,
        time_us=time_us,
        block_time_us=row.block_time_us,
        height=row.height,
        transaction_index=row.transaction_index,
        transaction_id=updates[0].origin.transaction_id,
        authors=() if readable_cause is None else tuple(readable_cause.origin.authors),
        effects=tuple(
            FiringEffect(TwinUpdate.from_message(each), describe(each.operation, done=True))
            for each in history.disclosed(view, effects)
        ),
        code=row.code,
        detail=(row.detail or "") if view.visibility.whole else "",
        condition=print_expression(definition.expression.to_message()),
        inputs=(*inputs, *(RuleInput(path, known=False) for path in paths[INPUTS_EXPLAINED:])),
        corrections=corrections,
        corrected=corrected,
    )


def is_when(author: str, definition_of: Callable[[str], Definition]) -> bool:
    """Returns whether the author of an update is a rule of the kind `when`."""
    return names.is_rule_version(author) and definition_of(author).kind is RuleKind.WHEN


def _inputs(
    view: View, paths: Sequence[str], updates: Sequence[pb.TwinUpdate]
) -> tuple[tuple[RuleInput, ...], int]:
    """Returns some paths before and after a twin's updates in one transaction, and their time."""
    twin_id, block_time_us = TwinId(updates[0].twin_id), updates[0].origin.block_time_us
    first, last = updates[0].version, updates[-1].version

    @cache
    def past(version: int, key: str) -> PastValue:
        if not view.visibility.reads(twin_id, key):
            return PastValue(MISSING)  # like all that is hidden
        return value_at(view, twin_id, key, version, block_time_us)

    def before(key: str) -> object:
        return past(first - 1, key).value

    def after(key: str) -> object:
        return past(last, key).value

    # A late sample writes its series too, although it does not become the latest.
    recorded = {SERIES_PREFIX + b.series for u in updates for b in u.operation.record.batches}
    recorded |= {SERIES_PREFIX + u.operation.correct_samples.series for u in updates}
    written = {
        key: past(last, key).time_us
        for key in keys_holding(paths)
        if past(last, key).version >= first or key in recorded
    }
    inputs = (RuleInput.of(p, read_path(p, before), read_path(p, after)) for p in paths)
    return tuple(inputs), time_of_change(paths, before, after, written, block_time_us)
