"""The options that say how a table is read. They can be saved in a TOML file and used again."""

import difflib
import os
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from datetime import date, tzinfo
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple, TypeAlias

from twinledger.bulk.option_kinds import BY_KIND_OF_TABLE, REPEATABLE
from twinledger.bulk.records import Affixes
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import excerpt
from twinledger.system.files.text import plain_text
from twinledger.system.files.user_files import errors_naming, replace_file

if TYPE_CHECKING:
    from twinledger.core.inputs import unit_names
else:
    unit_names = deferred("twinledger.core.inputs.unit_names")

_SENSOR_RENAME: Final = lazy_pattern(r"(?s)(?>((?:.*?[ /])??\*(?: \[.*?\])?)=)(.*)\*(.*)")
"""A column such as u* is no pattern: its star does not stand alone."""
ALL_SHEETS: Final = "*"
MAPPING_BYTES_MAX: Final = 2**20

Options: TypeAlias = Mapping[str, Any]
"""The options of an import: those for tables, and others such as `skip_refused`."""


class SourceWithOptions(NamedTuple):
    """A source that is read with options of its own, instead of those of its import."""

    source: object
    options: Options


@dataclass(frozen=True, slots=True, kw_only=True)
class TableMapping:
    """How a table is read. Each field is named like its option; ``docs/tables.md`` explains them.

    A column is given by its header, or by its number from 1.
    """

    sheet: str | None = None
    encoding: str | None = None
    separator: str | None = None
    decimal: str | None = None
    header_row: int | None = None
    time: tuple[str, ...] = ()
    time_format: str | None = None
    zone: str | None = None
    start: str | None = None
    step: str | None = None
    intervals: str | None = None
    twin: str | None = None
    twin_column: str | None = None
    series: str | None = None
    series_column: str | None = None
    value_column: str | None = None
    column: tuple[str, ...] = ()
    ignore: tuple[str, ...] = ()
    text: tuple[str, ...] = ()
    number: tuple[str, ...] = ()
    strip_units: bool = False
    gap: tuple[str, ...] = ()
    tags: Path | None = None
    quality: str | None = None
    good: tuple[str, ...] = ()
    id: str | None = None
    model: str | None = None
    model_column: str | None = None
    relate: tuple[str, ...] = ()
    split: str | None = None
    source_column: str | None = None
    name_column: str | None = None
    target_column: str | None = None
    relationship: str | None = None
    unit: tuple[str, ...] = ()
    rename: tuple[str, ...] = ()
    table: tuple[str, ...] = ()
    combine: str | None = None
    group_by: tuple[str, ...] = ()
    convert: tuple[str, ...] = ()
    parts: str | None = None
    label: tuple[str, ...] = ()
    sum: tuple[str, ...] = ()
    totals: str | None = None
    profile_zone: str = ""
    """No option: the zone of the profile. Unlike `zone`, it yields to what a table states."""

    @classmethod
    def of(cls, options: Mapping[str, object]) -> "TableMapping":
        """Returns the mapping of loosely typed options. None stands for one that is not given.

        Raises:
            LedgerError: BAD_REQUEST for an unknown option or a wrong type.
        """
        given = {}
        for written, value in options.items():
            key = written.replace("-", "_")
            if key not in _DEFAULTS:
                nearest = difflib.get_close_matches(key, _DEFAULTS, n=1)
                hint = f"; did you mean {nearest[0]}?" if nearest else ""
                raise LedgerError(Code.BAD_REQUEST, f"there is no option {excerpt(written)}{hint}")
            if value is not None:
                given[key] = _converted(key, value)
        return cls(**given)

    @classmethod
    def among(cls, options: Mapping[str, object]) -> "TableMapping":
        """Returns the mapping of those of an import's options that are for tables."""
        return cls.of({key: value for key, value in options.items() if key in _DEFAULTS})

    def of_files(self) -> "TableMapping":
        """Returns what a reader gets: without a register, the model is that of samples' twins."""
        return self if self.id else replace(self, model=None)

    @classmethod
    def load(cls, path: Path) -> "TableMapping":
        """Reads a saved mapping. A relative path of `tags` starts at the file's folder.

        Raises:
            LedgerError: BAD_REQUEST, naming the file.
        """
        with errors_naming(path, Code.BAD_REQUEST), path.open("rb") as file:
            raw = file.read(MAPPING_BYTES_MAX + 1)
        mapping = cls.parse(raw, str(path))
        return replace(mapping, tags=mapping.tags and path.resolve().parent / mapping.tags)

    @classmethod
    def parse(cls, raw: bytes, name: str) -> "TableMapping":
        """Reads the bytes of a saved mapping, or raises BAD_REQUEST with its name."""
        if len(raw) > MAPPING_BYTES_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"{name} is too large to be a mapping")
        try:
            return cls.of(tomllib.loads(plain_text(raw).decode()))
        except (ValueError, RecursionError) as error:
            detail = f"{name} is not a mapping in TOML: {error}"
            raise LedgerError(Code.BAD_REQUEST, detail) from None
        except LedgerError as error:
            raise LedgerError(error.code, f"{name}: {error.detail}") from None

    def save(self, path: Path) -> None:
        """Writes the given options. A file of tags in or below its folder can move with it.

        Raises:
            LedgerError: CONFIG_INVALID if the file cannot be written.
        """
        tags = self.tags and self.tags.resolve()
        folder = path.resolve().parent
        if tags and tags.is_relative_to(folder):
            tags = tags.relative_to(folder)
        replace_file(path, replace(self, tags=tags).to_toml())

    def to_toml(self) -> bytes:
        """Returns the given options as `parse` reads them."""
        import tomli_w  # noqa: PLC0415 - the base install lacks it, and only reads such files

        given = self.given() | ({"tags": Path(self.tags).as_posix()} if self.tags else {})
        return tomli_w.dumps(given).encode(errors="replace")

    def merged(self, other: "TableMapping") -> "TableMapping":
        """Returns this mapping with the options that `other` gives in place of its own.

        Renames of sensors alone are added. Otherwise the columns would lose their saved names.
        """
        if not other.without_sensor_renames().rename:
            earlier = (rename for rename in self.rename if rename not in other.rename)
            other = replace(other, rename=(*earlier, *other.rename))
        return replace(self, **other.given())

    def sensor_renames(self) -> dict[str, Affixes]:
        """Returns the renames such as "north *=*", by their left sides."""
        matches = () if self.id else map(_SENSOR_RENAME.fullmatch, self.rename)
        return {match[1]: Affixes((match[2],), match[3]) for match in matches if match}

    def without_sensor_renames(self) -> "TableMapping":
        """Returns the options for the reader of one table."""
        others = (
            rename for rename in self.rename if self.id or not _SENSOR_RENAME.fullmatch(rename)
        )
        return replace(self, rename=(*others,))

    def units(self, option: str = "unit") -> dict[str, str]:
        """Returns the units of `unit` or `convert` by column or series, or raises BAD_REQUEST."""
        units = {}
        for text in getattr(self, option):
            name, _, unit = map(str.strip, text.rpartition("="))
            if not (name and unit_names.read_unit(unit)):
                detail = f"--{option} takes COL=UNIT with a unit such as °F or bar"
                raise LedgerError(Code.BAD_REQUEST, f"{detail}, not {excerpt(text)}")
            units[name] = unit
        return units

    def only_for(self, kind: Literal["samples", "registers", "relationships"]) -> list[str]:
        """Returns the names of the given options that only one kind of table takes."""
        return [key for key in BY_KIND_OF_TABLE[kind] if getattr(self, key) != _DEFAULTS[key]]

    def given(self) -> dict[str, Any]:
        """Returns the options that are given, by name."""
        values = {key: getattr(self, key) for key in _DEFAULTS}
        return {key: value for key, value in values.items() if value != _DEFAULTS[key]}


