"""Proof files of a quorum that lies: hashes and signatures hold, but records are misshapen."""

import random
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from tests.support.proofs.corruptions import slots
from tests.support.proofs.files import Ledger, ProofFile
from twinledger.core.consortium.members import consortium_hash
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.canonical import INT_MAX, Timestamp, decode, encode
from twinledger.core.ledger.receipt import Receipt, effect_id
from twinledger.core.ledger.trees.merkle import tree_hash
from twinledger.core.ledger.trees.state_tree import update
from twinledger.core.ledger.trees.state_tree_page import Branch
from twinledger.core.proofs import claims
from twinledger.core.proofs.building.reads import state_claim
from twinledger.core.proofs.bundle import FIRST_LINE, Bundle
from twinledger.core.twins.tree import TwinLeaf
from twinledger.core.twins.tree_proof import property_root

_ANY = (None, True, False, 0, 1, 1.5, b"", b"x", "", "x", [], [1], {}, {"x": 1}, Timestamp(1))
_ALIKE: dict[type, Sequence[Any]] = {
    int: (0, -1, INT_MAX, True),
    str: ("", 'a "b"\n', "RULE_FIRED", "REJECTED", "expired", "x y z w"),
    float: (1.7e308, -0.0, 1),
    Timestamp: (Timestamp(-1), Timestamp(INT_MAX)),
}
_KEYS = ("zz", "path", "name", "properties", "leaving", "namespaces")


def misshapen(raw: bytes, chance: random.Random) -> bytes:
    """Returns a canonical value with one part left out, added, or of another value or type."""
    whole = [decode(raw)]
    box, key, _ = chance.choice(list(slots(whole)))
    value, draw = box[key], chance.random()
    if draw < 0.15 and box is not whole:
        del box[key]
    elif draw < 0.5 and isinstance(value, dict):
        value[chance.choice(_KEYS)] = chance.choice(_ANY)
    elif draw < 0.5 and isinstance(value, list):
        value.append(chance.choice([*_ANY, *value]))
    elif draw < 0.5 and isinstance(value, bytes):
        box[key] = value[1:]
    else:
        box[key] = chance.choice(_ALIKE.get(type(value), _ANY) if draw < 0.5 else _ANY)
    return encode(whole[0])


def signing(
    writes: Mapping[bytes, bytes] | None = None,
    transactions: Sequence[bytes] = (),
    receipts: Sequence[bytes] = (),
    **header_fields: Any,
) -> Ledger:
    """Returns a ledger whose witnesses sign a block with this content, which nobody executed."""
    ledger = Ledger()
    parent, written = ledger.newest, dict(writes or {b"twin/x": b"x"})
    tree = update(ledger.state, Branch(parent.header.state_root, 0), 1, written)
    fields = {
        "parent_hash": parent.header_hash,
        "state_root": tree.root,
        "transactions_root": tree_hash(transactions),
        "receipts_root": tree_hash(receipts),
    }
    header = replace(parent.header, height=1, **(fields | header_fields))
    content = (tuple(transactions), tuple(receipts), written, tree, (), ())
    ledger.newest = Execution(header, header.encode(), header.hash(), *content)
    ledger._take(ledger.newest)
    return ledger


def twin_file(twin_id: str, record: bytes, leaves: Sequence[claims.DisclosedLeaf]) -> ProofFile:
    """Returns the proof of a twin that has exactly these leaves."""
    root = property_root([TwinLeaf(each.key, each.salt, each.record) for each in leaves])
    fields: Any = decode(record)
    if isinstance(fields, dict):
        record = encode(fields | {"property_root": root})
    key = f"twin/{twin_id}".encode()
    ledger = signing({key: record})
    state = state_claim(ledger.builder(), [key])
    twin = claims.TwinProof(state.block, record, state.values[0].proof)
    return ledger.file("twin", claims.TwinClaim(twin_id, twin, tuple(leaves)))


