"""The chain of docs/formats/vectors-2.json and bundles-2.json. It is released: never change it."""

from collections.abc import Sequence
from functools import cache

from tests.support.execution.chain import MAKER, START_US, UTILITY, signer
from tests.support.execution.hostile import ground
from tests.support.execution.protocol_2 import asked, correcting, genesis_of_format_2
from tests.support.execution.ruling import adopted, definition
from tests.support.proofs.disputes import Dispute
from tests.support.twins import build
from twinledger.client import Permission, Role
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import ChangeRules
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.v1.operation_pb2 import Operation

PACK = "dtmi:utility:Pack;1"
HOUR_BEFORE_US = START_US - HOUR_US
SAMPLES = [(HOUR_BEFORE_US + n * 60_000_000, each) for n, each in enumerate((20.5, 2100.0, 7.0))]
CHANGES = SampleChange(*SAMPLES[1], 21), SampleChange(*SAMPLES[2], withdrawn=True)
_RULE = """follows the twin ends only with utility
    when telemetry.heat > 60 for 1m then set hot = true on each contains raise hot"""


def _commit(
    ledger: Dispute, label: str, *operations: Operation, by: Sequence[Signer] = (UTILITY,)
) -> None:
    assert ledger.submit(*operations, by=by).committed, ledger.newest.refusals
    ledger.heights[label] = ledger.size - 1


def _make_pack(ledger: Dispute) -> None:
    model = build.model(PACK, build.telemetry("heat", "double"), build.relationship("contains"))
    model.contents[1].relationship.properties.add(name="slot").quantity.schema.standard = "integer"
    _commit(
        ledger,
        "made",
        op.register_model(model),
        *adopted(definition(_RULE, "hot", f'model "{PACK}" and subtypes')),
        op.put_fleet_rule(PACK, op.rule("member:maker", [Permission.CORRECT], path="telemetry")),
        op.create_twin("pack-7", model=PACK),
        op.create_twin("cell-1"),
        op.relate("pack-7", "contains", "cell-1", properties={"slot": 3}),
    )


@cache
def worked_chain() -> Dispute:
    """A pack's readings set off a rule and are corrected. It is sold, and members are asked."""
    ledger, lead = Dispute(genesis_of_format_2()), signer("maker/lead")
    _make_pack(ledger)
    _commit(ledger, "hot", op.record("pack-7", {"heat": [*SAMPLES, (START_US, 61.0)]}))
    recount, correction = correcting("pack-7", "heat", SAMPLES, *CHANGES)
    _commit(ledger, "recounted", recount)
    _commit(ledger, "corrected", correction, op.close_alarm("pack-7", "hot", 3, "a slip"))
    admission = op.admit_identity(lead.identity, lead.key.public_key, Role.DELEGATE)
    _commit(ledger, "admitted", admission, by=[MAKER])
    sale = asked(ledger, op.transfer_twin("pack-7", "maker", rules=["utility/hot@1"]))
    ledger.heights["asked"] = ledger.size - 1
    _commit(ledger, "sold", op.approve(sale.number, sale.hash), by=[lead])
    scrapping = asked(ledger, op.retire_twin("cell-1"))
    _commit(
        ledger, "declined", op.decline(scrapping.number, scrapping.hash, "too early"), by=[lead]
    )
    change = ChangeRules((), (("max_authors", 9),))
    _commit(ledger, "proposed", op.propose(ground(ledger), change, reason="one more signer"))
    return ledger
