"""Queries for when and why rules fired.

A firing says something about the values that its rule read, so it is only for those who may read
all of them.
"""

from collections import Counter
from typing import Any, Final

from sqlalchemy import Select, or_, select, tuple_

from twinledger.core.ledger import names
from twinledger.core.ledger.receipt import UNKNOWN_DURATION
from twinledger.core.twins.rules.records import version_name
from twinledger.mirror.causes import disclosure, explaining
from twinledger.mirror.causes.answers import ExplainedFiring
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.paging import Paging, check_limit, split, sql_position
from twinledger.mirror.reading.rules import PAGE_MAX, definitions, require_rule
from twinledger.mirror.reading.series import corrected_causes
from twinledger.mirror.reading.sql import sample_values
from twinledger.mirror.reading.view import View

_FIRINGS: Final = schema.firings.c
_POSITION: Final = (_FIRINGS.height, _FIRINGS.transaction_index, _FIRINGS.position)


def firings(
    view: View,
    *,
    rule: str | None = None,
    twin_id: str | None = None,
    transaction_id: bytes | None = None,
    corrected: bool = False,
    failed: bool = False,
    only_own: bool = False,
    related_id: str | None = None,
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
        failed: Whether to list only failures.
        only_own: Whether to leave out notices, and the parts of actions on each related twin.
        related_id: If given, of those parts only the one for this twin.
        limit: The size of the page.
        after: The previous page's `next`.

    Raises:
        LedgerError: INVALID_RULE, UNKNOWN_RULE, TWIN_NOT_FOUND, BAD_CURSOR or BAD_REQUEST.
    """
    check_limit(limit, PAGE_MAX)
    options = {"corrected": corrected, "failed": failed, "own": only_own, related_id: related_id}
    question = ("firings", rule, twin_id, transaction_id, *filter(options.get, options))
    paging = Paging.resume(view, after, question, int, int, int)
    query = _readable_firings(paging.view)
    if corrected:
        query = query.where(tuple_(*_POSITION).in_(corrected_causes.positions(paging.view)))
    if rule is not None:
        require_rule(view, rule)
        query = query.where(_FIRINGS.rule == rule)
    if failed:
        query = query.where(_FIRINGS.failed)
    if only_own:
        query = query.where(disclosure.IS_OWN)
    if related_id is not None:
        query = query.where(or_(_FIRINGS.related_id.is_(None), _FIRINGS.related_id == related_id))
    if twin_id is not None:
        query = query.where(_FIRINGS.twin_id == view.twin(twin_id).twin_id)
    if transaction_id is not None:
        table = schema.transactions.c
        cause = select(table.height, table.transaction_index)
        cause = cause.where(table.transaction_id == transaction_id.hex())
        query = query.where(tuple_(*_POSITION[:2]).in_(cause))
    if paging.position:
        start = sql_position(*paging.position)
        query = query.where(_FIRINGS.height <= paging.position[0], tuple_(*_POSITION) < start)
    rows = view.rows(query.order_by(*(column.desc() for column in _POSITION)).limit(limit + 1))
    explained = [*explaining.explained(paging.view, rows[:limit])]
    _, last = split(rows, len(explained) or 1, lambda row: row[: len(_POSITION)])
    return paging.page(explained, last)


def corrected_firing(view: View, twin_id: str, version: int = 1) -> ExplainedFiring | None:
    """Returns the firing that made an update, if its cause wrote a sample that was corrected.

    It is None too unless the reader may read that firing, the correction and the update.
    """
    query = select(schema.updates).filter_by(twin_id=view.twin(twin_id).twin_id, version=version)
    update = view.row(query) if sample_values.corrected_height(view) else None
    if update is None or not names.is_rule_version(update.authors):
        return None
    if not corrected_causes.any_in(view, update.height, update.transaction_index):
        return None  # explaining a firing costs far more than this question
    query = _readable_firings(view).where(
        _FIRINGS.height == update.height,
        _FIRINGS.transaction_index == update.transaction_index,
        _FIRINGS.position < update.operation_index,
        _FIRINGS.position + _FIRINGS.effects >= update.operation_index,
    )
    for firing in explaining.explained(view, view.rows(query)):
        made = {(effect.update.twin_id, effect.update.version) for effect in firing.effects}
        if firing.corrections and (twin_id, version) in made:
            return firing
    return None


def _readable_firings(view: View) -> Select[Any]:
    return select(schema.firings).where(
        _FIRINGS.height <= view.height, disclosure.is_readable(view)
    )


def left_to_mirror(view: View, height: int) -> Counter[int]:
    """Counts a block's firings that are `left_to_mirror`, by their transaction's index.

    It ignores access rules, so use it only for transactions whose receipts the reader has.
    """
    query = select(_FIRINGS.transaction_index, _FIRINGS.rule, _FIRINGS.version)
    query = query.where(_FIRINGS.height == height, _FIRINGS.detail.endswith(UNKNOWN_DURATION))
    definition_of = definitions(view)
    return Counter(
        index for index, *rule in view.rows(query) if definition_of(version_name(*rule)).only_raises
    )
