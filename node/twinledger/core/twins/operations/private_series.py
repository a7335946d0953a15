"""The operations that say who reads private series: bind, unshare, erase, and private models.

They change only records. Nodes and mirrors destroy samples afterwards, as those records demand.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Final, TypeAlias

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import OperationKind
from twinledger.core.consortium.storing import is_removed
from twinledger.core.ledger import names
from twinledger.core.ledger.content.reference import READERS_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import PATH_DEPTH_MAX, Limits
from twinledger.core.ledger.names import MemberName, PropertyPath, TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft, StateView
from twinledger.core.ledger.wire import optional
from twinledger.core.twins import fleets, tallies
from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.change import origin_of, store_update
from twinledger.core.twins.models import load_model, model_of
from twinledger.core.twins.operations.guard import Guard, rules_work
from twinledger.core.twins.operations.kind import TwinOperationKind, Viewer
from twinledger.core.twins.private import bindings, changing, contracts, defaults, legs
from twinledger.core.twins.private.bindings import PrivateSeries, PrivateTwin, SeriesBinding
from twinledger.core.twins.private.collections import (
    EVERY_MEMBER,
    Change,
    Collection,
    is_custodian,
    named_holders,
)
from twinledger.core.twins.private.keys import BINDING_END, SERIES_END
from twinledger.core.twins.reading import load_active_twin, load_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules.binding import binding_rules, require_parties
from twinledger.core.twins.rules.definitions import Terms
from twinledger.core.twins.rules.protection import protection_of, require_consent
from twinledger.core.twins.rules.records import version_key
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.core.twins.state_keys import series_key, series_leaf_key
from twinledger.v1.private_series_pb2 import (
    BindSeries,
    EraseSeries,
    SetPrivateModel,
    UnshareSeries,
)

SERIES_MAX: Final = 1_024
COLLECTIONS_MAX: Final = 64
BYTES_MAX: Final = 1_048_576
"""The private series, collections and bytes of `private/` records that an owner adds to a twin."""
BINDINGS_MAX: Final = 100
"""The bindings that an owner adds to a series. Unsharing may double them."""
KEEP_DAYS_MAX: Final = 40_000
MODELS_BYTES_MAX: Final = 49_152

_OPEN_ROOM: Final = (SERIES_MAX // 2, COLLECTIONS_MAX // 4, BYTES_MAX // 2)
"""How far a mere writer may fill a twin."""
_READER_WORK: Final = 20
_RULE_WORK: Final = 60
_RULE_BYTES_PER_WORK: Final = 2

_Named: TypeAlias = BindSeries | UnshareSeries | EraseSeries


def _check_series(message: _Named, depth: int) -> None:
    names.twin_id(message.twin_id)
    if not 1 <= len(message.series) <= SERIES_MAX or not _ascends(message.series):
        detail = f"a list of series has 1 to {SERIES_MAX:,} names, strictly ascending"
        raise LedgerError(Code.BAD_PATH, detail)
    for series in message.series:
        names.path(series, depth)


def _check_readers(readers: Sequence[str], keep_days: int = 0) -> None:
    if not 1 <= len(readers) <= READERS_MAX or not _ascends(readers):
        detail = f"a list of readers has 1 to {READERS_MAX}, strictly ascending"
        raise LedgerError(Code.BAD_READERS, detail)
    named_holders(readers)
    if keep_days > KEEP_DAYS_MAX:
        detail = f"samples are kept for at most {KEEP_DAYS_MAX:,} days, or for ever"
        raise LedgerError(Code.BAD_READERS, detail)


def _ascends(texts: Iterable[str]) -> bool:
    return all(first < second for first, second in pairwise(texts))


def _require_members(
    state: StateView, readers: Iterable[str], owner: str, context: Context
) -> None:
    members = named_holders(readers)
    if owner not in members:
        raise LedgerError(Code.BAD_READERS, "one of the readers must be of the owner's member")
    for member in sorted(members):
        if is_removed(state, member):
            raise LedgerError(Code.READER_LEFT, member)
        if context.agreed.member(member) is None:
            raise LedgerError(Code.BAD_READERS, f"there is no member {member}")


def manages(guard: Guard, series: str) -> bool:
    """Returns whether the authors may change the readers of a series, apart from sign-offs."""
    decide = guard.access.decide
    path = series_leaf_key(series)
    return any(
        decide(author, Permission.ADMINISTER, path).allowed
        or (
            author.role in KEEPERS
            and author.member == guard.twin.owner
            and decide(author, Permission.WRITE, path).allowed
        )
        for author in guard.authors
    )


class _Edit:
    """The private series of a twin that one operation names. Making it counts their work."""

    def __init__(
        self, state: StateDraft, twin: TwinRecord, message: _Named, context: Context
    ) -> None:
        self.state = state
        self.twin = twin
        self.context = context
        self.guard = Guard.of(state, twin, context)
        self.private = bindings.find_private_twin(state, twin.twin_id) or PrivateTwin(0)
        self.before = {
            name: bindings.find_private_series(state, twin.twin_id, name) for name in message.series
        }
        self.size_before = tallies.private_bytes(state, twin.twin_id)
        self.readings: contracts.Readings = {}
        self._origin = origin_of(context, optional(message, "observed_at_us"))
        if not context.rebuilding:
            rules = [] if isinstance(message, EraseSeries) else binding_rules(state, twin)
            self._charge(rules)
            self.readings = contracts.readings_of(state, rules)

    def _charge(self, rules: list[str]) -> None:
        state, twin_id = self.state, self.twin.twin_id
        all_bindings = [
            binding for series in self.before.values() if series for binding in series.bindings
        ]
        named = {(binding.owner, binding.readers, binding.keep_days) for binding in all_bindings}
        work = changing.COLLECTION_WORK * (len(self.private.collections) + 2 * len(named))
        work += changing.record_work(state, bindings.private_twin_key(twin_id))
        for name in self.before:
            work += 2 * changing.record_work(state, bindings.private_series_key(twin_id, name))
        for name in rules:
            work += _RULE_WORK + len(state.get(version_key(name)) or b"") // _RULE_BYTES_PER_WORK
        if len(self.before) == 1:
            changing.charge_capped(self.context, work)
        else:
            self.context.budget.charge(work)

    def part(self, series: str) -> str:
        return f"{series} of {self.twin.twin_id}"

    def require_version(self, message: _Named) -> None:
        if (expected := optional(message, "expected_version")) not in (None, self.twin.version):
            detail = f"{self.twin.twin_id} is not at the expected version {expected}"
            raise LedgerError(Code.VERSION_MISMATCH, detail)

    def require_signed(self, permission: Permission, series: Iterable[str]) -> None:
        for sign_off in self.guard.access.sign_offs(permission, *map(series_leaf_key, series)):
            self.guard.require_signed(sign_off)

    def require_managed(self, series: Sequence[str]) -> None:
        for name in series:
            if not manages(self.guard, name):
                detail = (
                    f"to change the readers of {self.part(name)}, an author must administer it, or"
                    " be an admin or operator of its owner who may write it"
                )
                raise LedgerError(Code.ACCESS_DENIED, detail)
        self.require_signed(Permission.ADMINISTER, series)

    def require_parties(self, series: str, must_sign: Callable[[str], bool]) -> None:
        rules = {
            party: rule
            for rule, parties in self.readings.get(series, {}).items()
            for party in parties
        }
        if needed := tuple(sorted(filter(must_sign, rules))):
            is_visible = self.guard.shows_twin(series_leaf_key(series))
            rule = rules[needed[0]] if is_visible else "a rule"
            action = f"{rule} reads {self.part(series)}, and this narrows who gets it"
            require_parties(self.state, Terms(parties=needed), self.context, action)

    def store(self, name: str, number: int, after: Iterable[SeriesBinding]) -> None:
        series = PrivateSeries(name, number, tuple(after), self._origin)
        changing.store_series(self.state, self.twin.twin_id, series, self.context)

    def use(self, collection: Collection, *, is_sold: bool = False) -> None:
        """Gives a collection a record, and lists it for the twin."""
        listed = self.private.collections
        if not is_sold and collection.id not in listed:
            self.private = replace(self.private, collections=(*listed, collection.id))
        if not self.context.rebuilding:
            changing.add_collection(self.state, collection)

    def finish(self, changed: Iterable[str], *, erases: bool) -> None:
        """Notes a change in the `changed` collections, and stores the twin's record."""
        if not self.context.rebuilding:
            change = Change(self.context.height, self.private.number, erases)
            changing.note_in_collections(self.state, changed, change)
        changing.store_twin(self.state, self.twin.twin_id, self.private, self.context)


