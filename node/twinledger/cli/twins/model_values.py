"""What a twin's model adds to the commands: units, and the meaning of typed values."""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from twinledger.cli.shell.arguments import parse_time, value_of
from twinledger.client import Code, Ledger, LedgerError, Section, Timestamp, Twin
from twinledger.twins.models import CompiledModel, compile_model, read_model
from twinledger.twins.models.describing import all_parts, unit_at
from twinledger.twins.models.records import CHECKED_PREFIX

_SECTIONS: Final = {"values": Section.REPORTED, "desired": Section.DESIRED}
"""The arguments that hold texts of the form PATH=VALUE."""


async def units_of(ledger: Ledger, twin: Twin) -> dict[str, str]:
    """Returns a space and the unit for each property and series that has one, by path."""
    paths = [*(each.path for each in twin.properties), *(each.name for each in twin.series)]
    if not twin.model.startswith(CHECKED_PREFIX) or not paths:
        return {}
    models = {key: each.model for key, each in (await ledger.models.resolve(twin.model)).items()}
    parts = {each.path: each for each in all_parts(twin.model, models)}
    return {path: f" {unit}" for path in paths if (unit := unit_at(parts, path))}


async def fitted_to_model(ledger: Ledger, arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a command's arguments with each PATH=VALUE in the form that the model needs.

    They stay as they are if the caller may not read which model the twin has.
    """
    if not any(arguments.get(name) for name in _SECTIONS):
        return dict(arguments)
    try:
        model_id = arguments.get("model") or (await ledger.twins.get(arguments["twin_id"])).model
    except LedgerError as error:
        if error.code is not Code.TWIN_NOT_FOUND:
            raise
        return dict(arguments)
    compiled: dict[str, CompiledModel] = {}
    for key, record in (await ledger.models.resolve(model_id)).items():
        compiled[key] = compile_model(read_model(record.model), compiled.get)
    return dict(arguments) | {
        name: tuple(_fitted(compiled[model_id], section, each) for each in arguments[name])
        for name, section in _SECTIONS.items()
    }


def _fitted(model: CompiledModel, section: Section, assignment: str) -> str:
    """Returns PATH=VALUE in the first form that the model allows, or else unchanged."""
    path, _, text = assignment.partition("=")
    for form in _forms(text):
        try:
            model.property_type(section, path).conform(value_of(form))
        except LedgerError as error:
            if error.code is not Code.MODEL_VIOLATION:
                raise
        else:
            return f"{path}={form}"
    return assignment


def _forms(text: str) -> Iterator[str]:
    """Yields a value as it was typed, as a text, and as a time in the form of RFC 3339."""
    yield text
    value = value_of(text)
    if isinstance(value, int | float):  # not null, which is an attempt to delete
        yield json.dumps(text)
    if isinstance(value, str):
        with suppress(ValueError, OverflowError):  # it is no time
            time_us, zoneless = parse_time(value)
            if not zoneless:
                yield Timestamp(time_us).isoformat()
