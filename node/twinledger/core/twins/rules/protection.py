"""The lines `protects` and `writes without a grant`, which keep one side from undoing a rule.

Each operation asks for itself, with its own authors. So an approval waits until the parties have
answered, and another rule, which signs for nobody, is refused like a person.

Both lines reach only the twins that the rule binds, because only their owners have agreed to them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.operations.context import Context, WorkBudget
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import CountedState, StateDraft, StateView
from twinledger.core.twins.access import Access
from twinledger.core.twins.access_rules import WHOLE_TWIN, Permission, SignOff, in_force
from twinledger.core.twins.records import PROPERTY_FORM, TwinRecord, leaf_origin
from twinledger.core.twins.rules import binding, records
from twinledger.core.twins.rules.definitions import (
    PROTECTABLE,
    READINGS,
    RESULTS,
    Definition,
    Terms,
    overlap,
)

TALLY: Final = b"contracts"
_VERSION_WORK: Final = 20
_CONTRACT_WORK: Final = 60
_PATH_BYTES_PER_WORK: Final = 32
"""The bytes of a rule whose paths are compared with one of an operation for one unit of work."""
_SECOND: Final = b"\x06second\x09"
_PROTECTS: Final = b"\x08protects\x08"
_WRITES: Final = b"\x14writes_without_grant\x02"
"""Entries in canonical form. A version's record ends with its map `second`, and that with this."""
_GUARDING: Final = Permission.WRITE | Permission.ADMINISTER


@frozen
class Contract:
    """A version with one of those lines. A list of paths is empty unless its line asks for it."""

    version: str
    terms: Terms
    protects: tuple[str, ...]
    readings: tuple[str, ...]
    settings: tuple[str, ...]
    results: tuple[str, ...]
    alarms: tuple[str, ...]
    granted: tuple[str, ...]
    lasting: tuple[str, ...]
    """The series that one side cannot erase. An erasure would also remove their alarms."""

    @staticmethod
    def of(version: str, definition: Definition) -> Contract | None:
        """Returns None for a version without those lines."""
        second = definition.second
        if second is None or not (second.protects or second.writes_without_grant):
            return None
        readings, settings, results, alarms = (
            definition.protectable(word) if word in second.protects else () for word in PROTECTABLE
        )
        granted = definition.protectable(RESULTS) if second.writes_without_grant else ()
        lasting = definition.protectable(READINGS) if alarms else readings
        return Contract(
            version,
            second.terms,
            second.protects,
            readings,
            settings,
            results,
            alarms,
            granted,
            lasting,
        )

    def is_author(self, identity: str) -> bool:
        """Returns whether an author is any version of its rule."""
        return identity.startswith(self.version.partition("@")[0] + "@")


class Objection(NamedTuple):
    """A change that needs the parties of a contract, in words that the parties can follow."""

    contract: Contract
    change: str


def contract_in(version: str, raw: bytes) -> Contract | None:
    """Returns the contract in the record of a version, if it is one."""
    return _decoded(version, raw) if _has_lines(raw) else None


def _has_lines(raw: bytes) -> bool:
    """Tells without decoding, which is slow. It is exact for a version of the second edition."""
    return raw.endswith(_WRITES) or 0 <= raw.rfind(_SECOND) < raw.rfind(_PROTECTS)


@lru_cache(maxsize=256)
def _decoded(version: str, raw: bytes) -> Contract | None:
    return Contract.of(version, records.VersionRecord.decode(raw).definition)


def count_version(state: StateDraft, key: bytes, raw: bytes) -> None:
    """Counts the record of a version that is a contract, so that other ledgers look for none."""
    if contract_in(key.removeprefix(records.VERSIONS).decode(), raw) is not None:
        state.count(TALLY, 1)


def has_contracts(state: CountedState) -> bool:
    """Returns whether any version on the ledger is a contract."""
    return state.tally(TALLY) > 0


def require_granted(state: StateView, versions: Iterable[str], grants_writes: bool) -> None:
    """Raises unless `grants_writes` is true exactly if one of `versions` writes without a grant.

    Raises:
        LedgerError: WRITES_NOT_GRANTED or INVALID_RULE.
    """
    writers = [version for version in versions if _record(state, version).endswith(_WRITES)]
    if writers and not grants_writes:
        raise LedgerError(Code.WRITES_NOT_GRANTED, writers[0])
    if grants_writes and not writers:
        raise LedgerError(Code.INVALID_RULE, "it grants writes, but no rule asks for that")


def _record(state: StateView, version: str) -> bytes:
    return state.get(records.version_key(version)) or b""


def hinders_grant(sign_off: SignOff, path: str) -> bool:
    """Returns whether a sign-off keeps a rule from writing a property without a grant.

    Otherwise an owner could get around any sign-off by accepting a rule of its own.
    """
    is_near = sign_off.path == WHOLE_TWIN or overlap(sign_off.path, path)
    return is_near and bool(sign_off.permissions & _GUARDING)


def is_granted(contract: Contract, access: Access, path: str) -> bool:
    """Returns whether a version may write a property of a bound twin, whatever its policy."""
    return path in contract.granted and not any(
        hinders_grant(sign_off, path) and in_force(sign_off, access.time_us)
        for sign_off in access.policy.sign_offs
    )