def _read_bind(message: BindSeries, limits: Limits) -> BindSeries:
    _check_series(message, limits.max_path_depth)
    _check_readers(message.readers, message.keep_days)
    return message


def bind(state: StateDraft, message: BindSeries, context: Context) -> Event:
    """Gives series a new current binding.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, SIGN_OFF_MISSING,
            VERSION_MISMATCH, BAD_READERS, READER_LEFT, MODEL_VIOLATION, READERS_DIFFER,
            COLLECTION_CHANGED, PARTY_MISSING or TOO_MANY_SERIES.
    """
    twin = load_active_twin(state, TwinId(message.twin_id))
    edit = _Edit(state, twin, message, context)
    wanted = (tuple(message.readers), message.keep_days)
    changed = [
        name
        for name, series in edit.before.items()
        if not (
            series
            and (binding := series.current)
            and (binding.standing_readers, binding.keep_days) == wanted
        )
    ]
    default = defaults.charged_default(state, twin, context.budget)
    if not context.rebuilding:
        _check_named(edit, message)
    if changed:
        _add_bindings(edit, changed, message)
        if not context.rebuilding:  # afterwards, because the rights depend on the room that is left
            _check_changed(edit, changed, message, default)
    return store_update(state, twin, context, EventKind.SERIES_BOUND)


