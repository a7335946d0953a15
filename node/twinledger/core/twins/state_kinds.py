"""The table of state kinds: every family of records in the agreed state.

A row gives a kind's key prefix, the form of its records, who may read them, and the indexes and
tallies derived from them. Execution, storage, snapshots, proofs, visibility and audits read this
table and know no list of their own, so a new kind or index is one entry in `TABLE`. A key that
belongs to no kind is an error for all of them. A twin's leaf also needs its words and its field in
`Twin` (``docs/architecture/extending.md``).

There are two sorts of kinds. A `StateLeafKind` is hashed into the state tree. A `TwinLeafKind` is
hashed into the tree of one twin, under a key without the twin's id:

    property/ID/reported/PATH       in the state is     reported/PATH               in ID's tree
    relationship/ID/NAME/TARGET     in the state is     relationship/NAME/TARGET    in ID's tree

The table is in `twins` because that is the lowest layer that knows all kinds.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, Final, NamedTuple

from twinledger.core.consortium.configuration import CONFIGURATION_KEY
from twinledger.core.consortium.convictions import CONVICTIONS, Conviction
from twinledger.core.consortium.governance.allowances import (
    ALLOWANCE_USED,
    ALLOWANCES_KEY,
    read_numbers,
)
from twinledger.core.consortium.governance.proposals import (
    COUNT_KEY,
    PROPOSALS,
    Proposal,
    proposal_count,
)
from twinledger.core.consortium.governance.protocol import PROTOCOL_KEY, Protocol
from twinledger.core.consortium.identities import IDENTITIES, IdentityRecord
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium
from twinledger.core.consortium.own_changes import OWN_CHANGES
from twinledger.core.consortium.recovery.opening import RECOVERIES, read_recovery
from twinledger.core.consortium.storing import (
    DEAD_KEYS,
    DEAD_MEMBERS,
    DEAD_NODES,
    ENDORSEMENTS,
    RELEASED,
    decode_dead_member,
    decode_endorsement,
)
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import MapForm
from twinledger.core.ledger.content.reference import content_path
from twinledger.core.ledger.errors import Code, LedgerError, invariant
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.ledger.names import IdentityName, Section, TwinId
from twinledger.core.ledger.state import StateDraft, decode_leaf, take_out_of_leaf
from twinledger.core.ledger.untrusted import quoted
from twinledger.core.twins import approvals, commands, custody, tallies
from twinledger.core.twins.content import records as contents
from twinledger.core.twins.fleets import FLEETS, decode_fleet
from twinledger.core.twins.models.records import (
    COMPILED_MODELS,
    MODELS,
    ModelRecord,
    decode_compiled,
)
from twinledger.core.twins.models.relationships import RELATIONSHIP_TYPES
from twinledger.core.twins.policy import POLICIES, Policy
from twinledger.core.twins.private import bindings, collections, days, defaults, notices, terms
from twinledger.core.twins.records import (
    DESCRIBED_RELATIONSHIP_FORM,
    PROPERTY_FORM,
    RELATIONSHIP_FORM,
    SERIES_FORM,
    Origin,
    Property,
    Relationship,
    Series,
    TwinRecord,
    leaf_origin,
)
from twinledger.core.twins.rules import binding, progress, protection
from twinledger.core.twins.rules import records as rules
from twinledger.core.twins.series.corrections import CORRECTIONS, Correction, series_of_hour_record
from twinledger.core.twins.series.recounts import RECOUNTS, Recount
from twinledger.core.twins.series.totals import TOTALS, PeriodRecord, TotalsKey
from twinledger.core.twins.state_keys import (
    PROPERTIES,
    RELATIONSHIPS,
    TELEMETRY,
    TWINS,
    series_leaf_key,
)
from twinledger.core.twins.tree import TwinLeaf


class Readers(Enum):
    """The identities that may read a kind's records, besides admins and auditors, who read all.

    Three of them need a twin: see `StateLeafKind.part`.
    """

    NOBODY_ELSE = auto()
    EVERYONE = auto()
    TWIN_READERS = auto()
    """Identities that may read any part of the twin."""
    TWIN_ADMINISTRATORS = auto()
    """Identities that may administer the whole twin."""
    PATH_READERS = auto()
    """Identities that the twin's policy lets read the leaf's key, or the path that `part` gives."""
    APPROVAL_READERS = auto()
    """Identities for which `Visibility.reads_approval` is true, which needs the record itself."""


@dataclass(frozen=True, slots=True)
class StateIndex:
    """An index that every node derives from the records of one kind. No hash covers it.

    Attributes:
        name: The name of one entry, for the findings of an audit.
        tag: One byte that precedes its keys in the chain's database. Capital letters are free.
        keys: Returns the index keys of a record, given its key and value. When a record changes,
            storage deletes the keys of the old value and writes those of the new one, so no two
            records may share an index key.
    """

    name: str
    tag: bytes
    keys: Callable[[bytes, bytes], Iterable[bytes]]


@dataclass(eq=False, slots=True, kw_only=True)
class StateKind:
    """A family of records in the agreed state.

    Attributes:
        prefix: The first segment of its keys with the slash, or the whole key of a single record.
        readers: The identities that may read its records.
        indexes: The indexes derived from its records.
        count: Adds a record, given its key and value, to the tallies when a snapshot is installed.
            None if the kind's operations keep no tallies.
        outside_policy: The beginning of a leaf's key that its path in access rules does not have.
    """

    prefix: bytes
    readers: Readers
    indexes: tuple[StateIndex, ...] = ()
    count: Callable[[StateDraft, bytes, bytes], None] | None = None
    outside_policy: str = ""


@dataclass(eq=False, slots=True, kw_only=True)
class StateLeafKind(StateKind):
    """A kind whose records are leaves of the state tree.

    Attributes:
        decode: Decodes a record, given its key without the prefix and its value.
        part: Returns the twin and the path that a key without the prefix is about, or raises a
            LedgerError. It is asked only if the readers depend on a twin.
        proves_gaps: Whether its readers get proofs of absence that show another leaf's hashes.
    """

    decode: Callable[[str, bytes], object]
    part: Callable[[str], tuple[TwinId, str]] = lambda twin_id: (names.twin_id(twin_id), "")
    proves_gaps: bool = False


@dataclass(eq=False, slots=True, kw_only=True)
class TwinLeafKind(StateKind):
    """A kind whose records are leaves of a twin's tree. Their keys are PREFIX ID / REST.

    Attributes:
        name: The noun for one record.
        plural: The noun for several. It names the field of a `Twin` that lists them.
        form: The canonical map of a record. It has the keys `origin` and `salt`.
        check_name: Raises a LedgerError unless a leaf's key can have this text after its first
            segment.
        read: Returns what reads show of a leaf, given the twin's id, the leaf's key and its decoded
            record.
        sections: If given, REST begins with one of them and is the leaf's key. Otherwise the
            leaf's key is PREFIX REST.
        longer_form: The form of those of its records that have an entry more, if there are such.
    """

    name: str
    plural: str
    form: MapForm
    check_name: Callable[[str], object]
    read: Callable[[str, str, Mapping[str, Any]], object]
    sections: tuple[bytes, ...] = ()
    longer_form: MapForm | None = None

    def form_of(self, raw: bytes) -> MapForm:
        """Returns the form of one of its records in the state."""
        longer = self.longer_form
        return longer if longer is not None and longer.has_size_of(raw) else self.form

    def has_keys(self, keys: set[str]) -> bool:
        """Returns whether one of its forms has exactly these keys."""
        longer = self.longer_form
        return keys == set(self.form.keys) or (longer is not None and keys == set(longer.keys))

    def position(self, key: bytes, refusal: Code) -> tuple[TwinId, bytes]:
        """Returns the twin of a record of this kind, and its leaf's key; or raises `refusal`."""
        twin_id, slash, rest = key[len(self.prefix) :].partition(b"/")
        # Without the check of sections, a record could pose as the leaf of another kind.
        in_section = not self.sections or rest.startswith(self.sections)
        if not slash or not twin_id.isascii() or not in_section:
            raise _unknown(key, refusal)
        return TwinId(twin_id.decode()), rest if self.sections else self.prefix + rest

    def take_salt(self, raw: bytes) -> tuple[bytes, bytes]:
        """Returns the salt of a record and the record without it, or raises DATA_DAMAGED."""
        form = self.form_of(raw)
        return take_out_of_leaf(form, raw, form.keys.index("salt"))


