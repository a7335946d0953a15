"""Units and typed values on the command line, by a twin's model."""

import json
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypeVar

from twinledger.cli.shell.arguments import assignments, value_of
from twinledger.cli.shell.numerals import digit_warnings, doubtful_numerals
from twinledger.client import (
    Code,
    Ledger,
    LedgerError,
    PropertyValue,
    Rejected,
    Section,
    Twin,
)
from twinledger.client.connection.warning import warn
from twinledger.inputs.fitting import RelationshipTypes, enum_values
from twinledger.ledger.deferred import deferred
from twinledger.ledger.errors import suppress_codes
from twinledger.ledger.json_form import value_to_json
from twinledger.twins.models import CompiledModel, ValueType, compile_model, read_model
from twinledger.twins.models.describing import Part, parts_by_path, unit_at
from twinledger.twins.models.records import CHECKED_PREFIX

if TYPE_CHECKING:
    from twinledger.cli.shell import sample_files
    from twinledger.inputs import times as typed_times
else:
    sample_files = deferred("twinledger.cli.shell.sample_files")
    typed_times = deferred("twinledger.inputs.times")

_SECTIONS: Final = {"values": Section.REPORTED, "desired": Section.DESIRED}
"""The arguments that hold texts of the form PATH=VALUE."""
_TYPES: Final[dict[str, Callable[[CompiledModel, str], ValueType | None]]] = {
    "sample": CompiledModel.series_type,
    "request": lambda model, name: model.command_types(name).request,
    "result": lambda model, name: model.command_types(name).response,
}
"""The arguments that hold one VALUE, for the series or command in the argument `name`."""
_KEEP_DIGITS: Final = """A text keeps its digits, and needs quotes: '"1.10"'."""
_Parse: TypeAlias = Callable[[str], Any]
_Result = TypeVar("_Result")


async def units_of(ledger: Ledger, twin: Twin) -> dict[str, str]:
    """Returns a space and the unit for each property and series that has one, by path."""
    paths = [*(each.path for each in twin.properties), *(each.name for each in twin.series)]
    paths += [each.path.partition("/")[2] for each in twin.opened]
    paths += [f"{each.name}/{key}" for each in twin.relationships for key in each.properties]
    if not twin.model.startswith(CHECKED_PREFIX) or not paths:
        return {}
    parts = parts_by_path(twin.model, await ledger.models.resolve(twin.model))
    return {path: f" {unit}" for path in paths if (unit := unit_at(parts, path))}


async def as_meant(
    ledger: Ledger,
    arguments: Mapping[str, Any],
    attempt: Callable[[Mapping[str, Any]], Awaitable[_Result]],
) -> _Result:
    """Tries a command's arguments as typed, and if the model refuses them, as it needs them.

    The model is read only after a misfit, so most writes need no read and no right to it.
    """
    await warn_of_digits(ledger, arguments)
    try:
        return await attempt(arguments)
    except Rejected as rejected:
        if rejected.code is not Code.MODEL_VIOLATION:
            raise
        meant = await fitted_to_model(ledger, arguments)
        if meant == arguments:
            raise
    return await attempt(meant)


async def warn_of_digits(ledger: Ledger, arguments: Mapping[str, Any]) -> None:
    """Warns of each value that loses digits as a number, unless the model says what it is."""
    if not _doubtful(arguments):
        return
    if is_typed := bool(await registered_model(ledger, arguments)):
        arguments = await fitted_to_model(ledger, arguments)
    for numeral in _doubtful(arguments):
        warn(digit_warnings([numeral], _KEEP_DIGITS, is_quantity=is_typed))


def _doubtful(arguments: Mapping[str, Any]) -> list[str]:
    texts = [each.partition("=")[2] for name in _SECTIONS for each in arguments.get(name, ())]
    texts += [arguments.get(name) or "" for name in ("request", "result")]
    return [numeral for text in texts for numeral in doubtful_numerals(text)]