def _check_named(edit: _Edit, message: BindSeries) -> None:
    guard = edit.guard
    model = model_of(edit.state, edit.twin)
    for name in message.series:
        path = series_leaf_key(name)
        if not manages(guard, name):
            guard.require_at(Permission.WRITE, path)
        try:
            if model is not None:
                model.series_type(PropertyPath(name))
        except LedgerError as error:
            raise guard.discreet(error, path) from None
    edit.require_version(message)
    _require_members(edit.state, message.readers, edit.twin.owner, edit.context)


def _add_bindings(edit: _Edit, changed: list[str], message: BindSeries) -> None:
    context = edit.context
    listed = [*edit.private.series]
    has_ended = False
    reopens = message.reopens
    for name in changed:
        series = edit.before[name]
        earlier = () if series is None else series.bindings
        has_ended |= not all(series_binding.ended for series_binding in earlier)
        kept = [changing.ended(series_binding, context) for series_binding in earlier]
        from_us = max(
            [
                series_binding.to_us
                for series_binding in kept
                if not (reopens and series_binding.erased)
            ],
            default=0,
        )
        new = SeriesBinding(
            edit.twin.owner,
            tuple(message.readers),
            message.keep_days,
            from_us,
            CALENDAR_END_US,
            context.height,
        )
        added = legs.legs_of(edit.state, edit.twin, new, context)
        edit.store(name, len(listed) if series is None else series.number, [*kept, *added])
        for binding in added:
            edit.use(Collection(binding.owner, binding.readers, binding.keep_days))
        if series is None:
            listed.append(name)
    number = edit.private.number or changing.number_twin(edit.state, edit.twin.twin_id, context)
    edit.private = replace(edit.private, number=number, series=tuple(listed))
    edit.finish(edit.private.collections if has_ended else (), erases=False)


def _check_changed(
    edit: _Edit, changed: list[str], message: BindSeries, default: defaults.PrivateModel | None
) -> None:
    readers = tuple(message.readers)
    keep_days = message.keep_days
    is_default = default is not None and (default.readers, default.keep_days) == (
        readers,
        keep_days,
    )
    for name in changed:
        _check_replaced(edit, name, message)
    is_open = not (message.replaces or message.reopens or edit.private.restricted)
    if not is_open or not _is_within(edit, *_OPEN_ROOM) or (default and not is_default):
        edit.require_managed(changed)
    elif not is_default:
        edit.require_managed([name for name in changed if not _is_open(edit, name, readers)])
    edit.require_signed(Permission.WRITE, changed)
    for name in changed:
        if name in edit.readings:
            _require_consent(edit, name, message, is_default=is_default)
    if not _is_within(edit, SERIES_MAX, COLLECTIONS_MAX, BYTES_MAX):
        detail = (
            f"an owner may give {edit.twin.twin_id} {SERIES_MAX:,} private ones, up to"
            f" {SERIES_END:,} in all, with {COLLECTIONS_MAX} lists of readers, in records of"
            f" {BYTES_MAX:,} bytes"
        )
        raise LedgerError(Code.TOO_MANY_SERIES, detail)