class KindTable:
    """State kinds, looked up by the first segment of a key."""

    def __init__(self, *kinds: StateKind) -> None:
        """Refuses, with INTERNAL, kinds that are incomplete or collide."""
        self.kinds = kinds
        self.leaf_kinds = tuple([kind for kind in kinds if isinstance(kind, TwinLeafKind)])
        self.by_prefix = {kind.prefix: kind for kind in kinds}
        self.by_leaf_prefix: dict[bytes, TwinLeafKind] = {}
        self.indexes = {index.tag: index for kind in kinds for index in kind.indexes}
        self.indexed_prefixes = tuple([kind.prefix for kind in kinds if kind.indexes])
        invariant(len(self.by_prefix) == len(kinds), "two state kinds have one prefix")
        invariant(all(_first_segment(p) == p for p in self.by_prefix), "a prefix is one segment")
        tags = [index.tag for kind in kinds for index in kind.indexes if len(index.tag) == 1]
        invariant(tags == list(self.indexes), "each index has one byte of its own as its tag")
        for kind in self.leaf_kinds:
            invariant({"origin", "salt"} <= set(kind.form.keys), "a leaf has origin and salt")
            for prefix in kind.sections or (kind.prefix,):
                invariant(prefix not in self.by_leaf_prefix, "two leaf kinds have one prefix")
                self.by_leaf_prefix[prefix] = kind


