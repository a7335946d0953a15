"""Writes docs/formats/vectors-2.json: a worked case of each format that protocol 2 adds.

python -m tests.unit.core.execution.vectors_2 > docs/formats/vectors-2.json
"""

import json
import sys
from typing import Any

from tests.support.execution.chain import UTILITY
from tests.support.proofs.worked_chain import CHANGES, PACK, SAMPLES, worked_chain
from tests.unit.core.execution.vectors import executed, tagged
from twinledger.core.ledger.canonical import decode
from twinledger.core.twins.approvals import find_approval


def _record(label: str, prefix: str) -> Any:
    """Returns the only record below a prefix after a block of the chain."""
    ledger = worked_chain()
    state = ledger.states[ledger.heights[label]]
    (raw,) = [raw for key, raw in state.items() if key.startswith(prefix.encode())]
    return decode(raw)


def hashes() -> dict[str, Any]:
    """Each new hash as the ledger computed it, with the value that it is the hash of."""
    approval = _record("asked", "approval/")
    asked = [UTILITY.identity, approval["reason"], approval["lifetime_us"], ["member:maker"], 1]
    fleet = worked_chain().states[-1][b"fleet/utility"]
    return {
        "sample_changes": {
            "value": tagged([[*SAMPLES[1], CHANGES[0].new], [*SAMPLES[2]]]),
            "hash": _record("recounted", "recount/")["changes"].hex(),
        },
        "approval": {
            "value": tagged([*asked, approval["operations"], approval["salt"]]),
            "hash": find_approval(worked_chain().state, 1).hash.hex(),
        },
        "approval_ground": {
            "salt": approval["salt"].hex(),
            "value": tagged(["utility", PACK, False, None, fleet, ["utility/hot@1"]]),
            "hash": approval["ground"].hex(),
        },
        "proposal_basis": {
            "value": tagged([0, ["maker", "utility"], 66, {"max_authors": 8}]),
            "hash": _record("proposed", "proposal/")["basis"].hex(),
        },
    }


def text() -> str:
    ledger = worked_chain()
    first, *later = ledger.blocks
    genesis = {"file": ledger.genesis.raw.decode(), "chain_id": ledger.genesis.chain_id.hex()}
    vectors = {
        "genesis": genesis | executed(first),
        "blocks": [executed(each) for each in later],
        "hashes": hashes(),
    }
    return json.dumps(vectors, indent=1) + "\n"


if __name__ == "__main__":
    sys.stdout.write(text())
