"""Routes for twins: lists with filters, one twin, one value, and its history."""

import asyncio
from collections.abc import Sequence
from functools import partial
from operator import attrgetter
from typing import Annotated, Any, Final, Literal

from fastapi import APIRouter, Path, Query, Response

from twinledger.client import Proof
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.json_form import to_json, value_to_json
from twinledger.core.twins.content.records import Content
from twinledger.mirror.cases.assembling import make_case
from twinledger.mirror.cases.request import (
    KILOBYTES,
    KILOBYTES_MAX,
    KILOBYTES_MIN,
    CaseNotes,
    CaseRequest,
)
from twinledger.mirror.past.advice import not_in_archive
from twinledger.mirror.proofs import proving, response_verification
from twinledger.mirror.reading import (
    contents,
    custody,
    details,
    facets,
    history,
    path_values,
    twins,
    warnings,
)
from twinledger.mirror.reading.answers import (
    HistoryEntry,
    ListedTwin,
    ModelInUse,
    Page,
    Quantity,
    TwinDetail,
    Value,
)
from twinledger.mirror.reading.filtering import filters
from twinledger.mirror.reading.filtering.filters import time_of
from twinledger.mirror.reading.sql import selecting
from twinledger.mirror.reading.view import View
from twinledger.mirror.typed_names import split_names
from twinledger.portal.api.dependencies import (
    FILTERS,
    AllColumns,
    ApiRequest,
    Asker,
    At,
    FilteringAsker,
    From,
    Time,
    To,
    TwinId,
    ValuePath,
)
from twinledger.portal.api.exporting import ListOptions
from twinledger.portal.api.responses import (
    ProofOptions,
    describe,
    entity_tag,
    json_answer,
    json_text,
    warnings_header,
)
from twinledger.portal.api.tables import OWN_NAME, Column, Kind, fields, time_columns
from twinledger.portal.signing.actions.merging import document_of

router: Final = APIRouter(tags=["Twins"])

_OWN_COLUMNS: Final = fields(
    id=Kind.TEXT, model=Kind.TEXT, owner=Kind.TEXT, version=Kind.INTEGER, retired=Kind.BOOLEAN
)
_CUSTODIAN: Final = Column(filters.CUSTODIAN, Kind.TEXT, attrgetter("custodian"))
_LEG_COLUMNS: Final = (
    *fields(member=Kind.TEXT),
    *time_columns("from", attrgetter("from_us")),
    *time_columns("to", attrgetter("to_us")),
    *fields(**dict.fromkeys(("kind", "giver", "note", "reservation", "photo"), Kind.TEXT)),
    *fields(container=Kind.TEXT, exact=Kind.BOOLEAN),
    Column("report", Kind.TEXT, lambda leg: leg.report and leg.report.kind),
    Column("authors", Kind.TEXT, lambda leg: " ".join(leg.origin.authors)),
    Column("height", Kind.INTEGER, attrgetter("origin.height")),
)
_HISTORY_COLUMNS: Final = (
    Column("version", Kind.INTEGER, attrgetter("update.version")),
    Column("height", Kind.INTEGER, attrgetter("update.origin.height")),
    *time_columns("block_time", attrgetter("update.origin.block_time_us")),
    *time_columns("observed_at", attrgetter("update.origin.observed_at_us")),
    Column("authors", Kind.TEXT, lambda entry: " ".join(entry.update.origin.authors)),
    Column("transaction_id", Kind.TEXT, lambda entry: entry.update.origin.transaction_id.hex()),
    Column("sentence", Kind.TEXT, attrgetter("sentence")),
    Column("operation", Kind.TEXT, lambda entry: json_text(entry.update.operation)),
    Column("withheld", Kind.BOOLEAN, attrgetter("update.withheld")),
)


@router.get("/twins", **describe(Page[ListedTwin], files=True), openapi_extra=FILTERS)
async def list_twins(
    asker: FilteringAsker,
    options: ListOptions,
    sort: Annotated[
        str, Query(description="`id` or a path; `-` before it reverses.", examples=["-pressure"])
    ] = "id",
    columns: Annotated[
        str | None,
        Query(
            description="The paths whose values to include, separated by commas. By default those"
            " that are filtered or sorted by. In a file, `id:name` adds the twins' own names, and"
            " `twin:custodian` their custodians.",
            examples=["pressure,flow"],
        ),
    ] = None,
    all_columns: AllColumns = False,
    at: At = None,
) -> Response:
    """Returns the twins that match a filter."""
    where = asker.where
    if where.as_value or any(condition.as_path for condition in where.conditions):
        where = await asker.ask_at(at, selecting.resolved, where)
    named = [condition.path for condition in where.conditions]
    named += [] if sort.removeprefix("-") == "id" else [sort.removeprefix("-")]
    paths = list(dict.fromkeys(named if columns is None else filter(None, columns.split(","))))
    own = (*_OWN_COLUMNS, *(column for column in (OWN_NAME, _CUSTODIAN) if column.name in paths))
    paths = [path for path in paths if path not in (OWN_NAME.name, _CUSTODIAN.name)]
    table = (*own, *_value_columns(paths), *_unit_columns(paths if all_columns else ()))
    shows_units = all_columns or options.form == "json"
    page = partial(
        twins.page,
        where=asker.where,
        sort=sort,
        columns=paths,
        shows_units=shows_units,
        is_file=options.form != "json",
        requires_columns=True,
    )
    return await options.answer(asker, "twins", table, page, at)