def _first_segment(key: bytes) -> bytes:
    segment, slash, _ = key.partition(b"/")
    return segment + slash


def _incoming_keys(key: bytes, _value: bytes) -> Iterator[bytes]:
    _, source, name, target = key.split(b"/")
    yield b"/".join((target, name, source))


def _check_relationship_name(text: str) -> None:
    name, _, target = text.partition("/")
    names.relationship(name)
    names.twin_id(target)


def _series_of_totals(text: str) -> tuple[TwinId, str]:
    key = TotalsKey.parse(text)
    return key.twin_id, series_leaf_key(key.series)


def _count_series(state: StateDraft, key: bytes, _raw: bytes) -> None:
    tallies.add_series(state, key)


def _count_record(state: StateDraft, key: bytes, _raw: bytes) -> None:
    state.count(key, 1)


def _count_private_record(state: StateDraft, key: bytes, _raw: bytes) -> None:
    tallies.count_private_record(state, key, 1)


def _count_private_series(state: StateDraft, key: bytes, raw: bytes) -> None:
    erased = bindings.erased_count(bindings.PrivateSeries.decode("", raw))
    tallies.count_private_series(state, key, len(raw), True)
    tallies.count_erased_bindings(state, key, erased)


def _check_private_name(text: str) -> None:
    top, _, series = text.partition("/")
    names.path(series if top == "telemetry" else "", PATH_DEPTH_MAX)


def _state_leaf(
    prefix: bytes, readers: Readers, decode: Callable[[bytes], object] = decode_leaf
) -> StateLeafKind:
    """Returns a kind without indexes whose records can be decoded without their keys."""
    return StateLeafKind(prefix=prefix, readers=readers, decode=lambda _, raw: decode(raw))


def _of_rule_and_twin(prefix: bytes, decode: Callable[[bytes], object]) -> StateLeafKind:
    return StateLeafKind(
        prefix=prefix,
        readers=Readers.TWIN_ADMINISTRATORS,
        decode=lambda _, raw: decode(raw),
        part=rules.twin_of_fired,
    )


