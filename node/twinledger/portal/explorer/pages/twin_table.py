"""A page of twins as a table, by default with the troubled ones first."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path, twin_name
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.alarms import silent_twins
from twinledger.mirror.alarms.conditions import TOO_MANY, Troubled, troubled
from twinledger.mirror.reading import path_values, twins
from twinledger.mirror.reading.answers import ListedTwin, Page, Value, is_series
from twinledger.mirror.reading.filtering import filters
from twinledger.mirror.reading.sql import sorting
from twinledger.mirror.reading.view import Budget, View
from twinledger.portal.explorer import claims, conditions, elements, verifying
from twinledger.portal.explorer.conditions import WordedCondition
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import sentences
from twinledger.portal.explorer.visit import Visit

BY_CONDITION: Final = "twin:condition"
"""The order with the troubled twins first. No path has a colon."""
_PAGE: Final = 25
_COUNTED_MAX: Final = 10_000


class Query(NamedTuple):
    """The filter, order and columns of a table. Without `has_columns`, a row shows one value."""

    terms: list[tuple[str, str]]
    sort: str
    columns: list[str]
    has_columns: bool
    after: str | None


class Table(NamedTuple):
    """The answer to a query."""

    query: Query
    page: Page[ListedTwin]
    total: int
    troubled: Troubled
    described: dict[str, WordedCondition]


def load(view: View, query: Query) -> Table:
    """Returns a page of twins with their conditions."""
    where = filters.parse(query.terms)
    urgent = troubled(view, where) if query.sort == BY_CONDITION else Troubled([], False, [])
    # Its few small values need no allowance, with which some twins could spoil it for everybody.
    brief = replace(view.briefly(), budget=Budget(items=INT_MAX))
    listing = partial(twins.page, brief, columns=query.columns, limit=_PAGE)
    if query.sort == BY_CONDITION:
        twin_ids, cursor = _troubled_first(view, where, urgent.twin_ids, query.after)
        page = listing(replace(where, twin_ids=tuple(twin_ids)) if twin_ids else where)
        items = [twin for twin_id in twin_ids for twin in page.items if twin.id == twin_id]
        page = replace(page, items=tuple(items), next=cursor)
    else:
        page = listing(where, sort=query.sort, after=query.after)
    described = conditions.of_twins(view, [twin.id for twin in page.items])
    return Table(query, page, twins.count(view, where, most=_COUNTED_MAX), urgent, described)


def _troubled_first(
    view: View, where: filters.Filter, first: Sequence[str], after: str | None
) -> tuple[list[str], str | None]:
    """Returns a page of ids, and the next cursor: a count of troubled twins, or else an id."""
    count, _, last_id = (after or "0").partition(":")
    if not (count.isascii() and count.isdecimal() and len(count) < len(str(INT_MAX))):
        raise LedgerError(Code.BAD_CURSOR, "it belongs to another order")
    if last_id or int(count) + _PAGE >= len(first):  # the silent twins follow the troubled ones
        silent = silent_twins.outlook(view, where).silent
        first = [*dict.fromkeys([*first, *silent])]
    skipped = len(first) if last_id else int(count)
    twin_ids = [*first[skipped : skipped + _PAGE + 1]]
    if len(twin_ids) <= _PAGE:
        start = sorting.Position(sorting.UNORDERED, last_id) if last_id else None
        known = {*first}
        rest = sorting.following(view, where, "id", start, len(first) + _PAGE + 1)
        twin_ids += [position.twin_id for position in rest if position.twin_id not in known]
    if len(twin_ids) <= _PAGE:
        return twin_ids, None
    is_troubled = skipped + _PAGE <= len(first)
    return twin_ids[:_PAGE], f"{skipped + _PAGE}" if is_troubled else f"0:{twin_ids[_PAGE - 1]}"


def draw(visit: Visit, table: Table) -> None:
    """Adds the table, with its count and the links to its file and its next page."""
    elements.warnings([*table.page.warnings, *{TOO_MANY} & {*table.troubled.doubts}])
    with elements.card():
        if table.page.items:
            _rows(visit, table)
        elif table.query.terms:
            elements.empty("No twin that you may see matches.", "Try fewer filters.")
        else:
            advice = "Twins appear here once a member creates them and you may read them."
            elements.empty("There are no twins to show yet.", advice)
    if table.page.items:
        with elements.line(classes="apart"):
            _count_and_file(table)
            sentences.more(visit, table.page.next, "Next page", "First page")


def _count_and_file(table: Table) -> None:
    query, items, (urgent, has_more, _) = table.query, table.page.items, table.troubled
    count = plural(table.total, "twin")
    if table.total == _COUNTED_MAX:
        count += " or more"
    if urgent:
        at_least = "at least " if has_more else ""
        count += f"; {at_least}{len(urgent):,} in need of attention"
    # In the ledger's form, which has no commas.
    columns = [*map(escape_path, query.columns)]
    if any(twin_name(twin.id) != twin.id for twin in items):
        columns.append("id:name")
    if any(twin.custodian != twin.owner for twin in items):
        columns.append(filters.CUSTODIAN)
    sort = "id" if query.sort == BY_CONDITION else query.sort
    export = [*query.terms, ("sort", sort), ("format", "csv"), ("columns", ",".join(columns))]
    with elements.note(f"{count}. "):
        elements.link("Download as CSV", elements.address("/api/v1/twins", export), download="")


def _rows(visit: Visit, table: Table) -> None:
    query, items = table.query, table.page.items
    sorter = partial(_sorter, visit, query.sort)
    headings: list[elements.ColumnHeading] = [
        partial(sorter, "Twin", "id"),
        partial(sorter, "Condition", BY_CONDITION),
        "Who has it",
    ]
    if query.has_columns:
        headings += [partial(sorter, _title(table, path), path) for path in query.columns]
    else:
        headings.append("Value")
    has_kinds = len({listed.model.kind for listed in table.described.values()}) > 1
    with elements.table(headings, numeric=range(3, len(headings)), classes="fleet") as cell:
        for twin in items:
            description = table.described[twin.id]
            with cell():
                elements.twin_link(twin.id)
                if has_kinds:
                    elements.note(description.model.kind)
            with cell(), elements.line():
                conditions.mark(description)
                if description.condition.is_troubled or description.condition.silence:
                    elements.note(next(conditions.causes(description)))
            with cell(), elements.line(twin.custodian):
                if twin.custodian != twin.owner:
                    elements.note(f"owner: {twin.owner}")
            for paths in (
                [[column] for column in query.columns] if query.has_columns else [query.columns]
            ):
                with cell():
                    _first_value(visit, twin, description, paths, is_named=not query.has_columns)


def _title(table: Table, path: str) -> str:
    """Returns a column's name in the model of the first twin that has a value there."""
    twin = next(
        (listed_twin for listed_twin in table.page.items if path in listed_twin.values),
        table.page.items[0],
    )
    return table.described[twin.id].model.name(path)


def _first_value(
    visit: Visit,
    twin: ListedTwin,
    description: WordedCondition,
    paths: Sequence[str],
    *,
    is_named: bool,
) -> None:
    value: Value | None = next((twin.values[path] for path in paths if path in twin.values), None)
    key = value.key if value else next((path for path in paths if path in twin.private), None)
    if key is None:
        return
    with elements.line():
        elements.text(f"{description.model.name(key)} " if is_named else "", "quiet")
        if value is None:
            elements.text("private", "quiet")
            return
        claim = claims.of_value(visit, twin.id, path_values.stored(value), description.model)
        button = verifying.button(visit, claim, "Verify", "provable value")
        button.write(description.model.value(key, value.value))
        if is_series(key):
            with elements.note():
                visit.age(value.time_us)


def _sorter(visit: Visit, current: str, title: str, path: str) -> Tag:
    """Adds a column's heading, which sorts by it; a second time, in reverse."""
    first, second = {"id": ("id", "-id"), BY_CONDITION: (path, path)}.get(path, (f"-{path}", path))
    address = visit.address(sort=second if current == first else first, after=None)
    link = elements.link(title, address)
    if current in (first, second):
        link.set(aria_current=True, data_order="↓" if current.startswith("-") else "↑")
    return link
