"""A public twin in its model's words, and in the visitor's language where the model has it.

The texts of values follow the rules by which Verify compares them with the proof
(``static/verify.js``). So a word that stands for a value keeps the value's own text beside it.
"""

import math
import re
import struct
import unicodedata
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.escapes import relationship_name, segment_name, twin_name
from twinledger.core.proofs.wording import phrases, units
from twinledger.core.twins.models.describing import part_at
from twinledger.core.twins.models.family import short_name
from twinledger.mirror.reading.models import labels_at, schema_at
from twinledger.portal.public.content import PublicTwin, PublicValue, Status
from twinledger.v1.model_pb2 import Labels

NOTHING_PUBLISHED: Final = "Its owner has published no details here"
MISSING: Final = {
    Status.NOT_RECORDED: "not recorded",
    Status.TOO_LARGE: "too large for this page",
    Status.OTHER_FORM: "recorded, but not on this page",
}
"""Verify knows these texts, and takes any other that it cannot check for a difference."""
ABOUT: Final = "\N{ALMOST EQUAL TO}"
_HEADLINE_VALUES: Final = 3
_HEADLINE_TEXT_MAX: Final = 32
_LABEL_MAX: Final = 60
_LANGUAGES_MAX: Final = 4
_LANGUAGE: Final = re.compile(r"\s*([a-z]{2,3}(?:-[a-z0-9]{1,8}){0,2})\s*(?:;\s*q=([01][.0-9]*))?")
_DECIMAL_COMMA: Final = re.compile(
    "(?!de-(ch|li)|it-ch|es-(419|do|gt|hn|mx|ni|pa|pe|pr|sv|us))"
    "(af|az|be|bg|bs|ca|cs|da|de|el|es|et|eu|fi|fr|gl|hr|hu|hy|id|is|it|ka|kk|lt|lv|mk|nb|nl|nn|no"
    "|pl|pt|ro|ru|sk|sl|sq|sr|sv|tr|uk|uz|vi)(-.*)?"
)
_HIDDEN_CATEGORIES: Final = ("Cc", "Cf", "Cs", "Zl", "Zp")
_HARMLESS: Final = "\t\n\r\N{ZERO WIDTH NON-JOINER}\N{ZERO WIDTH JOINER}"
_NO_NOUN: Final = re.compile(
    r"(is|are|was|has|can|no|not|in|on|under|needs) .*|.*(ed|ive|ble|ful|ant|ous|less)"
    r"|ok|open|safe|valid|ready|new|online|original|genuine|fit|sold|stolen|broken|on|off"
)
"""Labels before which "no" would be bad English."""

Keys = Sequence[str | int]


class Text(NamedTuple):
    """A value for people.

    Attributes:
        text: The value itself, or a word for it.
        unit: The symbol of its unit; may be empty.
        stands_for: If `text` is a word, the value itself.
        is_rounded: Whether `text` is a number that lacks some of the value's digits.
        has_decimal_comma: Whether `text` is a number with a comma for its point.
    """

    text: str
    unit: str = ""
    stands_for: str | None = None
    is_rounded: bool = False
    has_decimal_comma: bool = False

    def __str__(self) -> str:
        text = f"{self.text} {self.unit}" if self.unit else self.text
        return ABOUT + text if self.is_rounded else text


def languages_of(accept_language: str) -> tuple[str, ...]:
    """Returns the first languages of an Accept-Language header in lower case, by preference."""
    matches = filter(None, map(_LANGUAGE.fullmatch, accept_language[:200].lower().split(",")))
    entries = (match.groups() for match in matches)
    weighted = [((weight or "1").rstrip("0."), language) for language, weight in entries]
    weighted.sort(key=lambda pair: pair[0], reverse=True)
    return tuple(language for weight, language in weighted if weight)[:_LANGUAGES_MAX]


def visible(text: str, length_max: int | None = None) -> str:
    """Returns a text without characters that hide or reorder others, and cut to a length."""
    if length_max is not None and len(text) > length_max:
        text = text[: length_max - 1] + "…"
    return "".join(
        "\ufffd"
        if character not in _HARMLESS and unicodedata.category(character) in _HIDDEN_CATEGORIES
        else character
        for character in text
    )


def legible_name(twin_id: str) -> str:
    """Returns a twin's own name, or its id if the name has invisible characters."""
    name = twin_name(twin_id)
    return name if visible(name) == name else twin_id