INCOMING: Final = StateIndex("incoming relationship", b"i", _incoming_keys)
"""TARGET/NAME/SOURCE for every relationship: finds the relationships that point to a twin."""
HELD: Final = StateIndex("held content", b"H", contents.held_keys)
"""MEMBER/ID/PATH for every present and former holder: finds the paths of one member."""

PROPERTY: Final = TwinLeafKind(
    prefix=PROPERTIES,
    readers=Readers.PATH_READERS,
    name="property",
    plural="properties",
    form=PROPERTY_FORM,
    read=Property.read,
    check_name=lambda path: names.path(path, PATH_DEPTH_MAX),
    sections=tuple([f"{section.value}/".encode() for section in Section]),
    count=lambda state, key, _: tallies.add_property(state, key),
)
RELATIONSHIP: Final = TwinLeafKind(
    prefix=RELATIONSHIPS,
    readers=Readers.PATH_READERS,
    name="relationship",
    plural="relationships",
    form=RELATIONSHIP_FORM,
    longer_form=DESCRIBED_RELATIONSHIP_FORM,
    read=Relationship.read,
    check_name=_check_relationship_name,
    indexes=(INCOMING,),
    count=tallies.add_relationship,
)
SERIES: Final = TwinLeafKind(
    prefix=TELEMETRY,
    readers=Readers.PATH_READERS,
    name="series",
    plural="series",
    form=SERIES_FORM,
    read=Series.read,
    check_name=lambda series: names.path(series, PATH_DEPTH_MAX),
    count=_count_series,
)
COMMAND: Final = TwinLeafKind(
    prefix=commands.REQUESTS,
    readers=Readers.PATH_READERS,
    name="command",
    plural="commands",
    form=commands.COMMAND_FORM,
    read=commands.Command.read,
    check_name=commands.name_and_number,
)
CONTENT: Final = TwinLeafKind(
    prefix=contents.CONTENTS,
    readers=Readers.PATH_READERS,
    name="content",
    plural="contents",
    form=contents.CONTENT_FORM,
    read=contents.Content.read,
    check_name=lambda path: content_path(path, PATH_DEPTH_MAX),
    indexes=(HELD,),
    count=lambda state, key, raw: tallies.add_content(
        state, key, erased=contents.Content.decode(*contents.split_content_key(key), raw).erased
    ),
    outside_policy="content/",
)
PRIVATE_SERIES: Final = TwinLeafKind(
    prefix=bindings.PRIVATE_SERIES,
    readers=Readers.PATH_READERS,
    name="private series",
    plural="private_series",
    form=bindings.PRIVATE_SERIES_FORM,
    read=bindings.PrivateSeries.read,
    check_name=_check_private_name,
    count=_count_private_series,
    outside_policy="private/",
)

