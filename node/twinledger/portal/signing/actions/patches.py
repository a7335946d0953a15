"""The actions that create and change a twin from nested JSON. Twins' ids are in the ledger's form.

A patch that only sets public values is sent without reading its twin. Any other is merged into the
twin as the own member's node has it, and again if another write came between.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from twinledger.client import (
    Change,
    Ledger,
    Operation,
    PropertyValue,
    Rejected,
    TransactionReceipt,
    Twin,
    operations,
)
from twinledger.client.internal.connection import session_of
from twinledger.client.internal.reading import PlainReads, private_paths_of
from twinledger.client.internal.writing import in_turn, planner_of, sender_of, until_current
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import Section
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.operations.exposure import PutPaths
from twinledger.portal.signing.actions import Action
from twinledger.portal.signing.actions.merging import Merge, Patch, dependent, paths_of
from twinledger.portal.signing.lookups import Lookups

TURN_S: Final = 15.0
"""How long a patch that reads its twin waits for earlier ones of the same twin."""
_BUILT_AT_ONCE_MAX: Final = 100
"""The changes of a plain patch with more values are built in a thread."""
_BUSY: Final = (
    "The patch merges into an object that is private or stored whole, so it needs the twin's"
    " version, and other writes keep coming between. Repeat it; or delete a public object by null"
    " and patch it anew, which stores a small one by fields"
)
_OF_AN_OLD_READ: Final = frozenset(
    {Code.VERSION_MISMATCH, Code.PATH_CONFLICT, Code.PROPERTY_NOT_FOUND, Code.PROPERTY_IS_PRIVATE}
)
"""The rejections that a new reading of the twin may avoid."""


class NothingToChange(Exception):  # noqa: N818 - it is a result
    """Ends a patch that needs no transaction. `version` is the twin's."""

    def __init__(self, version: int, *, is_repetition: bool = False) -> None:
        super().__init__(version)
        self.version, self.is_repetition = version, is_repetition


def create(twin_id: str, model: str, values: Patch, *, observed_at: int | None = None) -> Action:
    """Creates a twin with public values. The ledger takes private ones only once it exists."""

    def operation(merge: Merge) -> Operation:
        merge.add(values)
        changes = _settings(merge.values)
        return operations.create_twin(twin_id, changes, model=model, observed_at=observed_at)

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        merge = await _empty_merge(ledger, model, values)
        return [await asyncio.to_thread(operation, merge)]

    return Action(build)


