"""Turns a JSON Merge Patch (RFC 7396) into changes of a twin's properties. It is pure.

The patched document has the objects `reported` and `desired`. In it, an object looks the same
whether the twin stores it whole (``site``) or by fields (``site/town``). A patch keeps that form,
and stores a new object by fields where it can, because only a whole one needs the twin's version.
Every path here begins with its section.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import repeat
from typing import Any, Final, TypeAlias

from twinledger.client import PropertyValue
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_path, escape_segment, path_name, segment_name
from twinledger.core.ledger.names import Section
from twinledger.core.ledger.untrusted import excerpt

MEMBERS_MAX: Final = 10_000
FIELDS_MAX: Final = 256
"""A patch with more members stores new objects whole, since a twin's properties are limited."""
Patch: TypeAlias = Mapping[str, PropertyValue]
"""The new value, the patch or None, by the path of a property directly below a section."""


def document_of(properties: Iterable[tuple[str, PropertyValue]]) -> dict[str, Any]:
    """Returns the document that has these paths and values."""
    document: dict[str, Any] = {section.value: {} for section in Section}
    made: dict[int, object] = {}
    for path, value in properties:
        section, top, *below = path.split("/")
        names = [section, path_name(top), *map(segment_name, below)]
        parent = document
        for folder in names[:-1]:
            # By the devices' clocks, a whole value and fields below it may hold at the same time.
            if id(parent.get(folder)) not in made:
                whole = parent.get(folder)
                parent[folder] = {**whole} if isinstance(whole, dict) else {}
                made[id(parent[folder])] = parent[folder]
            parent = parent[folder]
        parent[names[-1]] = value
    return document


def patch_of(reported: Mapping[str, PropertyValue], desired: Mapping[str, PropertyValue]) -> Patch:
    """Returns the patch of two sections with own names. Raises BAD_PATH or TOO_LARGE."""
    if _count(reported) + _count(desired) > MEMBERS_MAX:
        raise LedgerError(Code.TOO_LARGE, f"its objects have over {MEMBERS_MAX:,} members together")
    patch: dict[str, PropertyValue] = {}
    for section, members in (("reported", reported), ("desired", desired)):
        for name, value in members.items():
            if "/" in (segment := escape_path(name)):
                detail = f"{excerpt(name)} is a path; write each of its parts as a nested object"
                raise LedgerError(Code.BAD_PATH, detail)
            if f"{section}/{segment}" in patch:
                raise LedgerError(Code.BAD_PATH, f"{excerpt(name)} is given in two spellings")
            patch[f"{section}/{segment}"] = value
    return patch


def _count(members: Mapping[str, PropertyValue]) -> int:
    return len(members) + sum(
        _count(member) for member in members.values() if isinstance(member, dict)
    )


def merged(target: PropertyValue, patch: PropertyValue) -> PropertyValue:
    """Returns a value after a patch, as section 2 of the RFC defines it."""
    if not isinstance(patch, dict):
        return patch
    result = {**target} if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            result.pop(name, None)
        else:
            result[name] = merged(result.get(name), value)
    return result


def _is_same(one: PropertyValue, other: PropertyValue, has_model: bool) -> bool:
    """Compares strictly, but that a model's double may come back as 5 instead of 5.0."""
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(
            _is_same(one[k], other[k], has_model) for k in one
        )
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(_is_same, one, other, repeat(has_model)))
    is_widened = has_model and (type(one), type(other)) == (int, float)
    return (is_widened or type(one) is type(other)) and one == other


def paths_of(patch: Patch) -> Iterator[tuple[str, PropertyValue]]:
    """Yields the paths that a patch names, at any depth, with their values."""
    for path, value in patch.items():
        yield path, value
        for name, item in value.items() if isinstance(value, dict) else ():
            with suppress_codes(Code.BAD_PATH):  # only a whole object can have such a key
                yield from paths_of({f"{path}/{escape_segment(name)}": item})


def dependent(patch: Patch) -> Iterator[tuple[str, PropertyValue]]:
    """Yields the nulls and objects at any depth, whose effect depends on what the twin has."""
    return (path for path in paths_of(patch) if path[1] is None or isinstance(path[1], dict))