TABLE = KindTable(
    _state_leaf(CONSORTIUM_KEY, Readers.EVERYONE, Consortium.decode),
    _state_leaf(CONFIGURATION_KEY, Readers.EVERYONE),
    _state_leaf(PROTOCOL_KEY, Readers.EVERYONE, Protocol.decode),
    _state_leaf(COUNT_KEY, Readers.EVERYONE, proposal_count),
    StateLeafKind(
        prefix=PROPOSALS,
        readers=Readers.EVERYONE,
        decode=lambda number, raw: Proposal.decode(int(number), raw),
    ),
    StateLeafKind(
        prefix=IDENTITIES,
        readers=Readers.EVERYONE,
        decode=lambda name, raw: IdentityRecord.decode(IdentityName(name), raw),
    ),
    _state_leaf(RECOVERIES, Readers.NOBODY_ELSE, read_recovery),
    _state_leaf(CONVICTIONS, Readers.NOBODY_ELSE, Conviction.decode),
    _state_leaf(ENDORSEMENTS, Readers.NOBODY_ELSE, decode_endorsement),
    _state_leaf(ALLOWANCES_KEY, Readers.EVERYONE, read_numbers),
    _state_leaf(ALLOWANCE_USED, Readers.NOBODY_ELSE, read_numbers),
    _state_leaf(OWN_CHANGES, Readers.NOBODY_ELSE),
    _state_leaf(DEAD_NODES, Readers.NOBODY_ELSE),
    _state_leaf(DEAD_KEYS, Readers.NOBODY_ELSE),
    _state_leaf(DEAD_MEMBERS, Readers.EVERYONE, decode_dead_member),
    _state_leaf(RELEASED, Readers.EVERYONE),
    _state_leaf(MODELS, Readers.EVERYONE, ModelRecord.decode),
    StateLeafKind(prefix=COMPILED_MODELS, readers=Readers.EVERYONE, decode=decode_compiled),
    StateLeafKind(
        prefix=TWINS,
        readers=Readers.TWIN_READERS,
        decode=lambda twin_id, raw: TwinRecord.decode(TwinId(twin_id), raw),
    ),
    _state_leaf(POLICIES, Readers.TWIN_ADMINISTRATORS, Policy.decode),
    PROPERTY,
    RELATIONSHIP,
    COMMAND,
    _state_leaf(commands.REQUEST_LISTS, Readers.TWIN_ADMINISTRATORS, commands.decode_list),
    SERIES,
    StateLeafKind(
        prefix=TOTALS,
        readers=Readers.PATH_READERS,
        decode=lambda _, raw: PeriodRecord.decode(raw),
        part=_series_of_totals,
        proves_gaps=True,
    ),
    CONTENT,
    StateLeafKind(
        prefix=contents.CONTENT_VERSIONS,
        readers=Readers.PATH_READERS,
        decode=lambda _, raw: contents.ContentVersion.decode(raw),
        part=contents.part_of_version,
    ),
    _state_leaf(rules.RULES, Readers.EVERYONE, rules.RuleHead.decode),
    StateLeafKind(
        prefix=rules.VERSIONS,
        readers=Readers.EVERYONE,
        decode=lambda _, raw: rules.VersionRecord.decode(raw),
        count=protection.count_version,
    ),
    _state_leaf(rules.ACCEPTANCES, Readers.EVERYONE, rules.Acceptance.decode),
    StateLeafKind(
        prefix=rules.BINDINGS,
        readers=Readers.EVERYONE,
        decode=lambda _, raw: rules.decode_binding(raw),
        count=lambda state, key, _: rules.count_binding(state, key, 1),
    ),
    _of_rule_and_twin(rules.FIRED, rules.decode_fired),
    # Since protocol 2.
    StateLeafKind(
        prefix=CORRECTIONS,
        readers=Readers.PATH_READERS,
        decode=lambda _, raw: Correction.decode(raw),
        part=series_of_hour_record,
    ),
    StateLeafKind(
        prefix=RECOUNTS,
        readers=Readers.PATH_READERS,
        decode=lambda _, raw: Recount.decode(raw),
        part=series_of_hour_record,
    ),
    StateLeafKind(
        prefix=FLEETS,
        readers=Readers.EVERYONE,
        decode=lambda _, raw: decode_fleet(raw),
        count=_count_record,
    ),
    StateLeafKind(
        prefix=binding.FAMILIES,
        readers=Readers.EVERYONE,
        decode=lambda _, raw: binding.decode_families(raw),
        count=_count_record,
    ),
    _state_leaf(binding.TERMS, Readers.EVERYONE, binding.decode_terms),
    StateLeafKind(
        prefix=binding.FOLLOWED,
        readers=Readers.TWIN_READERS,
        decode=lambda _, raw: binding.Followed.decode(raw),
        count=lambda state, _, raw: binding.count_followed(state, raw, 1),
    ),
    _of_rule_and_twin(progress.WATCHES, progress.Watch.decode),
    _of_rule_and_twin(progress.FAN_OUTS, progress.FanOut.decode),
    StateLeafKind(prefix=RELATIONSHIP_TYPES, readers=Readers.EVERYONE, decode=decode_compiled),
    _state_leaf(approvals.COUNT_KEY, Readers.EVERYONE, approvals.approval_count),
    _state_leaf(approvals.OPEN_LISTS, Readers.EVERYONE, approvals.decode_open_list),
    StateLeafKind(
        prefix=approvals.APPROVALS,
        readers=Readers.APPROVAL_READERS,
        decode=lambda number, raw: approvals.ApprovalRecord.decode(int(number), raw),
    ),
    PRIVATE_SERIES,
    _state_leaf(bindings.PRIVATE_TWINS, Readers.TWIN_ADMINISTRATORS, bindings.PrivateTwin.decode),
    StateLeafKind(
        prefix=bindings.TWIN_COUNT_KEY,
        readers=Readers.NOBODY_ELSE,
        decode=lambda _, raw: bindings.twin_count(raw),
        count=_count_private_record,
    ),
    _state_leaf(bindings.TWIN_NUMBERS, Readers.NOBODY_ELSE),
    StateLeafKind(
        prefix=defaults.PRIVATE_MODELS,
        readers=Readers.EVERYONE,
        decode=lambda _, raw: defaults.decode_private_models(raw),
        count=_count_private_record,
    ),
    _state_leaf(collections.COLLECTIONS, Readers.NOBODY_ELSE, collections.Collection.decode),
    _state_leaf(collections.CHANGES, Readers.NOBODY_ELSE, collections.Change.decode),
    _state_leaf(days.DAYS, Readers.NOBODY_ELSE, days.Day.decode),
    _state_leaf(terms.FORMER_TERMS, Readers.NOBODY_ELSE, terms.FormerTerms.decode),
    _state_leaf(terms.FORMER_FLEETS, Readers.NOBODY_ELSE),
    _of_rule_and_twin(notices.UNSEEN, notices.decode_unseen),
    _of_rule_and_twin(progress.SKIPPED, progress.decode_skipped),
    StateLeafKind(
        prefix=custody.CUSTODY,
        readers=Readers.TWIN_READERS,
        decode=lambda _, raw: custody.CustodyRecord.decode(raw),
        count=lambda state, _key, _raw: _count_record(state, custody.CUSTODY_TALLY, b""),
        proves_gaps=True,
    ),
    StateLeafKind(
        prefix=custody.ENTRIES,
        readers=Readers.TWIN_READERS,
        decode=lambda _, raw: custody.CustodyEntry.decode(raw),
        part=custody.twin_of_entry,
    ),
)
"""Every kind of the agreed state. `docs/formats`, "State", lists the same kinds."""