def _unit_columns(paths: Sequence[str]) -> list[Column]:
    def cell(path: str, twin: ListedTwin) -> str:
        return twin.values[path].unit if path in twin.values else ""

    return [Column(f"{path}:unit", Kind.TEXT, partial(cell, path)) for path in paths]


def _value_columns(paths: Sequence[str]) -> list[Column]:
    def cell(path: str, twin: ListedTwin) -> object:
        return twin.values[path].value if path in twin.values else None

    taken = {column.name for column in _OWN_COLUMNS}
    return [
        Column(f"{path}:value" if path in taken else path, Kind.VALUE, partial(cell, path))
        for path in paths
    ]


@router.get("/twins/{twin}", **describe(TwinDetail, proof=True))
async def get_twin(
    asker: Asker, options: ProofOptions, twin: TwinId, at: At = None, time: Time = None
) -> Response:
    """Returns all that you may read of a twin. Its `ETag` is its version.

    A proof covers its own fields, values and outgoing relationships, but not incoming ones, units,
    rules, its custodian and private samples. That of an old height may take a minute.
    """
    if options.wanted and time is not None:
        detail = "no block holds a whole twin by its devices' clocks; use at, or prove one value"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if options.wanted:
        at = str(await _provable_height(asker, at)) if at else None
    whole = await asker.ask_at(at, twins.get, twin, time_us=time_of("time", time))
    prove = partial(proving.prove_twin, asker.mirror, asker.identity, twin, whole.height)

    def with_sections() -> Any:
        sections = document_of((value.key, value.value) for value in whole.properties)
        return to_json(whole) | {name: value_to_json(section) for name, section in sections.items()}

    response = await options.answer(await asyncio.to_thread(with_sections), twin, prove)
    if time is None:
        response.headers["ETag"] = entity_tag(whole.version)
    return response


@router.get("/twins/{twin}/values/{path:path}", **describe(Value, proof=True))
async def get_value(
    asker: Asker,
    options: ProofOptions,
    twin: TwinId,
    path: ValuePath,
    at: At = None,
    time: Time = None,
    claim: Annotated[
        Literal["property"] | None,
        Query(description="Prove that it was the value at `at`, and disclose no other value."),
    ] = None,
) -> Response:
    """Returns one property, a field of it, or the last sample of a series.

    The proof of a current value discloses nothing else. That of an earlier one is usually the
    transaction that wrote it, unless you ask for `claim=property`, which may take a minute. A
    private value is there for its readers, without a proof. That of a private sample has its hour.
    """
    if claim and (time is not None or not options.wanted):
        raise LedgerError(Code.BAD_REQUEST, "claim goes with proof or format, and not with time")
    height = await _provable_height(asker, at) if claim or (at and options.wanted) else None
    at = at if height is None else str(height)
    value, notes = await asker.ask_at(at, _value_at, twin, path, time_of("time", time))
    if isinstance(value, path_values.Field) and options.wanted:
        detail = f"{value.whole.path} was written whole, so only all of it has a proof"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if value is None:
        raise LedgerError(Code.PROPERTY_NOT_FOUND, f"{path} of {twin}")
    if isinstance(value, Content):
        if options.wanted:
            detail = f"of a private value a mirror proves only the update, {value.number}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        return await json_answer(await _private_value(asker, value))

    async def prove() -> Proof:
        asked = (asker.mirror, asker.identity, twin, value)
        if claim and height is not None:
            return (await response_verification.for_value_at(*asked, height)).proof
        return (await response_verification.for_value(*asked)).proof

    response = await options.answer(value, f"{twin}-{path}", prove)
    response.headers.update(warnings_header(notes))
    return response


def _value_at(
    view: View, twin: str, path: str, time_us: int | None
) -> tuple[Value | Content | None, tuple[str, ...]]:
    value = details.one_value(view, twin, filters.keys_of(path), time_us=time_us)
    value = value or path_values.of_twin(view, twin, path, time_us)
    return value, details.last_sample_warnings(view, twin, path, time_us, has_value=bool(value))


