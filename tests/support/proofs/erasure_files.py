"""Erasure files for a private value and for series that were erased, unshared or have expired."""

from collections.abc import Iterator
from dataclasses import replace

from tests.support.execution.protocol_3 import THEM, US, slots
from tests.support.execution.transactions import passing
from tests.support.proofs.files import ProofFile
from tests.support.proofs.holder import DAY, Holder
from tests.support.proofs.world import witness_key
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import RemoveMember
from twinledger.core.ledger.content.collection_statement import CollectionStatement
from twinledger.core.ledger.content.statement import Statement
from twinledger.core.proofs.building.reads import parts_claim, state_claim
from twinledger.core.proofs.erasures import encode_erasure

PATH = "reported/name"


def erasure_files() -> Iterator[tuple[ProofFile, str]]:
    """Yields each file with its verdict, a valid one first."""
    it = Holder()
    it.bind("flow", keep_days=5)
    it.bind("kept", keep_days=5)
    it.do(op.bind_series("pump", ["heat"], ["all", US]))
    it.do(op.put_content("pump", PATH, bytes(32), [THEM, US]))
    flow, heat = (slots(it, series=name).popitem()[1].collection for name in ("flow", "heat"))
    old_head = it.file("", it.builder().head_claim()).raw
    it.do(op.unshare_series("pump", ["flow"], [THEM]))
    it.do(op.erase_series("pump", ["heat"]), op.erase_content("pump", PATH))
    height = it.size - 1
    keys = [f"content/{PATH}".encode(), b"private/telemetry/flow", b"private/telemetry/heat"]
    keys.append(b"private/telemetry/kept")
    claims = parts_claim(it.builder(), {"pump": keys}, height), it.builder().head_claim()
    bundles, chain_id, words = [it.file("", each).raw for each in claims], it.genesis.chain_id, {}
    for member in ("maker", "utility"):
        usual = {"chain_id": chain_id, "member": member, "time_us": it.now_us}
        usual |= {"destroyed": 99, "height": 99, "missing": 0}
        words[member, PATH] = Statement(**usual, holds=0, path=PATH, problem="", twin_id="pump")
        for name in (flow, heat, slots(it).popitem()[1].collection):
            words[member, name] = CollectionStatement(
                **usual, collection=name, first_day=DAY + 5, mirrors=1, late_mirrors=0
            )
    signed = {about: each.sign(witness_key(f"{about[0]}-1")) for about, each in words.items()}

    def file(name: str, bundles=bundles, signed=signed) -> ProofFile:
        return ProofFile(name, encode_erasure(bundles, signed), chain_id)

    yield file("confirmed"), "PROVEN"
    yield file("without a head", bundles[:1]), "PROOF_MALFORMED"
    yield file("in another order", bundles[::-1]), "PROOF_INVALID"
    yield file("with an old head", [bundles[0], old_head]), "PROOF_INVALID"
    yield file("without statements", signed={}), "ERASURE_UNCONFIRMED"
    for name, later, verdict in _after_changes_of_keys(it):
        yield file(name, [bundles[0], *later]), verdict
    for about, signer, fields in (
        (("maker", flow), "utility", {}),
        (("maker", flow), "maker", {"destroyed": height - 2}),
        (("maker", flow), "maker", {"collection": heat}),
        (("maker", heat), "maker", {"destroyed": height - 1}),
        (("maker", heat), "maker", {"height": 1}),
        (("maker", heat), "maker", {"chain_id": bytes(32)}),
        (("maker", PATH), "maker", {"destroyed": 1}),
        (("maker", PATH), "maker", {"twin_id": "valve"}),
        (("maker", PATH), "maker", {"path": "reported/age"}),
        (("maker", PATH), "maker", {"member": "utility"}),
        (("utility", flow), "utility", {"first_day": DAY + 4}),
    ):
        wrong = replace(words[about], **fields).sign(witness_key(f"{signer}-1"))
        yield file(f"{about} {fields}", signed=signed | {about: wrong}), "ERASURE_UNCONFIRMED"


def _after_changes_of_keys(it: Holder) -> Iterator[tuple[str, list[bytes], str]]:
    it.replace_voter("maker", "maker-2")
    yield "by a previous key", [it.file("", it.builder().head_claim()).raw], "PROVEN"
    it.admit("plant")
    passing(it, RemoveMember("maker"))
    it.note_change()
    it.remove("plant")
    claims = it.builder().head_claim(), state_claim(it.builder(), [b"dead-member/maker"], None)
    head, left = (it.file("", each).raw for each in claims)
    yield "by a member that left", [head, left], "PROVEN"
    yield "without its last keys", [head], "ERASURE_UNCONFIRMED"
