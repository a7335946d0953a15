"""The results of an Observation, and which of them are samples of a series."""

import re
import sys
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.records import SAMPLE_MAGNITUDE_MAX
from twinledger.plugins.fhir.documents.elements import (
    DAY,
    microseconds,
    objects,
    part,
    text,
    wrong_type,
)

STATUSES: Final = {
    "unknown": 0,
    "registered": 0,
    "preliminary": 1,
    "final": 2,
    "amended": 3,
    "corrected": 3,
    "cancelled": 4,
    "entered-in-error": 4,
}
"""The statuses of an Observation, each with its rank in the life of a result."""
AMENDED: Final = STATUSES["amended"]
ABSENT: Final = "have a dataAbsentReason"

_LOINC: Final = "http://loinc.org"
_UCUM: Final = "http://unitsofmeasure.org"
_MONTH_OR_YEAR: Final = re.compile(r"[0-9]{4}(-(0[1-9]|1[0-2]))?")
_EARLIEST_US: Final = 365 * DAY_US
_EXACT_MAX: Final = 2**53
_TEXT_LENGTH_MAX: Final = 2_000


class Measure(NamedTuple):
    """The meaning of one series. Results that differ in any of this never share a series.

    Attributes:
        code: The codes as SYSTEM|CODE: those of LOINC, or else all, or else the text.
        panel: The codes of the Observation, in the same form, if the result is a component.
        unit: The code of UCUM, or else SYSTEM|CODE, or else the text in quotes. It may be empty.
        time: `day` if only the day is known; else empty.
    """

    code: str
    panel: str
    unit: str
    time: str


class Result(NamedTuple):
    """The value of an Observation or of a component.

    Attributes:
        exclusion: Why it is no sample, as the end of "results that ..."; else empty.
        measure: Its series, if it is a sample.
        display: The name of its code for people.
        time_us: Its time.
        value: Its number.
    """

    exclusion: str
    measure: Measure | None = None
    display: str = ""
    time_us: int = 0
    value: float = 0


def results_of(content: dict[str, Any], json: str) -> tuple[Result, ...]:
    """Returns the results of an Observation, which is also given as text."""
    if text(content, "status") not in STATUSES:
        raise ValueError("the Observation lacks a valid status")
    if not part(content, "code"):
        raise ValueError("the Observation lacks a code")
    text(content, "issued")
    time_us, precision = _time(content)
    exclusion = _exclusion(content, json, time_us)
    results = []
    for element, panel in _parts_with_values(content):
        value = _number(element)
        quantity = part(element, "valueQuantity")
        code, display = _concept(part(element, "code"))
        measure = Measure(code, panel, _unit(quantity), precision)
        if own := exclusion or _own_exclusion(element, value, measure):
            results.append(Result(own))
        else:
            results.append(Result("", measure, display, time_us or 0, value or 0))
    return tuple(results)


def is_void(content: dict[str, Any]) -> bool:
    """Returns whether an Observation is cancelled or entered in error."""
    return STATUSES[content["status"]] > AMENDED


def _parts_with_values(content: dict[str, Any]) -> Iterator[tuple[dict[str, Any], str]]:
    """Yields each part that has a value or says why not, with its `Measure.panel`."""
    panel = _concept(content["code"])[0]
    for element in (content, *objects(content, "component")):
        count = sum(key.startswith("value") for key in element)
        if count > 1:
            raise ValueError("a result has several values")
        if count or "dataAbsentReason" in element:
            yield element, "" if element is content else panel


def _exclusion(content: dict[str, Any], json: str, time_us: int | None) -> str:
    if is_void(content):
        return "are cancelled or entered in error"
    if '"modifierExtension":' in json or "implicitRules" in content:
        return "have a modifierExtension or implicitRules"
    if "focus" in content:
        return "have another focus than their subject"
    if time_us is None:
        return "have no day or instant"
    return "are from before 1971" if time_us < _EARLIEST_US else ""


def _own_exclusion(result: dict[str, Any], value: float | None, measure: Measure) -> str:
    if "dataAbsentReason" in result:
        return ABSENT
    if value is None:
        return "are no single number"
    if "comparator" in part(result, "valueQuantity"):
        return "have a comparator, such as <5"
    if abs(value) > (_EXACT_MAX if type(value) is int else SAMPLE_MAGNITUDE_MAX):
        return "are too large"
    if not measure.code or max(map(len, measure)) > _TEXT_LENGTH_MAX:
        return "have no usable code or unit"
    return ""


def _number(result: dict[str, Any]) -> float | None:
    quantity = part(result, "valueQuantity")
    if "value" not in quantity and "valueInteger" not in result:
        return None
    if type(value := quantity.get("value", result.get("valueInteger"))) is int:
        return value
    if not isinstance(value, float):
        raise wrong_type("value")
    return float(value)


def _time(content: dict[str, Any]) -> tuple[int | None, str]:
    """Returns the time of a result, which for a period is its start, and `Measure.time`."""
    if sum(key.startswith("effective") for key in content) > 1:
        raise ValueError("the Observation has several effective times")
    period = part(content, "effectivePeriod")
    time = text(content, "effectiveDateTime") or text(content, "effectiveInstant")
    time = time or text(period, "start") or text(period, "end")
    if not time or _MONTH_OR_YEAR.fullmatch(time):
        return None, ""
    if (time_us := microseconds(time)) is None:
        raise ValueError("the effective time is not valid; write it as 2026-03-01T08:00:00+01:00")
    return time_us, "day" if DAY.fullmatch(time) else ""


def _concept(concept: dict[str, Any]) -> tuple[str, str]:
    """Returns `Measure.code` and `Result.display`. Both repeat often, so they share memory."""
    codings = [item for item in objects(concept, "coding") if text(item, "code")]
    codings = [coding for coding in codings if text(coding, "system") == _LOINC] or codings
    codes = sorted({f"{text(coding, 'system')}|{coding['code']}" for coding in codings})
    displays = (text(concept, "text"), *(text(coding, "display") for coding in codings))
    display = next(filter(None, displays), "")[:_TEXT_LENGTH_MAX]
    return sys.intern(" ".join(codes) or text(concept, "text")), sys.intern(display)


def _unit(quantity: dict[str, Any]) -> str:
    system, code, words = (text(quantity, key) for key in ("system", "code", "unit"))
    if code:
        return code if system == _UCUM else f"{system}|{code}"
    return words and f'"{words}"'