# Lookups. The caller knows where a key came from, so it names the code that refuses an unknown one.


def kind_of(key: bytes, refusal: Code) -> StateKind:
    """Returns the kind of a key of the state, or raises `refusal`."""
    kind = TABLE.by_prefix.get(_first_segment(key))
    if kind is None:
        raise _unknown(key, refusal)
    return kind


def state_leaf_kind(key: bytes, refusal: Code) -> StateLeafKind:
    """Returns the kind of a key of the state tree, or raises `refusal`."""
    kind = kind_of(key, refusal)
    if not isinstance(kind, StateLeafKind):
        raise LedgerError(refusal, "that key belongs to a twin's tree, not to the state tree")
    return kind


def twin_leaf_kind(leaf_key: bytes, refusal: Code) -> TwinLeafKind:
    """Returns the kind of a key of a twin's tree, or raises `refusal`."""
    kind = TABLE.by_leaf_prefix.get(_first_segment(leaf_key))
    if kind is None:
        raise LedgerError(refusal, f"no twin has anything at {_displayed(leaf_key)}")
    return kind


def _unknown(key: bytes, refusal: Code) -> LedgerError:
    return LedgerError(refusal, f"the key {_displayed(key)} is of no known state kind")


def _displayed(key: bytes) -> str:
    return quoted(key[:256])