def _twin(claim: claims.TwinClaim, chance: random.Random) -> ProofFile:
    if not claim.leaves or chance.random() < 0.1:
        return twin_file(claim.id, misshapen(claim.twin.record, chance), ())
    leaf = chance.choice(claim.leaves)
    if chance.random() < 0.1:
        key = leaf.key.partition(b"/")[0] + chance.choice([b"/", b"/\xff", b"/a b", b"/a/b"])
        return twin_file(claim.id, claim.twin.record, [replace(leaf, key=key)])
    forged = replace(leaf, record=misshapen(leaf.record, chance))
    return twin_file(claim.id, claim.twin.record, [forged])


def _state(claim: claims.StateClaim, chance: random.Random) -> ProofFile:
    writes = {each.key: each.value for each in claim.values if each.value}
    key = chance.choice(list(writes))
    ledger = signing(writes | {key: misshapen(writes[key], chance)})
    state = state_claim(ledger.builder(), [each.key for each in claim.values])
    return ledger.file(key.partition(b"/")[0].decode(), state)


def _block(claim: claims.BlockClaim, chance: random.Random) -> ProofFile:
    raw, stored = chance.choice(list(zip(claim.transactions, claim.receipts, strict=True)))
    receipt, transactions = Receipt.decode(stored), [raw]
    leaf = receipt.leaf()
    if receipt.effects:
        old = chance.choice(receipt.effects)
        new = misshapen(old, chance)
        leaf = leaf.replace(effect_id(old), effect_id(new))
        fields: Any = decode(leaf)
        stored = encode([*fields, [new if each == old else each for each in receipt.effects]])
    elif chance.random() < 0.2:
        transactions = chance.choice([[], [raw, raw], [raw[:-1]], [b""], [b"\x0a\x01\xff"]])
    else:
        stored = leaf = misshapen(stored, chance)
    ledger = signing(receipts_root=tree_hash([leaf]), transactions_root=tree_hash(transactions))
    block = state_claim(ledger.builder(), []).block
    name = "effect" if receipt.effects else "block"
    return ledger.file(name, claims.BlockClaim(block, tuple(transactions), (stored,)))


def _head(claim: claims.HeadClaim, chance: random.Random) -> ProofFile:
    record = misshapen(claim.consortium, chance)
    if chance.random() < 0.5:  # a member's entry is encoded on its own
        fields: Any = decode(claim.consortium)
        name = chance.choice(list(fields["members"]))
        fields["members"][name] = misshapen(fields["members"][name], chance)
        record = encode(fields)
    ledger = signing(consortium_hash=consortium_hash(record))
    return ledger.file("head", claims.HeadClaim(state_claim(ledger.builder(), []).block, record))


_FORGERS: dict[str, Any] = {"twin": _twin, "state": _state, "block": _block, "head": _head}


def forged(files: Iterable[ProofFile], seed: int) -> Iterator[ProofFile]:
    """Yields without end files like these, each named after the kind of its one forged record."""
    chance, by_kind = random.Random(seed), dict[object, list[claims.Claim]]()
    for claim in (Bundle.decode(it.raw).claim for it in files if it.raw.startswith(FIRST_LINE)):
        match claim:
            case claims.StateClaim(values=[first, *_]):
                by_kind.setdefault(first.key.partition(b"/")[0], []).append(claim)
            case claims.BlockClaim(receipts=[_, *_] as receipts):
                has_effects = any(Receipt.decode(each).effects for each in receipts)
                by_kind.setdefault(has_effects, []).append(claim)
            case claims.TwinClaim():
                for leaf in claim.leaves:
                    kind = leaf.key.partition(b"/")[0]
                    by_kind.setdefault(kind, []).append(replace(claim, leaves=(leaf,)))
            case claims.HeadClaim():
                by_kind.setdefault(claim.kind, []).append(claim)
    while True:
        claim = chance.choice(chance.choice(list(by_kind.values())))
        yield _FORGERS[claim.kind](claim, chance)
