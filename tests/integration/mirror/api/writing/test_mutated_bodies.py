"""No body of a write causes a server error."""

import json
from collections import Counter
from random import Random

import pytest

from tests.support.lengths import endurance
from tests.support.mirror.writing import Application
from tests.support.mutating import mutated
from twinledger.core.ledger.errors import Code


@pytest.mark.full
def test_a_mutated_body_is_written_or_refused_with_a_code(erp: Application):
    twin, at, outcomes = erp.twin({"site": {"town": "Ulm"}}), "2025-01-01T08:00Z", Counter[str]()
    erp.write(f"POST /twins/{twin}/samples/flow", [{"time": at, "value": 12.5}])
    values = {"flow": 13.0, "site": {"town": None}, "raw": {"$bytes": "aGk="}}
    bodies = {
        "POST /twins": {"id": "mutated", "model": "Pump", "reported": {"a": [1]}},
        f"PATCH /twins/{twin}": {"reported": values, "desired": {"at": {"$time_us": 1}}},
        f"POST /twins/{twin}/relationships": {"name": "a", "target": twin, "properties": {"m": 2}},
        f"POST /twins/{twin}/samples/b": [{"time": at, "value": 1}, {"time_us": 5, "value": "a"}],
        f"POST /twins/{twin}/corrections": {
            "series": "flow",
            "time": at,
            "value": 1,
            "reason": "a",
        },
        f"POST /twins/{twin}/commands": {
            "name": "a",
            "value": 1,
            "within_seconds": 5,
            "device": "",
        },
        f"POST /twins/{twin}/transfer": {"new_owner": "nobody", "reason": "sold"},
        f"POST /twins/{twin}/alarms/close": {"name": "leak", "through_version": 1, "reason": "a"},
        "POST /approvals/999/approve": {"hash": "ab" * 32},
        "POST /approvals/999/decline": {"reason": "worn"},
        "POST /proposals/999/vote": {"plan": "ab" * 32, "approve": True},
        "POST /rules/utility/none/accept": {"version": 1},
    }
    for number in range(endurance(full=200, soak=20_000)):
        line, body = (chance := Random(number)).choice([*bodies.items()])
        raw = mutated(json.dumps(body).encode(), chance)
        status, code = erp.refusal(line, raw, Content_Type="application/json")
        assert status < 300 or (status < 500 and code in Code.__members__), (line, raw)
        outcomes[code or "accepted"] += 1
    print(dict(outcomes))  # for pytest -rP
    assert outcomes.keys() >= {"accepted", "BAD_REQUEST"}