@dataclass(frozen=True, slots=True)
class MergePatch:
    """A patch of a twin. A private property stays so; with `readers`, all its values are private.

    With `expected_version` the caller has read the twin, so public values that it only sends back
    are left out, and keep their authors. The action raises `NothingToChange` if nothing is left.
    """

    lookups: Lookups
    twin_id: str
    patch: Patch
    readers: Sequence[str] | None = None
    expected_version: int | None = None
    observed_at: int | None = None

    def action(self) -> Action:
        """Returns its action."""
        return Action(self._build, self._send)

    async def _build(self, ledger: Ledger, is_draft: bool) -> list[Operation]:
        known = await self.lookups.paths(self.twin_id, self.patch)
        named = (path for path, _ in paths_of(self.patch))
        standing = await self.lookups.standing(_me(ledger), self.twin_id, known.private, named)
        return await self._operations(ledger, await self._twin(ledger), standing.private, is_draft)

    async def _send(self, ledger: Ledger) -> TransactionReceipt:
        known = await self.lookups.paths(self.twin_id, self.patch)
        if known.is_current and self._is_plain(known.private):
            if len(self.patch) > _BUILT_AT_ONCE_MAX:
                changes = await asyncio.to_thread(_settings, self.patch)
            else:
                changes = _settings(self.patch)
            try:
                return await ledger.submit(self._update(changes))
            except Rejected as error:
                if error.code not in (Code.PATH_CONFLICT, Code.PROPERTY_IS_PRIVATE):
                    raise
        named = (path for path, _ in paths_of(self.patch))
        standing = await self.lookups.standing(_me(ledger), self.twin_id, known.private, named)
        if not standing.may_write:  # it changes nothing, so it holds up no writer
            return await self._read_and_write(ledger, standing.private)
        late = LedgerError(Code.OVERLOADED, f"too many patches of {self.twin_id} wait")
        async with in_turn(self.lookups.turn(self.twin_id), TURN_S, late):
            return await self._read_and_write(ledger, standing.private)

    def _is_plain(self, private: Iterable[str]) -> bool:
        meets = PutPaths((self.twin_id, path) for path in private).meets
        return (
            self.readers is None
            and self.expected_version is None
            and bool(self.patch)
            and not any(dependent(self.patch))
            and not any(meets(self.twin_id, path) for path in self.patch)
        )

    async def _read_and_write(
        self, ledger: Ledger, private: Mapping[str, bool]
    ) -> TransactionReceipt:
        async def attempt(twin: Twin | None) -> TransactionReceipt:
            steps = await self._operations(ledger, twin, private, is_draft=False)
            return await ledger.submit(*steps)

        async def renew(old: Twin | None, rejection: Rejected) -> Twin | None:
            may_help = rejection.code in _OF_AN_OLD_READ
            if (
                old
                and may_help
                and (new := await self._twin(ledger))
                and new.version != old.version
            ):
                return new
            raise rejection

        return await until_current(await self._twin(ledger), attempt, renew, _BUSY)

    async def _twin(self, ledger: Ledger) -> Twin | None:
        """Returns the newest twin, or None. A device may write what it may not read."""
        await ledger.linearize()
        with suppress_codes(Code.TWIN_NOT_FOUND):
            return await PlainReads(session_of(ledger)).twin(self.twin_id, None)
        return None

    async def _operations(
        self, ledger: Ledger, twin: Twin | None, private: Mapping[str, bool], is_draft: bool
    ) -> list[Operation]:
        if twin and self.expected_version not in (None, twin.version):
            raise LedgerError(Code.VERSION_MISMATCH, f"{twin.id} is at version {twin.version}")
        merge = await self._merge(ledger, twin, private)
        if twin and self.expected_version and self.readers is None and self.observed_at is None:
            merge.drop_unchanged(has_model=twin.model.startswith(CHECKED_PREFIX))
        if not (merge.deletions or merge.values):
            if twin is None:
                raise LedgerError(Code.TWIN_NOT_FOUND, self.twin_id)
            raise NothingToChange(twin.version)
        version = twin.version if twin and merge.needs_version else self.expected_version
        are_all_private = self.readers is not None
        secret = {k: v for k, v in merge.values.items() if are_all_private or k in merge.private}
        public = {k: v for k, v in merge.values.items() if k not in secret}
        changes = await asyncio.to_thread(_changes, merge.deletions, public)
        steps = [self._update(changes, version)] if changes else []
        if secret:
            reported, desired = _by_section(ledger, secret)
            stage = partial(ledger.content.stage, self.twin_id, reported, desired=desired)
            steps += await stage(
                readers=self.readers or (),
                expected_version=None if steps else version,
                observed_at=self.observed_at,
                dry_run=is_draft,
            )
        return steps

    async def _merge(self, ledger: Ledger, twin: Twin | None, known: Mapping[str, bool]) -> Merge:
        """`known` are the private paths of the writer's `Standing`, also the hidden ones."""
        parts = await asyncio.to_thread(dict, dependent(self.patch))
        merge = Merge(private=known, unreadable=parts)
        if twin:
            me = _me(ledger)
            visible = {content.path: content.erased for content in twin.contents}
            hidden = {path: erased for path, erased in known.items() if path not in visible}
            still_private = private_paths_of(twin, me.partition("/")[0])
            merge = replace(
                await _empty_merge(ledger, twin.model, self.patch),
                public={f"{prop.section}/{prop.path}": prop.value for prop in twin.properties},
                private=hidden | {path: visible[path] for path in still_private},
            )
            if self.readers is not None:  # each field would be a private value of its own
                merge.takes_field = None
            if twin.partial and parts:
                merge.unreadable = await self.lookups.unreadable(me, self.twin_id, parts)
        opened = merge.opened = dict[str, PropertyValue]()
        for path, is_erased in merge.private.items():
            if not is_erased and isinstance(parts.get(path), dict):
                name, section = _parts(path)
                opened[path] = await ledger.content.get(self.twin_id, name, section=section)
        await asyncio.to_thread(merge.add, self.patch)
        return merge

    def _update(self, changes: Sequence[Change], version: int | None = None) -> Operation:
        return operations.update_twin(
            self.twin_id,
            changes,
            expected_version=version or self.expected_version,
            observed_at=self.observed_at,
        )


def _me(ledger: Ledger) -> str:
    return sender_of(ledger).signer().identity


async def _empty_merge(ledger: Ledger, model_name: str, patch: Patch) -> Merge:
    """Returns a merge that knows in which forms a twin of a model can store the patch's objects."""
    has_objects = any(isinstance(value, dict) for value in patch.values())
    planner = planner_of(ledger)
    model = None
    if has_objects:
        model = await planner.models.get(await planner.resolver.of_new_twin(model_name))
    tops = {path.partition("/")[0] for path in model.parts if "/" in path} if model else set()
    depth_max = session_of(ledger).limits.max_path_depth

    def takes_field(path: str) -> bool:
        name, section = _parts(path)
        with suppress_codes(Code.MODEL_VIOLATION):
            if model:
                model.compiled.property_type(section, name)
            return path.count("/") <= depth_max
        return False

    components = {f"{section}/{top}" for section in Section for top in tops}
    return Merge(components=components, takes_field=takes_field)


def _parts(path: str) -> tuple[str, Section]:
    section, _, name = path.partition("/")
    return name, Section(section)


def _changes(deletions: Iterable[str], values: Mapping[str, PropertyValue]) -> list[Change]:
    return [operations.delete_property(*_parts(path)) for path in deletions] + _settings(values)


def _settings(values: Mapping[str, PropertyValue]) -> list[Change]:
    return [
        operations.set_property(name, value, section)
        for (name, section), value in zip(map(_parts, values), values.values(), strict=True)
    ]


def _by_section(ledger: Ledger, values: Patch) -> tuple[Patch, Patch]:
    """Returns the reported and the desired private values, by their paths without the section."""
    if len(values) >= (most := session_of(ledger).limits.max_operations):  # before any is staged
        raise LedgerError(Code.TOO_LARGE, f"a request has fewer than {most:,} private values")
    sections: dict[Section, dict[str, PropertyValue]] = {section: {} for section in Section}
    for path, value in values.items():
        name, section = _parts(path)
        sections[section][name] = value
    return sections[Section.REPORTED], sections[Section.DESIRED]