class Protection:
    """The contracts that bind one twin. Each method yields their objections to a change."""

    def __init__(
        self, state: StateView, twin: TwinRecord, budget: WorkBudget | None = None, paths: int = 1
    ) -> None:
        """Charges the work of finding the contracts, and of asking them about `paths` paths."""
        self._state, self._twin_id = state, twin.twin_id
        followed = binding.load_followed(state, twin.twin_id)
        accepted = binding.accepted_versions(state, twin, budget)
        kept = [name for name in followed if binding.is_in_force(state, name)]
        stored = {
            version: raw
            for version in binding.with_followed(accepted, kept)
            if _has_lines(raw := _record(state, version))
            and binding.find_terms(state, version) is not None
            and binding.is_in_force(state, version)
        }
        if budget is not None:
            budget.charge(_VERSION_WORK * (1 + len(followed) + len(accepted)))
            for size in map(len, stored.values()):
                budget.charge(_CONTRACT_WORK + size // 2 + paths * (size // _PATH_BYTES_PER_WORK))
        self.contracts = [*filter(None, (contract_in(name, raw) for name, raw in stored.items()))]

    def granted(self, author: str, access: Access, paths: Sequence[str]) -> frozenset[str]:
        """Returns the properties among `paths` that an author writes without a grant."""
        own = [contract for contract in self.contracts if contract.version == author]
        return frozenset(
            [path for contract in own for path in paths if is_granted(contract, access, path)]
        )

    def to_change(self, path: str, author: str, *, deletes: bool = False) -> Iterator[Objection]:
        """To setting, incrementing or deleting a property, or to making it private."""
        for other in self._others(author):
            written = [
                other_path for other_path in (*other.results, *other.granted) if other_path != path
            ]
            if setting := _first_near(path, other.settings):
                yield self._objection(other, setting, "changes it")
            elif path in other.results and self._has_set(other, path):
                yield self._objection(other, path, "changes what the rule has set")
            elif not deletes and (blocked := _first_near(path, written)):
                yield self._objection(other, blocked, f"puts {path} in its way")

    def to_hide(self, path: str) -> Iterator[Objection]:
        """To a private value, which no rule can read or replace."""
        for other in self._others(""):
            if hidden := _first_near(path, (*other.settings, *other.results, *other.granted)):
                yield self._objection(other, hidden, "makes it private")

    def to_rewrite(self, path: str, change: str) -> Iterator[Objection]:
        """To correcting a series."""
        for other in self._others(""):
            if _first_near(path, other.readings):
                yield self._objection(other, path, change)

    def to_erase(self, path: str) -> Iterator[Objection]:
        """To erasing a private series."""
        for other in self._others(""):
            if _first_near(path, other.lasting):
                yield self._objection(other, path, "erases it")

    def to_backfill(self, path: str, authors: Iterable[IdentityRecord]) -> Iterator[Objection]:
        """To samples that are not newer than a series' latest, and so can cut an episode short.

        A party's device is exempt. Or any writer could lock a logger out with one recent sample.
        """
        devices = {author.member for author in authors if author.role is Role.DEVICE}
        for objection in self.to_rewrite(path, "adds a sample that is not after its latest"):
            if devices.isdisjoint(objection.contract.terms.parties):
                yield objection

    def to_close(self, name: str) -> Iterator[Objection]:
        """To closing an alarm."""
        for contract in self.contracts:
            if name in contract.alarms:
                yield self._objection(contract, f"the alarm {name}", "closes it")

    def to_migrate(self) -> Iterator[Objection]:
        """To another model, which can drop a property or change its unit without touching it."""
        for contract in self.contracts:
            if contract.readings or contract.settings or contract.results or contract.granted:
                yield self._objection(contract, "values", "changes their model")

    def to_sign_off(self, sign_off: SignOff) -> Iterator[Objection]:
        """To a sign-off that would stop a write without a grant."""
        for other in self._others(""):
            if path := next(
                (
                    granted_path
                    for granted_path in other.granted
                    if hinders_grant(sign_off, granted_path)
                ),
                "",
            ):
                yield self._objection(other, path, "stops the rule from writing it")

    def _others(self, author: str) -> list[Contract]:
        return [contract for contract in self.contracts if contract.version != author]

    def _has_set(self, contract: Contract, path: str) -> bool:
        raw = self._state.get(f"property/{self._twin_id}/{path}".encode())
        return raw is not None and contract.is_author(leaf_origin(PROPERTY_FORM, raw).authors[0])

    def _objection(self, contract: Contract, part: str, change: str) -> Objection:
        words = f"{contract.version} protects {part} of {self._twin_id}, and this {change}"
        return Objection(contract, words)


def _first_near(path: str, paths: Iterable[str]) -> str:
    return next((other_path for other_path in paths if overlap(path, other_path)), "")


def protection_of(
    state: CountedState, twin: TwinRecord, context: Context, paths: int = 1
) -> Protection | None:
    """Returns what protects a twin against an operation; None if nothing does.

    It counts work, so call it before any check: their order is no part of the agreement.
    """
    if context.rebuilding or not has_contracts(state):
        return None
    protection = Protection(state, twin, context.budget, paths)
    return protection if protection.contracts else None


def require_consent(state: StateView, objections: Iterable[Objection], context: Context) -> None:
    """Raises PARTY_MISSING unless the parties of each objection have signed."""
    for contract, change in objections:
        binding.require_parties(state, contract.terms, context, change)