_DEFAULTS: Final = {
    field.name: field.default for field in fields(TableMapping) if field.name != "profile_zone"
}
TABLE_OPTIONS: Final = frozenset(_DEFAULTS)


def _converted(key: str, value: object) -> Any:
    if key in REPEATABLE:
        if isinstance(value, Mapping) and key in ("column", "relate", "rename", "unit", "convert"):
            return tuple(f"{_text(key, left)}={_text(key, right)}" for left, right in value.items())
        items = value if isinstance(value, list | tuple | set | frozenset) else [value]
        return tuple(_text(key, item) for item in items)
    if key == "strip_units":
        is_valid = isinstance(value, bool)
        expected = "true or false"
    elif key == "header_row":
        is_valid = type(value) is int and value >= 0
        expected = "a row's number, or 0 for none"
    elif key == "tags":
        if isinstance(value, str | os.PathLike):
            return Path(value)
        is_valid, expected = False, "the path of a file"
    else:
        is_typed = isinstance(value, {"zone": tzinfo, "start": date}.get(key, ()))
        return str(value) if is_typed else _text(key, value)
    if not is_valid:
        raise LedgerError(Code.BAD_REQUEST, f"{key} must be {expected}")
    return value


def _text(key: str, value: object) -> str:
    if not isinstance(value, str | int | float):
        raise LedgerError(Code.BAD_REQUEST, f"{key} must be a text, not {type(value).__name__}")
    return str(value)
