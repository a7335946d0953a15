"""Converts the disclosed leaves of a twin's tree to JSON, after their hashes were checked."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twinledger.core.ledger.canonical import CanonicalValue, decode
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.proofs.checking.trust import errors_as
from twinledger.core.proofs.claims import DisclosedLeaf
from twinledger.core.twins.commands import name_and_number
from twinledger.core.twins.records import Origin
from twinledger.core.twins.tree import TwinLeaf

if TYPE_CHECKING:
    from twinledger.core.twins import state_kinds
else:
    state_kinds = deferred("twinledger.core.twins.state_kinds")


def twin_leaf(leaf: DisclosedLeaf) -> TwinLeaf:
    """Returns the leaf in the form that the twin's tree hashes."""
    return TwinLeaf(leaf.key, leaf.salt, leaf.record)


def check_leaf_key(key: bytes) -> state_kinds.TwinLeafKind:
    """Returns a key's kind, or raises a LedgerError for a key that no twin can have.

    The absence of such a key could be mistaken for another key's.
    """
    kind = state_kinds.twin_leaf_kind(key, Code.PROOF_PROPERTY)
    kind.check_name(key.decode("ascii", "replace").partition("/")[2])
    return kind


def leaf_json(leaf: DisclosedLeaf) -> dict[str, Any]:
    """Returns one leaf as JSON; a property or relationship in the form that it has in the SDK.

    Raises:
        LedgerError: PROOF_PROPERTY if its record is malformed.
    """
    origin, content = _record(leaf)
    fields = {name: value_to_json(item) for name, item in content.items()}
    naming = _naming(leaf.key)
    if leaf.key.startswith(state_kinds.CONTENT.prefix):
        fields |= _content_fields(leaf)
    if leaf.key.startswith(state_kinds.PRIVATE_SERIES.prefix):
        with errors_as(Code.PROOF_PROPERTY):
            _, series = state_kinds.read_leaf("", leaf.key, leaf.record)
        fields["bindings"] = record_to_json(series)["bindings"]
    # The naming stands first, and no field of the record replaces it.
    return {**naming, **fields, **naming, "origin": _origin_json(origin)}


def _content_fields(leaf: DisclosedLeaf) -> dict[str, Any]:
    """Returns the fields of a private property or file as the SDK's record has them in JSON."""
    with errors_as(Code.PROOF_PROPERTY):
        [content] = state_kinds.twin_content("", [(leaf.key, leaf.record)])["contents"]
    if any(type(reader) is not str for reader in content.readers) or (
        content.erased and not content.erasure
    ):
        raise _malformed()
    fields = record_to_json(content)
    return {name: fields[name] for name in ("commitment", "erasure", "holders", "readers")}


def _origin_json(origin: Origin) -> dict[str, Any]:
    # Not record_to_json: that is slow, and every proven read passes here for each property.
    return {
        "transaction_id": origin.transaction_id.hex(),
        "authors": list(origin.authors),
        "observed_at_us": origin.observed_at_us,
        "block_time_us": origin.block_time_us,
        "height": origin.height,
        "index": origin.index,
    }


def _naming(leaf_key: bytes) -> dict[str, Any]:
    kind = state_kinds.twin_leaf_kind(leaf_key, Code.PROOF_PROPERTY)
    key = leaf_key.decode("ascii", "backslashreplace")
    first, _, rest = key.partition("/")
    if kind is state_kinds.PROPERTY:
        return {"path": rest, "section": first}
    if kind is state_kinds.RELATIONSHIP:
        name, _, target = rest.partition("/")
        return {"name": name, "target": target}
    if kind in (state_kinds.SERIES, state_kinds.PRIVATE_SERIES):
        return {"name": key.partition("telemetry/")[2]}
    if kind is state_kinds.CONTENT:
        return {"path": rest}
    if kind is state_kinds.COMMAND:
        return dict(zip(("name", "number"), name_and_number(rest), strict=True))
    return {"key": key}


def leaves_json(leaves: tuple[DisclosedLeaf, ...]) -> dict[str, Any]:
    """Returns leaves as JSON, one list for each kind; PROOF_PROPERTY for an unknown kind."""
    by_kind: dict[str, Any] = {kind.plural: [] for kind in state_kinds.TABLE.leaf_kinds}
    for leaf in leaves:
        by_kind[state_kinds.twin_leaf_kind(leaf.key, Code.PROOF_PROPERTY).plural].append(
            leaf_json(leaf)
        )
    if not by_kind["private_series"]:  # as in the JSON of a twin that was read
        del by_kind["private_series"]
    return by_kind


def _record(leaf: DisclosedLeaf) -> tuple[Origin, dict[str, CanonicalValue]]:
    with errors_as(Code.PROOF_PROPERTY):
        kind = check_leaf_key(leaf.key)
        record = decode(leaf.record)
        if not isinstance(record, dict):
            raise _malformed()
        # A newer protocol may add fields. Those that this version knows must have their types.
        salted = {**record, "salt": leaf.salt}
        longer = kind.longer_form
        form = longer if longer is not None and salted.keys() >= set(longer.keys) else kind.form
        if not form.fits(salted):
            raise _malformed()
        return Origin.read(record.pop("origin")), record


def _malformed() -> LedgerError:
    return LedgerError(Code.PROOF_PROPERTY, "an entry's record is malformed")