async def _provable_height(asker: ApiRequest, at: str | None) -> int:
    """Returns the height of `at`, or the newest. For a missing one, PRUNED names who has it."""
    height = await asker.height(at)

    def check(view: View) -> int:
        if height is None:
            return view.height
        with suppress_codes(Code.PRUNED):
            return view.at(height).height
        raise not_in_archive(view, height)

    return await asker.ask(check)


async def _private_value(asker: ApiRequest, record: Content) -> Value:
    detail = await contents.open_one(asker.mirror, asker.identity, record)
    if detail.mismatch:  # a `Value` could not say so
        raise LedgerError(Code.MODEL_VIOLATION, f"{record.reference}; it is under contents/")
    time_us = record.origin.effective_time_us
    return Value(
        record.path, detail.value, time_us, record.number, record.origin, detail.unit, detail.label
    )


@router.get("/twins/{twin}/evidence", **describe(CaseNotes, proof=True))
async def get_evidence(
    asker: Asker,
    options: ProofOptions,
    twin: TwinId,
    start: From = None,
    to: To = None,
    values: Annotated[
        list[str] | None,
        Query(
            description="Properties and series, between commas. By default all but private ones."
        ),
    ] = None,
    with_parts: Annotated[bool, Query(description="Include the directly related twins.")] = False,
    relationship: Annotated[
        list[str] | None, Query(description="Include only the twins related by these names.")
    ] = None,
    max_kb: Annotated[
        int, Query(ge=KILOBYTES_MIN, le=KILOBYTES_MAX, description="The size of the file.")
    ] = KILOBYTES,
    alarm: Annotated[
        str | None,
        Query(min_length=1, description="Show who had the twin during this alarm, and how long."),
    ] = None,
) -> Response:
    """Makes one file of evidence for a dispute, and returns what it discloses and leaves out.

    `proof=true` adds the file. With `format=proof` the header `Twinledger-Warnings` has what is
    left out. It may take a minute.
    """
    if values and not split_names(values):
        raise LedgerError(Code.BAD_REQUEST, "values names nothing; leave it out to get all values")
    from_us = time_of("from", start)
    to_us = time_of("to", to)
    names = split_names(values or ())
    links = split_names(relationship or ())
    request = CaseRequest(twin, from_us, to_us, names, with_parts, links, max_kb, alarm or "")
    case = await make_case(asker.mirror, asker.identity, request)
    proof = case.proof if options.wanted else None
    response = await options.proven(case.notes, case.file_stem, proof)
    if options.as_file:
        response.headers.update(warnings_header(case.notes.left_out))
    return response


@router.get("/twins/{twin}/custody", **describe(Page[custody.Leg], files=True))
async def list_legs(asker: Asker, options: ListOptions, twin: TwinId, at: At = None) -> Response:
    """Returns who had a twin's thing from when to when, the present custodian first."""
    page = partial(custody.of_twin, twin_id=twin)
    return await options.answer(asker, f"{twin}-custody", _LEG_COLUMNS, page, at)


@router.get("/twins/{twin}/history", **describe(Page[HistoryEntry], files=True))
async def list_updates(asker: Asker, options: ListOptions, twin: TwinId, at: At = None) -> Response:
    """Returns a twin's updates, the newest first."""
    page = partial(history.of_twin, twin_id=twin)
    return await options.answer(asker, f"{twin}-history", _HISTORY_COLUMNS, page, at)


@router.get("/twins/{twin}/history/{version}", **describe(HistoryEntry, proof=True))
async def get_update(
    asker: Asker,
    options: ProofOptions,
    twin: TwinId,
    version: Annotated[int, Path(description="The twin's version after it.", examples=[1])],
) -> Response:
    """Returns one update of a twin. Its proof is that of its whole transaction."""
    entry = await asker.ask(history.of_version, twin, version)

    async def prove() -> Proof:
        return (await response_verification.for_update(asker.mirror, asker.identity, entry)).proof

    return await options.answer(entry, f"{twin}-version-{version}", prove)


@router.get("/quantities", **describe(list[Quantity]), openapi_extra=FILTERS)
async def list_quantities(asker: FilteringAsker) -> Response:
    """Returns the properties and series that the twins of a filter have, with their units."""
    quantities = await asker.ask(facets.quantities, asker.where)
    notes = await asker.ask(warnings.of_filter, asker.where, is_empty=not quantities)
    response = await json_answer(quantities)
    response.headers.update(warnings_header(notes))
    return response


@router.get("/models-in-use", **describe(list[ModelInUse]))
async def list_models_in_use(asker: Asker) -> Response:
    """Returns the models and free labels that twins have, the most used first."""
    return await json_answer(await asker.ask(facets.models_in_use))