def _check_replaced(edit: _Edit, name: str, message: BindSeries) -> None:
    if (series := edit.before[name]) is None:
        return
    # An outdated request could bring a removed reader back.
    if 0 < message.as_of < series.origin.height:
        detail = f"{edit.part(name)} has changed since block {message.as_of}"
        raise LedgerError(Code.COLLECTION_CHANGED, detail)
    if (current := series.current) and not message.replaces:
        detail = edit.part(name)
        if edit.guard.shows(series_leaf_key(name)):
            kept = f"{current.keep_days:,} days" if current.keep_days else "ever"
            detail += f" is for {', '.join(current.readers)}, and kept for {kept}"
        raise LedgerError(Code.READERS_DIFFER, detail)
    after = bindings.find_private_series(edit.state, edit.twin.twin_id, name) or series
    free = sum(bool(binding.sold or binding.handed_us) for binding in series.bindings)
    if len(after.bindings) > min(free + BINDINGS_MAX, BINDING_END):
        detail = (
            f"an owner may name the readers of {edit.part(name)} {BINDINGS_MAX} times, and all"
            f" its owners {BINDING_END} times"
        )
        raise LedgerError(Code.TOO_MANY_SERIES, detail)


def _sold_count(series: PrivateSeries) -> int:
    return sum(binding.sold > 0 for binding in series.bindings)


def _is_within(edit: _Edit, series: int, collections: int, size: int) -> bool:
    return (
        len(edit.private.series) <= min(edit.private.sold_series + series, SERIES_END)
        and len(edit.private.collections) <= collections
        and tallies.private_bytes(edit.state, edit.twin.twin_id) <= edit.private.sold_size + size
    )


def _is_open(edit: _Edit, name: str, readers: tuple[str, ...]) -> bool:
    """Returns whether a mere writer may give these readers to a series without a default."""
    if edit.before[name] is None:
        return edit.state.get(series_key(edit.twin.twin_id, name)) is None
    return readers == (f"member:{edit.twin.owner}",)


def _require_consent(edit: _Edit, name: str, message: BindSeries, *, is_default: bool) -> None:
    series = edit.before[name]
    readers = tuple(message.readers)
    if series is None and not is_default:
        try:
            edit.context.require_voter(edit.twin.owner)
        except LedgerError:
            detail = (
                f"a rule reads {edit.part(name)} and would stop working, so only an admin or a"
                " delegate of its owner may make it private"
            )
            raise LedgerError(Code.ACCESS_DENIED, detail) from None
    known = None if message.reopens else series
    edit.require_parties(
        name, lambda party: contracts.must_agree(party, known, readers, message.keep_days)
    )


def _read_erase[Message: (BindSeries, UnshareSeries, EraseSeries)](
    message: Message, _limits: Limits
) -> Message:
    _check_series(message, PATH_DEPTH_MAX)  # the limit may have been lowered meanwhile
    if former := getattr(message, "former_owner", ""):
        names.member(former)
    return message


def _read_unshare(message: UnshareSeries, limits: Limits) -> UnshareSeries:
    _check_readers(message.readers)
    return _read_erase(message, limits)


def _begin_restricting(
    state: StateDraft, message: UnshareSeries | EraseSeries, context: Context
) -> tuple[_Edit, MemberName, list[PrivateSeries]]:
    """Checks the rights; returns the owner whose bindings are reached, and the named series."""
    twin = load_twin(state, TwinId(message.twin_id))
    edit = _Edit(state, twin, message, context)
    owner = message.former_owner or twin.owner
    if owner == twin.owner:
        edit.private = replace(edit.private, restricted=True)
    if not context.rebuilding:  # a reader may lack updates that were withheld from it
        if owner == twin.owner:
            edit.require_managed(message.series)
        else:
            context.require_admin(MemberName(owner))
        edit.require_version(message)
        for name, series in edit.before.items():
            own = (
                [binding for binding in series.bindings if binding.owner == owner] if series else []
            )
            if not own:
                detail = f"{edit.part(name)} has no private period of that owner"
                raise LedgerError(Code.SERIES_NOT_BOUND, detail)
            if all(binding.erased for binding in own):
                raise LedgerError(Code.SERIES_ERASED, edit.part(name))
    return (
        edit,
        MemberName(owner),
        [private_series for private_series in edit.before.values() if private_series is not None],
    )


