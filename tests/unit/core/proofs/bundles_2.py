"""Writes docs/formats/bundles-2.json: the proofs that release 1.1.0 adds, and refused ones.

python -m tests.unit.core.proofs.bundles_2 > docs/formats/bundles-2.json
"""

import json
import sys
from base64 import b64encode
from dataclasses import replace

from tests.support.proofs.cases import claim_of, everything
from tests.support.proofs.worked_chain import HOUR_BEFORE_US, PACK, worked_chain
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.approvals import decode_approval, encode_approval
from twinledger.core.proofs.building.histories import history_claim
from twinledger.core.proofs.building.reads import state_claim
from twinledger.core.proofs.claims import CaseClaim
from twinledger.core.twins.approvals import approval_key
from twinledger.core.twins.series.range_totals import covering_keys

TWIN, LINK = TwinId("pack-7"), "relationship/contains/cell-1"


def _totals() -> list[bytes]:
    """Returns the keys of the corrected hour, of the next one, and of the correction."""
    hours = covering_keys(TWIN, "heat", HOUR_BEFORE_US, HOUR_BEFORE_US + 2 * HOUR_US, hourly=True)
    ((correction, _),) = worked_chain().state.scan(b"correction/")
    return [*(each.encode() for each in hours), correction]


def _case(*further_keys: bytes) -> CaseClaim:
    ledger = worked_chain()
    states = {ledger.heights[label]: {TWIN: [LINK]} for label in ("made", "sold")}
    keys = [f"model/{PACK}".encode(), *_totals(), *further_keys]
    return ledger.case(states, keys, signed=["corrected"], effects=["hot", "sold"])


def _approval(number: int, closed: str) -> bytes:
    builder, height = worked_chain().builder(), worked_chain().heights[closed]
    signed = [claim_of(builder, each, 0) for each in (height - 1, height)]
    claims = [state_claim(builder, [approval_key(number)]), *signed]
    return encode_approval([builder.bundle(each) for each in claims])


def valid() -> dict[str, bytes]:
    builder = worked_chain().builder()
    claims = {
        "head": builder.head_claim(),
        "corrected totals": state_claim(builder, _totals()),
        "corrected totals without details": state_claim(builder, _totals()[:1]),
        "relationship with properties": builder.property_claim(TWIN, LINK.encode()),
        "history": history_claim(builder, TWIN, None, everything, lambda *_: True),
        "case": _case(),
    }
    return {name: builder.bundle(claim) for name, claim in claims.items()} | {
        "executed approval": _approval(1, "sold"),
        "declined approval": _approval(2, "declined"),
    }


def refused(files: dict[str, bytes]) -> dict[str, tuple[bytes, str]]:
    """Returns files, each with the error that refuses it."""
    builder = worked_chain().builder()
    hour, next_hour, correction = _totals()
    totals, case = state_claim(builder, [hour]), _case()
    items = decode(totals.values[0].value or b"")
    assert isinstance(items, list)
    hidden = replace(totals, values=(replace(totals.values[0], value=encode(items[:-2])),))
    record, asking, _ = decode_approval(files["executed approval"])
    *_, declining = decode_approval(files["declined approval"])
    slot = b"slot" + encode(3), b"slot" + encode(4)
    return {
        "another format in the genesis": (
            files["head"].replace(b'"format": 2', b'"format": 1'),
            "PROOF_WRONG_CHAIN",
        ),
        "hidden corrections": (builder.bundle(hidden), "PROOF_STATE"),
        "a correction of another hour": (
            builder.bundle(state_claim(builder, [next_hour, correction])),
            "PROOF_STATE",
        ),
        "other properties": (
            files["relationship with properties"].replace(*slot),
            "PROOF_PROPERTY",
        ),
        "a case with a fleet's rules": (builder.bundle(_case(b"fleet/utility")), "PROOF_STATE"),
        "a case with blocks out of order": (
            builder.bundle(replace(case, blocks=case.blocks[::-1])),
            "PROOF_TRANSACTION",
        ),
        "an approval without its answer": (encode_approval([record, asking]), "PROOF_INVALID"),
        "an approval with another's answer": (
            encode_approval([record, asking, declining]),
            "PROOF_INVALID",
        ),
    }


def text() -> str:
    files = valid()
    content = {
        "chain_id": worked_chain().genesis.chain_id.hex(),
        "bundles": [{"name": name, "file": b64encode(raw).decode()} for name, raw in files.items()],
        "refused": [
            {"name": name, "error": error, "file": b64encode(raw).decode()}
            for name, (raw, error) in refused(files).items()
        ],
    }
    return json.dumps(content, indent=1) + "\n"


if __name__ == "__main__":
    sys.stdout.write(text())
