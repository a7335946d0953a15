"""Work orders: the twins that a rule has created. One is open while its `status` is "open"."""

from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from itertools import islice
from typing import Final

from sqlalchemy import select, union_all

from twinledger.client.rule_text import parse_rule
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.database import schema
from twinledger.mirror.reading.filtering import filters
from twinledger.mirror.reading.sql import fetching, rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View

STATUS: Final = "reported/status"
OPEN: Final = "open"
_FILTER: Final = filters.parse([(STATUS, f'"{OPEN}"'), ("retired", "false")])
_RULES_MAX: Final = 200
_SORTED_MAX: Final = 2_000
_EXAMINED_MAX: Final = 200


def closable(view: View, limit: int) -> tuple[list[str], bool]:
    """Returns the newest open ones that the reader may close, and whether there may be more."""
    ids, is_cut = _newest(view, None)
    result = [*islice((identifier for identifier in ids if may_close(view, identifier)), limit + 1)]
    return result[:limit], is_cut or len(result) > limit


def of_twin(view: View, twin_id: str, limit: int) -> tuple[list[str], bool]:
    """Returns the readable work orders for or with a twin's id, and whether there may be more."""
    ids, is_cut = _newest(view, view.twin(twin_id).twin_id)
    return ids[:limit], is_cut or len(ids) > limit


def may_close(view: View, twin_id: str) -> bool:
    """Returns whether the reader may write the status, if perhaps only with others."""
    access = view.visibility.access(view.twin(twin_id))
    return access.decide(view.reader, Permission.WRITE, STATUS).allowed


def _newest(view: View, about: str | None) -> tuple[list[str], bool]:
    models = created_models(view)
    if models is not None and not models:
        return [], False
    selection = replace(Selection.of(view, _FILTER), models=models)
    twin = alias(schema.twins, "order")
    first = alias(schema.updates, "order").c
    chosen: Sql
    if about is None:
        chosen = selection.of_twins(twin, selection.narrowest(_SORTED_MAX))
        chosen &= rights.may_be_written(view, twin.c.twin_id)
    else:
        link = alias(schema.relationships, "order")
        is_readable = rights.reads(view, link.c.source_id, fetching.link_key(link))
        sources = select(link.c.source_id).where(link.c.target_id == about, is_readable)
        own = select(schema.twins.c.twin_id).filter_by(twin_id=about)
        chosen = selection.of_twins(twin, union_all(sources, own))
    height = select(first.height).where(first.twin_id == twin.c.twin_id, first.version == 1)
    by_rule = height.where(first.authors.contains("@")).scalar_subquery()
    rows = view.rows(select(by_rule, twin.c.twin_id).where(chosen).limit(_SORTED_MAX))
    orders = sorted((tuple(row) for row in rows if row[0] is not None), reverse=True)
    is_cut = len(rows) == _SORTED_MAX or len(orders) > _EXAMINED_MAX
    return [twin_id for _, twin_id in orders[:_EXAMINED_MAX]], is_cut


def created_models(view: View) -> frozenset[str] | None:
    """Returns the models that rules create, so that open valves cost nothing; None if too many."""
    text = schema.rule_versions.c.text
    rows = view.rows(select(text).where(text.contains("  create ")).limit(_RULES_MAX))
    if len(rows) == _RULES_MAX:
        return None
    return frozenset(model for (rule_text,) in rows for model in _models_in(rule_text))


@lru_cache(_RULES_MAX)
def _models_in(rule_text: str) -> tuple[str, ...]:
    with suppress(LedgerError):
        actions = parse_rule(rule_text).when.actions
        return tuple(action.create.model for action in actions if action.HasField("create"))
    return ()