def _end_restricting(edit: _Edit, owner: str, changed: set[str], kind: EventKind) -> Event:
    if owner != edit.twin.owner:  # a seller's changes take none of the buyer's room
        grown = tallies.private_bytes(edit.state, edit.twin.twin_id) - edit.size_before
        edit.private = replace(edit.private, sold_size=edit.private.sold_size + grown)
    edit.finish(sorted(changed), erases=True)
    return store_update(edit.state, edit.twin, edit.context, kind)


def erase(state: StateDraft, message: EraseSeries, context: Context) -> Event:
    """Ends, closes and erases one owner's bindings of series.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, SIGN_OFF_MISSING, VERSION_MISMATCH,
            SERIES_NOT_BOUND, SERIES_ERASED or PARTY_MISSING.
    """
    twin = load_twin(state, TwinId(message.twin_id))
    protection = protection_of(state, twin, context, len(message.series))
    edit, owner, named = _begin_restricting(state, message, context)
    if protection:
        for path in map(series_leaf_key, message.series):
            require_consent(state, protection.to_erase(path), context)
    height = context.height
    changed = set[str]()
    for series in named:
        after = [*series.bindings]
        for position, binding in enumerate(series.bindings):
            if binding.owner == owner and not binding.erased:
                closed = binding.closed or height
                after[position] = replace(
                    changing.ended(binding, context), closed=closed, erased=height
                )
                changed.add(binding.collection)
        edit.store(series.name, series.number, after)
    return _end_restricting(edit, owner, changed, EventKind.SERIES_ERASED)


def unshare(state: StateDraft, message: UnshareSeries, context: Context) -> Event:
    """Removes readers from one owner's bindings of series.

    Raises:
        LedgerError: as `erase`, or BAD_READERS or PARTY_MISSING.
    """
    edit, owner, named = _begin_restricting(state, message, context)
    sold_size = edit.private.sold_size if owner == edit.twin.owner else 0
    has_room = edit.size_before - sold_size <= BYTES_MAX
    height = context.height
    lost = frozenset(message.readers)
    changed = set[str]()
    for series in named:
        after = [*series.bindings]
        losses = set[tuple[tuple[str, ...], ...]]()
        most = min(_sold_count(series) + 2 * BINDINGS_MAX, BINDING_END)
        for position, binding in enumerate(series.bindings):
            if binding.owner != owner or not (own := [*legs.losses(binding, lost)]):
                continue
            standing, gone = legs.unshared(binding, lost)
            after[position] = kept = replace(binding, named=standing)
            changed.add(binding.collection)
            losses.update(own)
            if not gone:
                continue
            removed = (*binding.removed, *[(reader, height) for reader in sorted(gone)])
            after[position] = replace(kept, closed=binding.closed or height, removed=removed)
            room = 2 * BINDINGS_MAX if binding.sold else most
            # A box's old legs must not take all the room.
            if binding.custodian and binding.ended:
                room = legs.BINDINGS_MAX * (position >= len(series.bindings) - legs.PAST_MAX)
            if has_room and not binding.closed and len(after) < room:
                after += _successor(edit, kept, after[position].present_readers)
        if not context.rebuilding:
            _check_losses(edit, series.name, owner, sorted(losses))
        edit.store(series.name, series.number, after)
    return _end_restricting(edit, owner, changed, EventKind.SERIES_UNSHARED)


def _successor(
    edit: _Edit, binding: SeriesBinding, readers: tuple[str, ...]
) -> list[SeriesBinding]:
    """Returns the binding that takes a closed one's samples from now on, if there is room."""
    collection = Collection(binding.owner, readers, binding.keep_days)
    listed = edit.private.collections
    if not binding.sold and len(listed) >= 2 * COLLECTIONS_MAX and collection.id not in listed:
        return []
    edit.use(collection, is_sold=binding.sold > 0)
    return [replace(binding, readers=readers, begun=edit.context.height)]


