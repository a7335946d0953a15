"""Records of the former model, access rules and custody of twins with private series.

Readers judge a segment by the terms before its block. A node that joined by a snapshot has no
earlier state, so the present one keeps them, as a list that is linked by heights.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from twinledger.core.ledger.canonical import INT_MAX, MapForm
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import StateView, decode_leaf, split_leaf
from twinledger.core.twins.custody import custody_key
from twinledger.core.twins.fleets import fleet_key
from twinledger.core.twins.policy import policy_key
from twinledger.core.twins.private.bindings import SeriesBinding, find_private_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import twin_key

FORMER_TERMS: Final[bytes] = b"former-terms/"
FORMER_FLEETS: Final[bytes] = b"former-fleet/"

_FORM: Final = MapForm(model=str, policy=bytes, previous=int, retired=bool, salt=bytes)
_CUSTODY_FORM: Final = MapForm(
    custody=bytes, model=str, policy=bytes, previous=int, retired=bool, salt=bytes
)


class FormerTerms(NamedTuple):
    """A twin's terms before a block that changed them. `previous` is the last such block, or 0."""

    model: str
    policy: bytes
    previous: int
    retired: bool
    salt: bytes
    custody: bytes = b""

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        terms = self[:5]
        custody = self.custody
        return _CUSTODY_FORM.encode(custody, *terms) if custody else _FORM.encode(*terms)

    @classmethod
    def decode(cls, raw: bytes) -> FormerTerms:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        if not _CUSTODY_FORM.has_size_of(raw):
            return cls(*split_leaf(_FORM, raw))
        custody, *terms = split_leaf(_CUSTODY_FORM, raw)
        return cls(*terms)._replace(custody=custody)


def former_terms_key(twin_id: str, height: int) -> bytes:
    """Returns the state key of a twin's terms before a block that changed them."""
    return FORMER_TERMS + f"{twin_id}/#{height}".encode()


def former_fleet_key(member: str, height: int = 0) -> bytes:
    """Returns the key of a member's fleet rules before a block, or else that of the last height."""
    return FORMER_FLEETS + (f"{member}/#{height}" if height else member).encode()


def fleet_changed(state: StateView, member: str) -> int:
    """Returns the last height that changed a member's fleet rules since any series was private."""
    raw = state.get(former_fleet_key(member))
    height = 0 if raw is None else decode_leaf(raw)
    if not isinstance(height, int):
        raise LedgerError(Code.DATA_DAMAGED, "the record of former fleet rules")
    return height


def _former_fleet(state: StateView, member: str, height: int) -> tuple[int, bytes]:
    match decode_leaf(state.get(former_fleet_key(member, height)) or b""):
        case [int(previous), bytes(fleet)]:
            return previous, fleet
    raise LedgerError(Code.DATA_DAMAGED, "the record of former fleet rules")


@frozen
class TwinTerms:
    """A twin as it was before a block, and a view of the state with its access rules of then.

    Attributes:
        twin: Its record, of which the owner, the model and `retired` are those of then.
        heights: The blocks before which its terms were the same, as far as the state knows.
    """

    twin: TwinRecord
    heights: range
    _state: StateView
    _former: dict[bytes, bytes]

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key of the state."""
        return self._former[key] or None if key in self._former else self._state.get(key)


def terms_before(
    state: StateView, twin_id: TwinId, binding: SeriesBinding, height: int
) -> TwinTerms:
    """Returns the terms of a binding before a block from 1, given that state or any later one."""
    return next(terms for terms in all_terms(state, twin_id, binding) if height in terms.heights)


def all_terms(state: StateView, twin_id: TwinId, binding: SeriesBinding) -> Iterator[TwinTerms]:
    """Yields the terms of a binding, the newest first.

    A sale freezes them, so that the seller's late samples count and the buyer adds none.
    """
    twin = TwinRecord.decode(twin_id, state.get(twin_key(twin_id)) or b"")
    twin = replace(twin, owner=binding.owner)
    private = find_private_twin(state, twin_id)
    former: dict[bytes, bytes] = {}
    changed = binding.sold or (private.changed if private else 0)
    last = INT_MAX
    fleet = fleet_changed(state, binding.owner)
    while last:
        if changed and changed in (last, binding.sold):
            terms = FormerTerms.decode(state.get(former_terms_key(twin_id, changed)) or b"")
            twin = replace(twin, model=terms.model, retired=terms.retired)
            changed, former[policy_key(twin_id)] = terms.previous, terms.policy
            former[custody_key(twin_id)] = terms.custody
        if fleet == last:
            fleet, former[fleet_key(binding.owner)] = _former_fleet(state, binding.owner, fleet)
        yield TwinTerms(twin, range(max(changed, fleet) + 1, last + 1), state, {**former})
        last = max(changed, fleet)