# Between records of the state and leaves of twins' trees.


class LeafPosition(NamedTuple):
    """The position of a leaf: the twin whose tree has it, and its key in that tree."""

    twin_id: TwinId
    key: bytes


def leaf_position(key: bytes, refusal: Code) -> LeafPosition | None:
    """Returns the position of a record in its twin's tree; None for a leaf of the state tree.

    Raises:
        LedgerError: `refusal`, if the key is of no known kind.
    """
    kind = kind_of(key, refusal)
    return LeafPosition(*kind.position(key, refusal)) if isinstance(kind, TwinLeafKind) else None


def record_origin(key: bytes, raw: bytes) -> Origin:
    """Returns the origin of a twin's leaf, given its key in the state; or raises DATA_DAMAGED."""
    kind = kind_of(key, Code.DATA_DAMAGED)
    if not isinstance(kind, TwinLeafKind):
        raise LedgerError(Code.DATA_DAMAGED, f"{_displayed(key)} is no leaf of a twin")
    return leaf_origin(kind.form_of(raw), raw)


def leaf_record_key(position: LeafPosition, refusal: Code) -> bytes:
    """Returns the key of a leaf's record in the state, or raises `refusal`."""
    kind = twin_leaf_kind(position.key, refusal)
    rest = position.key if kind.sections else position.key[len(kind.prefix) :]
    return kind.prefix + position.twin_id.encode() + b"/" + rest


def twin_leaf(leaf_key: bytes, raw: bytes) -> TwinLeaf:
    """Returns the leaf that a record of the state is hashed as, or raises DATA_DAMAGED."""
    return TwinLeaf(leaf_key, *twin_leaf_kind(leaf_key, Code.DATA_DAMAGED).take_salt(raw))


_Scan = Callable[[bytes], Iterable[tuple[bytes, bytes]]]
"""Returns the records of the state whose keys begin with a prefix."""


def leaf_records(
    scan: _Scan, twin_id: TwinId, kinds: Iterable[TwinLeafKind] = ()
) -> Iterator[tuple[bytes, bytes]]:
    """Yields the key in a twin's tree and the record of each leaf; by default of all kinds."""
    for kind in kinds or TABLE.leaf_kinds:
        for key, raw in scan(kind.prefix + twin_id.encode() + b"/"):
            if position := leaf_position(key, Code.DATA_DAMAGED):
                yield position.key, raw


def twin_leaves(scan: _Scan, twin_id: TwinId) -> dict[bytes, TwinLeaf]:
    """Returns the leaves of all kinds in a twin's tree by key, or raises DATA_DAMAGED."""
    return {key: twin_leaf(key, raw) for key, raw in leaf_records(scan, twin_id)}


def twin_content(twin_id: str, leaves: Iterable[tuple[bytes, bytes]]) -> dict[str, list[Any]]:
    """Returns what reads show of leaves, under each kind's `plural`, or raises DATA_DAMAGED.

    Each leaf is its key and its record, from the state or, without the salt, from a proof.
    """
    content: dict[str, list[Any]] = {kind.plural: [] for kind in TABLE.leaf_kinds}
    for key, raw in leaves:
        plural, item = read_leaf(twin_id, key, raw)
        content[plural].append(item)
    return content


def read_leaf(twin_id: str, key: bytes, raw: bytes) -> tuple[str, object]:
    """Returns the `plural` of a leaf's kind and what reads show of it, as `twin_content` does."""
    kind = twin_leaf_kind(key, Code.DATA_DAMAGED)
    record = decode_leaf(raw)
    if type(record) is not dict or not kind.has_keys(record.keys() | {"salt"}):
        raise LedgerError(Code.DATA_DAMAGED, f"the record of a {kind.name}")
    return kind.plural, kind.read(twin_id, key.decode("ascii"), record)