def _check_losses(
    edit: _Edit, name: str, owner: str, losses: list[tuple[tuple[str, ...], ...]]
) -> None:
    """Checks lists of readers, each given before and after the removal."""
    if not losses:
        raise LedgerError(Code.BAD_READERS, f"none of them is a reader of {edit.part(name)}")
    losers = set[str]()
    parties = {party for of_rule in edit.readings.get(name, {}).values() for party in of_rule}
    for before, after in losses:
        if EVERY_MEMBER in after:
            detail = f"{edit.part(name)} is or was for all members; remove the reader all too"
            raise LedgerError(Code.BAD_READERS, detail)
        if owner not in named_holders(after):
            detail = f"{edit.part(name)} must keep a reader of its owner; erase it instead"
            raise LedgerError(Code.BAD_READERS, detail)
        gone = {*before} - {*after}
        is_wide = EVERY_MEMBER in gone or any(map(is_custodian, gone))
        hit = parties if is_wide else parties & named_holders(gone)
        losers.update(
            party for party in hit - losers if contracts.loses_reader(party, before, after)
        )
    edit.require_parties(name, losers.__contains__)


def _read_model(message: SetPrivateModel, _limits: Limits) -> SetPrivateModel:
    if not names.model(message.model):
        raise LedgerError(Code.BAD_MODEL, "it names no model")
    if message.readers or message.keep_days:
        _check_readers(message.readers, message.keep_days)
    return message


def set_private_model(state: StateDraft, message: SetPrivateModel, context: Context) -> Event:
    """Sets or deletes an entry of the private models of the first author's member.

    Raises:
        LedgerError: ACCESS_DENIED, MODEL_NOT_FOUND, BAD_READERS, READER_LEFT, POLICY_TOO_LARGE or
            NO_SUCH_POLICY_ENTRY.
    """
    member = context.first_member
    name = fleets.fleet_name(message.model)
    context.require_admin(member)
    before = defaults.load_private_models(state, member)
    models = [model for model in before.values() if model.model != name]
    if message.readers:
        load_model(state, message.model)
        _require_members(state, message.readers, member, context)
        models.append(defaults.PrivateModel(name, tuple(message.readers), message.keep_days))
    elif name not in before:
        raise LedgerError(Code.NO_SUCH_POLICY_ENTRY, f"{member} has not made {name} private")
    size = len(defaults.encode_private_models(models))
    if len(models) > fleets.MODELS_MAX or size > MODELS_BYTES_MAX:
        detail = (
            f"{member} may have {fleets.MODELS_MAX} private models in {MODELS_BYTES_MAX:,} bytes"
        )
        raise LedgerError(Code.POLICY_TOO_LARGE, detail)
    defaults.store_private_models(state, member, models)
    return Event(EventKind.PRIVATE_MODELS_CHANGED, member, 0)


def _work(message: _Named, authors: int) -> int:
    readers = len(getattr(message, "readers", ()))
    costs = [
        changing.SERIES_WORK + readers + 5 * rules_work(series, authors)
        for series in message.series
    ]
    return _READER_WORK * readers + sum(costs)


def _disclose[Message: (BindSeries, UnshareSeries, EraseSeries)](
    message: Message, viewer: Viewer
) -> Message | None:
    twin_id = TwinId(message.twin_id)
    readable = [
        series for series in message.series if viewer.reads(twin_id, series_leaf_key(series))
    ]
    if len(readable) == len(message.series):
        return message
    part = type(message)()
    part.CopyFrom(message)
    part.series[:] = readable
    return part if readable else None


def _kind[Message: (BindSeries, UnshareSeries, EraseSeries)](
    message: type[Message],
    read: Callable[[Message, Limits], Message],
    apply: Callable[[StateDraft, Message, Context], Event],
) -> TwinOperationKind[Message, Message]:
    return TwinOperationKind(
        message=message,
        read=read,
        apply=apply,
        work=1_500,
        extra_work=_work,
        disclose=_disclose,
        protocol=Feature.PRIVATE_SERIES.always,
    )


KINDS: Final = (
    _kind(BindSeries, _read_bind, bind),
    _kind(UnshareSeries, _read_unshare, unshare),
    _kind(EraseSeries, _read_erase, erase),
)
SET_MODEL: Final = OperationKind(
    message=SetPrivateModel,
    read=_read_model,
    apply=set_private_model,
    work=3_000,
    may_end_keys=False,
    protocol=Feature.PRIVATE_SERIES.always,
)
