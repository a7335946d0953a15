"""Chooses how a file of samples is read, by the twin's model or by what its series holds."""

from dataclasses import replace

from twinledger.bulk.readings.file_samples import SampleFile
from twinledger.bulk.readings.sources import SampleSource
from twinledger.client.plans.writer import Writer
from twinledger.client.samples import Samples
from twinledger.client.wire import PropertyValue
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


async def fitted_file(
    writer: Writer,
    twin_id: str,
    series: str,
    source: SampleSource,
    *,
    force: bool = False,
    refuses_codes: bool = False,
) -> SampleFile:
    """Returns the samples of a file as a series takes them.

    This is not left to the plan. Otherwise a repeated import would not know its samples again.
    With `force`, a writer who may not read the twin records the numbers as they are written.
    With `refuses_codes`, a value such as 0071 is a number only if a model or the file shows that.
    """
    if any(reading.units for reading in source.readings()):
        await writer.session.linearize(None)  # the node may not know the twin's newest model
    models, twin = writer.planner.models, None
    with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):  # the import explains these
        twin = await writer.reads.twin(twin_id, None)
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
        file = _read_by_model(source, model, series)
    else:
        last = next((own.value for own in twin.series if own.name == series), None)
        file = _read_by_last_value(source, last)
        if refuses_codes:
            _check_codes(file, holds_text=isinstance(last, str))
    model_unit = model.unit_of(Slot.SERIES, series) if model else ""
    units = dict.fromkeys(file.units.values())
    endings = [unit_note(unit_under(series, unit), model_unit) for unit in units]
    notes = [f"{path_name(series)} {ending}" for ending in endings if ending]
    return replace(file, notes=[*file.notes, *notes])


def _check_codes(file: SampleFile, *, holds_text: bool) -> None:
    """Refuses a number that may be a code, or a version if the series `holds_text`."""
    has_unit = not all(map(is_mere_word, file.units.values()))
    if not holds_text and (has_unit or may_be_padding(file.numerals)):
        return
    for line, text, value in zip(file.lines, file.texts, file.values, strict=True):
        if not isinstance(value, str) and is_in_doubt(text, value, is_measured=not holds_text):
            detail = f"{file.name}, line {line}: {excerpt(text)}"
            raise LedgerError(Code.NUMBER_AMBIGUOUS, detail, next_step="Add --text or --number.")


def _read_by_model(source: SampleSource, model: ResolvedModel, series: str) -> SampleFile:
    if model.word_kind(Slot.SERIES, series):
        file = replace(source, as_text=True).usual()
        texts = file.texts if source.as_text else [*map(_unquoted, file.texts)]
        values: list[PropertyValue] = [*texts]
    else:
        file = source.usual()
        texts = [""] * len(file.texts) if source.as_text else file.texts
        values = file.values[:]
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


def _read_by_last_value(source: SampleSource, last: PropertyValue) -> SampleFile:
    """Returns the reading that suits a series without a model, given its last value."""
    if isinstance(last, str) and source.plain and not source.plain.has_small_times:
        return source.plain if source.plain.words else source.usual()
    file = source.usual()
    if isinstance(last, str):
        pairs = zip(file.texts, file.values, strict=True)
        values = [
            text if type(value) is bool and text not in ("true", "false") else value
            for text, value in pairs
        ]
        if values != file.values:
            note = f"{file.name}: words for booleans are read as texts, which the series holds"
            return replace(file, values=values, notes=[*file.notes, note])
    elif type(last) in (int, float):
        gaps = [word for word in file.words.values() if word.lower() in GAPS_AMONG_NUMBERS]
        if len(gaps) == len(file.lines) and not source.as_text:
            detail = f"{file.name} has no samples, only gaps; --text reads words as texts"
            raise LedgerError(Code.BAD_REQUEST, detail)
    return file


def with_recorded_words(file: SampleFile, source: SampleSource, known: Samples) -> SampleFile:
    """Returns a file in which a word such as True is a text wherever it is recorded as one."""
    words = source.plain.words if source.plain else {}
    recorded = {(time_us, value) for time_us, value in known if isinstance(value, str)}
    rows = zip(file.lines, file.times_us, file.values, strict=True)
    values = [
        words[line] if (time_us, words.get(line)) in recorded else value
        for line, time_us, value in rows
    ]
    return replace(file, values=values)
