"""Chooses how a file of samples is read, by the twin's model or by what its series holds."""

from dataclasses import replace

from twinledger.cli.shell.sample_files import SampleFile, SampleSource
from twinledger.client import Ledger, PropertyValue, Samples
from twinledger.client.internal.writing import planner_of
from twinledger.core.inputs.cells import GAPS_AMONG_NUMBERS
from twinledger.core.inputs.digits import is_in_doubt, may_be_padding
from twinledger.core.inputs.findings import Finding
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.inputs.headers import is_mere_word, unit_under
from twinledger.core.inputs.units import SAME, quoted_unit, to_model, unit_note
from twinledger.core.inputs.values import read_value
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.untrusted import excerpt
from twinledger.system.warning import warn


def check_readable(source: SampleSource) -> None:
    """Raises the error of a file that no series could take, which needs no ledger."""
    try:
        source.usual()
    except LedgerError as error:
        try:
            replace(source, as_text=True).usual()
        except LedgerError:
            raise error from None


async def fitted_file(
    ledger: Ledger,
    twin_id: str,
    series: str,
    source: SampleSource,
    *,
    force: bool = False,
    refuses_codes: bool = False,
) -> SampleFile:
    """Returns the samples of a file as a series takes them.

    This is not left to the plan, or a repeated import would not know its samples again.
    With `force`, a writer who may not read the twin records the numbers as they are written.
    With `refuses_codes`, a value such as 0071 is a number only if a model or the file shows that.
    """
    if any(each.units for each in source.readings()):
        await ledger.linearize()  # the node may not know the twin's newest model
    models, twin = planner_of(ledger).models, None
    with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):  # the import explains these
        twin = await ledger.twins.get(twin_id)
    if twin is None:
        file = source.usual()
        if refuses_codes:
            _check_codes(file, holds_text=False)
        if (
            not all(map(is_mere_word, file.units.values()))
            and force
            and not source.mapping.strip_units
        ):
            unit = quoted_unit(next(iter(file.units.values())))
            text = (
                f"{file.name} is in {unit}, and is not converted: {twin_id} cannot be read. If its"
                " model has that unit, add --strip-units; otherwise ask for the right to read it."
            )
            warn([Finding("NOT_CHECKED", text, twin=twin_id, path=series)])
        return file
    if model := await models.get(twin.model):
        file = _modelled(source, model, series)
    else:
        last = next((it.value for it in twin.series if it.name == series), None)
        file = _continuing(source, last)
        if refuses_codes:
            _check_codes(file, holds_text=isinstance(last, str))
    model_unit = model.unit_of(Slot.SERIES, series) if model else ""
    notes = (
        unit_note(unit_under(series, each), model_unit)
        for each in dict.fromkeys(file.units.values())
    )
    return replace(file, notes=[*file.notes, *(f"{path_name(series)} {it}" for it in notes if it)])


def _check_codes(file: SampleFile, *, holds_text: bool) -> None:
    """Refuses a number that may be a code, or a version if the series `holds_text`."""
    has_unit = not all(map(is_mere_word, file.units.values()))
    if not holds_text and (has_unit or may_be_padding(file.numerals)):
        return
    for line, text, value in zip(file.lines, file.texts, file.values, strict=True):
        if not isinstance(value, str) and is_in_doubt(text, value, is_measured=not holds_text):
            detail = f"{file.name}, line {line}: {excerpt(text)}"
            raise LedgerError(Code.NUMBER_AMBIGUOUS, detail, next_step="Add --text or --number.")


def _modelled(source: SampleSource, model: ResolvedModel, series: str) -> SampleFile:
    if model.word_kind(Slot.SERIES, series):
        file = replace(source, as_text=True).usual()
        texts = file.texts if source.as_text else [*map(_unquoted, file.texts)]
        values: list[PropertyValue] = [*texts]
    else:
        file = source.usual()
        texts, values = [""] * len(file.texts) if source.as_text else file.texts, file.values[:]
    model_unit = model.unit_of(Slot.SERIES, series)
    for index, (line, text) in enumerate(zip(file.lines, texts, strict=True)):
        unit = file.units.get(line, "")
        try:
            values[index] = model.fit(Slot.SERIES, series, values[index], unit=unit, text=text)
        except LedgerError as error:
            # A mere misfit is left to the plan: an earlier model may have taken it already.
            if error.code is not Code.MODEL_VIOLATION or to_model(unit, model_unit) is not SAME:
                raise LedgerError(error.code, f"{file.name}, line {line}: {error.detail}") from None
    return replace(file, values=values)


def _unquoted(text: str) -> str:
    """Removes JSON's quotes, in which `twin samples` prints texts."""
    return str(read_value(text)) if text.startswith('"') else text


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
