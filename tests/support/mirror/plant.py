"""A small plant whose relationships have every shape that a question must cope with.

    well > pump-a > main > street > house     pump-b > main      well > pump-b
    pump-a > spur > loop > spur               meter -measures-> spur
    machine contains motor and gearbox; both contain shaft, which contains key

`GUEST` may see neither `pump-b` nor that `street` feeds `house`.
"""

import math
from collections.abc import Callable
from typing import Any, Final

import pytest

from tests.support.execution.chain import START_US, key_proof, signer
from tests.support.mirror.mirrored import Mirrored
from twinledger.client import operations as op
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.mirror.graphs import answers
from twinledger.mirror.reading.view import View

ADMIN: Final = "utility/admin"
GUEST: Final = "utility/guest"
BUILT_US: Final = START_US - 10**10
HOSTILE: Final = "</text><script>alert(1)</script>&\"']]>"
RELATIONSHIPS: Final = {
    "feeds": "well>pump-a well>pump-b pump-a>main pump-b>main main>street street>house"
    " pump-a>spur spur>loop loop>spur",
    "measures": "meter>spur",
    "contains": "machine>motor machine>gearbox motor>shaft gearbox>shaft shaft>key",
}


def admit_guest(mirrored: Mirrored) -> None:
    """Admits an operator, who may read every twin of its member unless a rule says otherwise."""
    key = signer(GUEST).key.public_key
    mirrored.run(op.admit_identity(GUEST, key, Role.OPERATOR, key_proof=key_proof(key, GUEST)))


def hide(mirrored: Mirrored, twin_id: str, path: str = "") -> None:
    rule = op.rule(f"identity:{GUEST}", [Permission.READ], path=path, effect=Effect.REVOKE)
    mirrored.run(op.put_rule(twin_id, rule))


def build(mirrored: Mirrored) -> None:
    edges = [
        (source, name, target)
        for name, pairs in RELATIONSHIPS.items()
        for source, target in (pair.split(">") for pair in pairs.split())
    ]
    ids = sorted({"lonely"} | {end for edge in edges for end in edge[::2]})
    models = {"pump-a": "Pump", "pump-b": "Pump", "house": HOSTILE}
    mirrored.run(*(op.create_twin(t, model=models.get(t, ""), observed_at=BUILT_US) for t in ids))
    mirrored.run(*(op.relate(*edge, observed_at=BUILT_US) for edge in edges))
    admit_guest(mirrored)
    hide(mirrored, "pump-b")
    hide(mirrored, "street", "relationship/feeds/house")


def ask[Answer](
    mirrored: Mirrored,
    question: Callable[..., Answer],
    *args: Any,
    by: str = ADMIN,
    height: int | None = None,
    **kwargs: Any,
) -> Answer:
    with mirrored.database.reading(None) as connection:
        view = View.open(connection, by, START_US)
        return question(view if height is None else view.at(height), *args, **kwargs)


@pytest.fixture(autouse=True)
def no_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(answers, "SECONDS_MAX", math.inf)