async def registered_model(ledger: Ledger, arguments: Mapping[str, Any]) -> str | None:
    """Returns the model of a command's twin; None for a label, or if the caller may not know."""
    model_id: str | None = arguments.get("model")
    if model_id is None:
        with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
            model_id = (await ledger.twins.get(arguments["twin_id"])).model
    return model_id if model_id and model_id.startswith(CHECKED_PREFIX) else None


async def fitted_to_model(
    ledger: Ledger, arguments: Mapping[str, Any], *, strict: bool = False
) -> dict[str, Any]:
    """Returns a command's arguments with each value in the form that the model needs.

    They stay as they are if the twin has no model, or the caller may not read which. With `strict`,
    a property that fits in no form is refused with MODEL_VIOLATION.
    """
    meant = dict(arguments)
    if not any(arguments.get(name) for name in (*_SECTIONS, *_TYPES)):
        return meant
    try:
        model_id = arguments.get("model") or (await ledger.twins.get(arguments["twin_id"])).model
    except LedgerError as error:
        if error.code is not Code.TWIN_NOT_FOUND:
            raise
        return meant
    if not arguments.get("model") and not model_id.startswith(CHECKED_PREFIX):
        return meant
    model, parts = await _resolved(ledger, model_id)
    for name in _SECTIONS.keys() & arguments:
        meant[name] = tuple(
            _fitted_assignment(model, parts, _SECTIONS[name], each, strict) for each in meant[name]
        )
    for name in _TYPES.keys() & arguments:
        type_of = partial(_TYPES[name], model, arguments["name"])
        meant[name] = _fitted(
            type_of, meant[name], sample_files.sample_value if name == "sample" else value_of
        )
    return meant


async def relationship_properties(
    ledger: Ledger, twin_id: str, name: str, texts: Sequence[str]
) -> dict[str, PropertyValue]:
    """Returns a relationship's KEY=VALUE in the types that the model of its source gives them.

    The ledger checks them, but stores them as they are signed.
    """
    values = assignments(texts)
    model_id = await registered_model(ledger, {"twin_id": twin_id}) if values else None
    if model_id is None:
        await warn_of_digits(ledger, {"model": "", "values": texts})
        return values
    model, parts = await _resolved(ledger, model_id)
    types = RelationshipTypes(model, parts)
    for key, _, typed in (each.partition("=") for each in texts):
        named, text = enum_values(values[key], parts, f"{name}/{key}"), typed
        if named != values[key]:
            text = json.dumps(value_to_json(named))
        form = _fitted(partial(types.type_of, name, key), text)
        warn(digit_warnings(doubtful_numerals(form), _KEEP_DIGITS, is_quantity=True))
        values[key] = types.type_of(name, key).conform(value_of(form))
    return values


async def _resolved(ledger: Ledger, model_id: str) -> tuple[CompiledModel, dict[str, Part]]:
    compiled: dict[str, CompiledModel] = {}
    records = await ledger.models.resolve(model_id)
    for key, record in records.items():
        compiled[key] = compile_model(read_model(record.model), compiled.get)
    return compiled[model_id], parts_by_path(model_id, records)


def _fitted_assignment(
    model: CompiledModel, parts: Mapping[str, Part], section: Section, assignment: str, strict: bool
) -> str:
    path, equals, text = assignment.partition("=")
    if (named := enum_values(value_of(text), parts, path)) != value_of(text):
        text = json.dumps(value_to_json(named))
    form = _fitted(partial(model.property_type, section, path), text)
    if strict:
        model.property_type(section, path).conform(value_of(form))
    return path + equals + form


def _fitted(type_of: Callable[[], ValueType | None], text: str, parse: _Parse = value_of) -> str:
    """Returns a value in the first form that its type allows, or else unchanged."""
    for form in _forms(text, parse):
        with suppress_codes(Code.MODEL_VIOLATION):
            if value_type := type_of():
                value_type.conform(parse(form))
            return form
    return text


def _forms(text: str, parse: _Parse) -> Iterator[str]:
    """Yields a value as it was typed, as a text, and as a time in the form of RFC 3339."""
    yield text
    value = parse(text)
    if isinstance(value, int | float):  # not null, which is an attempt to delete
        yield json.dumps(text)
    if isinstance(value, str) and (time := typed_times.rfc_3339(value)):
        yield time