@dataclass(slots=True, kw_only=True)
class Merge:
    """A twin as its writer knows it, and the changes that `add` has found.

    Attributes:
        public: Its public values.
        private: Whether each private property is erased.
        opened: The private values into which the patch merges an object.
        unreadable: The paths of `dependent` at which the twin may have a value that is not known.
        components: The paths that its model lets nobody set whole.
        takes_field: Whether a field of a new object may be stored at a path; None for none.
        deletions: The paths to delete, before the values are set.
        values: The values to set.
        needs_version: Whether those would undo a write that came after the twin was read.
    """

    public: Mapping[str, PropertyValue] = field(default_factory=dict)
    private: Mapping[str, bool] = field(default_factory=dict)
    opened: Mapping[str, PropertyValue] = field(default_factory=dict)
    unreadable: Collection[str] = ()
    components: Collection[str] = ()
    takes_field: Callable[[str], bool] | None = None
    deletions: list[str] = field(default_factory=list)
    values: dict[str, PropertyValue] = field(default_factory=dict)
    needs_version: bool = False

    def add(self, patch: Patch) -> None:
        """Adds the changes of a patch.

        Raises:
            LedgerError: PROPERTY_IS_PRIVATE if it would remove a private property; BAD_PATH.
        """
        if _count(patch) > FIELDS_MAX:
            self.takes_field = None
        self._add_all(patch, [*self.public, *self.private], 2)

    def drop_unchanged(self, *, has_model: bool) -> None:
        """Leaves out the public values that the twin has already."""
        self.values = {
            path: value
            for path, value in self.values.items()
            if path not in self.public or not _is_same(value, self.public[path], has_model)
        }

    def _add_all(self, patch: Patch, paths: Iterable[str], depth: int) -> None:
        """`paths` are the twin's, and those of the patch have `depth` segments."""
        below: dict[str, list[str]] = {}
        for path in paths:
            segments = path.split("/", depth)
            if len(segments) > depth:
                below.setdefault("/".join(segments[:depth]), []).append(path)
        for path, value in patch.items():
            fields = below.get(path, [])
            if not isinstance(value, dict):
                self._replace(path, value, fields)
            elif path in self.public or path in self.private:
                self._set_whole(path, merged(self.public.get(path, self.opened.get(path)), value))
            elif fields or self._begins_fields(path, value):
                self._add_fields(path, value, fields, depth)
            else:
                self._set_whole(path, merged(None, value))

    def _begins_fields(self, path: str, patch: Patch) -> bool:
        """Returns whether an object of which nothing is known is to be stored by fields."""
        if path in self.components or path in self.unreadable:
            return True
        with suppress_codes(Code.BAD_PATH):
            return self.takes_field is not None and all(
                segment_name(segment := escape_segment(name)) == name
                and self.takes_field(f"{path}/{segment}")
                for name in patch
            )
        return False

    def _add_fields(self, path: str, patch: Patch, fields: list[str], depth: int) -> None:
        members = {f"{path}/{escape_segment(name)}": value for name, value in patch.items()}
        deletions = len(self.deletions)
        values = len(self.values)
        self._add_all(members, fields, depth + 1)
        is_emptied = len(self.values) == values and len(self.deletions) - deletions == len(fields)
        if is_emptied and path not in self.components and path not in self.unreadable:
            self._set_whole(path, {})  # the RFC keeps an object whose last member is deleted

    def _set_whole(self, path: str, value: PropertyValue) -> None:
        self.values[path], self.needs_version = value, True

    def _replace(self, path: str, value: PropertyValue, fields: list[str]) -> None:
        # The errors name only the patch's path, since the writer may not see those below it.
        if value is not None and any(key in self.private for key in fields):
            detail = f"a private property lies below {path}, so it can only get an object"
            raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)
        if value is None and any(self.private.get(key) is False for key in (path, *fields)):
            detail = (
                f"a patch cannot remove what is private at {path}; erasing needs the command line"
            )
            raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)
        self.deletions += [key for key in fields if key in self.public]
        if value is not None:
            self.values[path] = value
        elif path in self.public or (path in self.unreadable and not fields):
            self.deletions.append(path)