@dataclass(frozen=True, slots=True)
class Words:
    """The words for one twin. Where its model has none, the technical name stands in."""

    twin: PublicTwin
    languages: tuple[str, ...] = ()

    @property
    def kind(self) -> str:
        """`Battery pack`, or else `Pack` for ``dtmi:maker:Pack;1``."""
        name = short_name(self.twin.record.model)
        return self._display_name(self.twin.model.labels) or visible(name, _LABEL_MAX)

    @property
    def name(self) -> str:
        """The twin's own name."""
        return legible_name(self.twin.record.twin_id)

    def headline(self) -> str:
        """Returns `Battery pack, state of health 83 %, no recall`: the first short values."""
        simple = [
            value
            for value in self.twin.values
            if value.status in (Status.RECORDED, Status.NOT_RECORDED)
            and not isinstance(value.value, list | dict | bytes)
            and not (isinstance(value.value, str) and len(value.value) > _HEADLINE_TEXT_MAX)
        ]
        kind = f"{self.kind}, retired" if self.twin.record.retired else self.kind
        return ", ".join([kind, *map(self._phrase, simple[:_HEADLINE_VALUES])])

    def label(self, key: str) -> str:
        """Returns `State of health` for ``reported/soh``, and `Box / Length` for a field."""
        segments = key.split("/")[1:]
        names = [
            self._display_name(labels_at(self.twin.declared, segments[: end + 1]))
            or segment_name(segment)
            for end, segment in enumerate(segments)
        ]
        return visible(" / ".join(names), _LABEL_MAX + 20)

    def field_label(self, key: str, name: str) -> str:
        """Returns the label of an entry of the map at a key."""
        labels = labels_at(self.twin.declared, [*key.split("/")[1:], name])
        return self._display_name(labels) or visible(name, _LABEL_MAX)

    def relationship(self, name: str) -> str:
        """Returns a relationship's display name, or else `Fitted in` for ``fittedIn``."""
        spaced = re.sub(r"(?<=[a-z])(?=[A-Z])|_", " ", name).capitalize()
        own = relationship_name(name)
        return self._display_name(labels_at(self.twin.declared, [name])) or visible(
            spaced if own == name else own
        )

    def unit(self, key: str, keys: Keys = ()) -> str:
        """Returns the DTDL unit of a value, or of an entry in it; empty if it has none."""
        part, inner = part_at(self.twin.declared, key.partition("/")[2])
        return part.unit([*inner, *keys]) if part else ""

    def text(self, key: str, value: CanonicalValue, keys: Keys = ()) -> Text:
        """Returns the text of the value at a key, or of the entry at `keys` in it."""
        if word := self._enum_word(key.partition("/")[2], keys, value):
            return Text(word, stands_for=phrases.value(value))
        match value:
            case bool():
                return Text("yes" if value else "no")
            case None | "":  # "none" could be taken for "no"
                return Text("left empty", stands_for=phrases.value(value))
            case int() | float():
                return _number(value, self.unit(key, keys), comma=self._has_decimal_comma(key))
            case str():
                text = visible(value)
                return Text(text, stands_for=None if text == value else phrases.value(value))
            case _:
                return Text(phrases.value(value))

    def _phrase(self, value: PublicValue) -> str:
        label = self.label(value.key)
        is_english = self._is_english(value.key)
        if is_english and label.partition(" ")[0][1:].islower():
            label = label[0].lower() + label[1:]
        if value.status is not Status.RECORDED:
            return f"{label} {MISSING[value.status]}"
        text = self.text(value.key, value.value)
        if value.value is False and is_english and not _NO_NOUN.fullmatch(label.lower()):
            return f"no {label}"
        is_number = type(value.value) in (int, float) and text.stands_for is None
        return f"{label} {text}" if is_number else f"{label}: {text}"

    def _is_english(self, key: str) -> bool:
        """Returns whether a value's label is English. A technical name counts as such."""
        labels = labels_at(self.twin.declared, key.split("/")[1:])
        return not labels.display_name or self._chosen(labels)[0].partition("-")[0] == "en"

    def _has_decimal_comma(self, key: str) -> bool:
        """Returns whether a value's label is in a language of the visitor that writes 1,5."""
        labels = labels_at(self.twin.declared, key.split("/")[1:])
        language = self._chosen(labels)[0].partition("-")[0] if labels.display_name else ""
        own = next((tag for tag in self.languages if tag.partition("-")[0] == language), "")
        return _DECIMAL_COMMA.fullmatch(own) is not None

    def _enum_word(self, path: str, keys: Keys, value: CanonicalValue) -> str:
        for enum_value in schema_at(self.twin.declared, path, *keys).enum.values:
            if enum_value.value.HasField("int_value"):
                if type(value) is int and value == enum_value.value.int_value:
                    return self._display_name(enum_value.labels) or visible(
                        enum_value.name, _LABEL_MAX
                    )
            elif value == enum_value.value.string_value:
                return self._display_name(enum_value.labels)
        return ""

    def _display_name(self, labels: Labels) -> str:
        return visible(self._chosen(labels)[1], _LABEL_MAX) if labels.display_name else ""

    def _chosen(self, labels: Labels) -> tuple[str, str]:
        """Returns the language and the text of the display name that suits the visitor best."""
        texts = [(text.language.lower(), text.text) for text in labels.display_name]
        for wanted in (*self.languages, "en"):
            primary = wanted.partition("-")[0]
            alike = [(tag, text) for tag, text in texts if tag.partition("-")[0] == primary]
            if alike:
                return next(((tag, text) for tag, text in alike if tag == wanted), alike[0])
        return texts[0]


def _number(number: float, unit: str, *, comma: bool) -> Text:
    """Returns a number without the noise of 32 bits. Without a unit it may be a year or a code.

    Thousands are parted by a space, because a comma or a point there means a fraction to some.
    """
    text = f"{number:_}"
    is_rounded = False
    if isinstance(number, float):
        whole_digits = math.floor(math.log10(abs(number))) + 1 if number else 1
        text = f"{number:z_.{min(15, max(7, whole_digits + 2))}g}"
        is_rounded = number not in (float(text), _in_32_bits(float(text)))
    text = text.replace("_", "\N{NARROW NO-BREAK SPACE}" if unit else "")
    comma = comma and "." in text
    text = text.replace(".", ",") if comma else text
    return Text(text, units.symbol(unit), is_rounded=is_rounded, has_decimal_comma=comma)


def _in_32_bits(number: float) -> float:
    try:
        return float(struct.unpack("<f", struct.pack("<f", number))[0])
    except OverflowError:
        return number
