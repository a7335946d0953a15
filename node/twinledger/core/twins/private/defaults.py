"""Private models: a member's readers for the series of all its twins of a model."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Final

from twinledger.core.consortium.operations.context import WorkBudget
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.state import CountedState, StateDraft, StateView, decode_leaf
from twinledger.core.twins import tallies
from twinledger.core.twins.fleets import fleet_name
from twinledger.core.twins.models.records import CHECKED_PREFIX, find_model
from twinledger.core.twins.records import TwinRecord

PRIVATE_MODELS: Final[bytes] = b"private-models/"

_RECORD_WORK: Final = 20
_MODEL_WORK: Final = 3
_BYTES_PER_WORK: Final = 128


@frozen
class PrivateModel:
    """A model whose twins take no public samples while one member owns them.

    Attributes:
        model: Its id without a version, or a free label. It covers subtypes too.
        readers: The readers that a series gets with its first sample, ascending.
        keep_days: How long a day's samples are kept; 0 is for ever.
    """

    model: str
    readers: tuple[str, ...]
    keep_days: int


def private_models_key(member: str) -> bytes:
    """Returns the state key of a member's private models, which is also that of their tally."""
    return PRIVATE_MODELS + member.encode()


@lru_cache(maxsize=128)  # a consortium has at most 99 such records
def decode_private_models(raw: bytes) -> Mapping[str, PrivateModel]:
    """Returns the entries of a member's record, ascending by model; or raises DATA_DAMAGED."""
    record = decode_leaf(raw)
    if not isinstance(record, dict):
        raise LedgerError(Code.DATA_DAMAGED, "the record of a member's private models")
    return {name: _read_entry(name, record[name]) for name in sorted(record)}


def _read_entry(name: str, item: CanonicalValue) -> PrivateModel:
    match item:
        case [list(readers), int(keep_days)]:
            return PrivateModel(name, tuple(map(str, readers)), keep_days)
    raise LedgerError(Code.DATA_DAMAGED, "the record of a member's private models")


def encode_private_models(models: Iterable[PrivateModel]) -> bytes:
    """Returns the canonical leaf."""
    return encode({model.model: [[*model.readers], model.keep_days] for model in models})


def load_private_models(state: StateView, member: str) -> Mapping[str, PrivateModel]:
    """Returns a member's private models, ascending."""
    raw = state.get(private_models_key(member))
    return {} if raw is None else decode_private_models(raw)


def store_private_models(state: StateDraft, member: str, models: list[PrivateModel]) -> None:
    """Stores a member's private models. Without any it has no leaf."""
    key = private_models_key(member)
    tallies.count_private_record(state, key, int(bool(models)) - state.tally(key))
    if models:
        state.put(key, encode_private_models(models))
    else:
        state.delete(key)


def default_among(
    state: StateView, models: Mapping[str, PrivateModel], model: str
) -> PrivateModel | None:
    """Returns the entry for a twin's model or label: its own, or else that of the least base."""
    own = models.get(fleet_name(model))
    if own is not None or not models or not model.startswith(CHECKED_PREFIX):
        return own
    compiled = find_model(state, model)
    return next((models[name] for name in sorted(models) if compiled and compiled.is_a(name)), None)


def find_default(state: StateView, owner: str, model: str) -> PrivateModel | None:
    """Returns the default of a member's twins with a model or label, or None."""
    return default_among(state, load_private_models(state, owner), model)


def charged_default(
    state: CountedState, twin: TwinRecord, budget: WorkBudget
) -> PrivateModel | None:
    """Returns a twin's default, and counts reading it as work."""
    key = private_models_key(twin.owner)
    if not state.tally(key):
        return None
    raw = state.get(key) or encode({})
    models = decode_private_models(raw)
    budget.charge(_RECORD_WORK + _MODEL_WORK * len(models) + len(raw) // _BYTES_PER_WORK)
    return default_among(state, models, twin.model)


def first_private(
    state: CountedState, twin: TwinRecord, series: list[str], budget: WorkBudget
) -> str:
    """Returns the first of these series of a twin that takes no public samples; else nothing."""
    if charged_default(state, twin, budget) is not None:
        return series[0]
    if not tallies.private_count(state, twin.twin_id):
        return ""
    return next((name for name in series if tallies.private_mark(state, twin.twin_id, name)), "")
