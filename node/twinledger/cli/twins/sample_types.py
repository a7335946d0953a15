"""Chooses how a file of samples is read, by the twin's model or by what its series holds."""

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from twinledger.cli.shell.arguments import value_of
from twinledger.cli.shell.sample_files import SampleFile, SampleSource
from twinledger.cli.twins.model_values import fitted_to_model
from twinledger.client import Ledger, PropertyValue, Samples
from twinledger.client.wire import from_message
from twinledger.exchange.tables.cells import GAPS_AMONG_NUMBERS
from twinledger.inputs.fitting import enum_values
from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.twins.models.describing import Part, part_at, parts_by_path
from twinledger.twins.models.records import CHECKED_PREFIX


def check_readable(source: SampleSource) -> None:
    """Raises the error of a file that no series could take, which needs no ledger."""
    try:
        source.usual()
    except LedgerError as error:
        try:
            replace(source, as_text=True).usual()
        except LedgerError:
            raise error from None


async def fitted_file(ledger: Ledger, typed: Mapping[str, Any], source: SampleSource) -> SampleFile:
    """Returns the samples of a file as the series in a command's arguments takes them."""
    twin = None
    with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):  # the import explains these
        twin = await ledger.twins.get(typed["twin_id"])
    if twin is None:
        return source.usual()
    name = typed["name"]
    if not twin.model.startswith(CHECKED_PREFIX):
        return _continuing(source, next((it.value for it in twin.series if it.name == name), None))
    parts = parts_by_path(twin.model, await ledger.models.resolve(twin.model))
    if kind := _word_kind(parts, name):
        file = replace(source, as_text=True).usual()
        texts = file.texts if source.as_text else map(_unquoted, file.texts)
        file = replace(file, values=[_int_or_name(it) if kind is int else it for it in texts])
    else:
        file = source.usual()
        first = {**typed, "sample": next(iter(file.numerals), None)}
        if file.numerals and await fitted_to_model(ledger, first) != first:
            file = file.as_texts()
    # Not left to the SDK, or a repeated import would not know its samples again.
    return replace(file, values=[enum_values(each, parts, name) for each in file.values])


def _word_kind(parts: Mapping[str, Part], name: str) -> type | None:
    """Returns str or int for the values of a series of strings or of an enum; None for others."""
    part, keys = part_at(parts, name)
    if part is None or part.kind != "telemetry":
        return None
    schema = part.quantity_at(keys).schema
    if not schema.HasField("complex"):
        return str if schema.standard == "string" else None
    values = part.model.schemas[schema.complex].enum.values
    return type(from_message(values[0].value)) if values else None


def _int_or_name(text: str) -> PropertyValue:
    return int(text) if re.fullmatch(r"[+-]?[0-9]{1,10}", text) else text


def _unquoted(text: str) -> str:
    """Removes JSON's quotes, in which `twin samples` prints texts."""
    return str(value_of(text)) if text.startswith('"') else text


def _continuing(source: SampleSource, last: PropertyValue) -> SampleFile:
    """Returns the reading that suits a series without a model, given its last value."""
    if isinstance(last, str) and source.plain and not source.plain.has_small_times:
        return source.plain if source.plain.words else source.usual()
    file = source.usual()
    if isinstance(last, str):
        pairs = zip(file.texts, file.values, strict=True)
        values = [it if type(v) is bool and it not in ("true", "false") else v for it, v in pairs]
        if values != file.values:
            note = f"{file.name}: words for booleans are read as texts, which the series holds"
            return replace(file, values=values, notes=[*file.notes, note])
    elif type(last) in (int, float):
        gaps = [each for each in file.words.values() if each.lower() in GAPS_AMONG_NUMBERS]
        if len(gaps) == len(file.lines) and not source.as_text:
            detail = f"{file.name} has no samples, only gaps; --text reads words as texts"
            raise LedgerError(Code.BAD_REQUEST, detail)
    return file


def with_recorded_words(file: SampleFile, source: SampleSource, known: Samples) -> SampleFile:
    """Returns a file in which a word such as True is a text wherever it is recorded as one."""
    words = source.plain.words if source.plain else {}
    recorded = {(time_us, value) for time_us, value in known if isinstance(value, str)}
    rows = zip(file.lines, file.times_us, file.values, strict=True)
    values = [words[it] if (at, words.get(it)) in recorded else v for it, at, v in rows]
    return replace(file, values=values)
