"""Seeded traffic against rules that protect themselves, and votes that release sign-offs."""

from typing import Any

from tests.support.execution.chain import Chain
from tests.support.execution.contracts import following_rules
from tests.support.execution.hostile import ground, voting
from tests.support.execution.protocol_2 import correcting
from tests.support.execution.protocol_3 import THEM, US
from tests.support.execution.protocol_3_traffic import PrivateTraffic, prepared
from tests.support.execution.ruling import definition
from tests.support.ledger.wire import batch, record
from twinledger.client import operations as op
from twinledger.core.consortium.governance.proposals import count
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.v1.operation_pb2 import Operation

RULES = {
    "cold": "follows the twin ends only with maker, utility"
    " protects readings, settings, results, alarms writes without a grant"
    " when telemetry.open > limit || telemetry.flow > 1 then raise warm set q.state = {'a': 1}",
    "twice": "ends only with maker protects results writes without a grant derive n = limit * 2",
    "free": "follows the twin writes without a grant when telemetry.open < 1 then set mark = 1",
    "undo": "edition 2 when telemetry.open < 1 then set q.state = 0, limit = 9",
}
_PATHS = ("limit", "limit/x", "q", "q/state", "q/state/a", "n", "mark", "other")
KINDS = (
    *["update", "sample", "accept"] * 5,
    *["close", "correct", "hide", "put_sign_off", "put_rule", "commit", "bind", "approve"] * 2,
    *("lift", "transfer", "migrate", "erase", "ask", "add", "release", "vote"),
)


def with_contracts(chain: Chain) -> Chain:
    """Prepares a chain as for private series, and adds `RULES`."""
    rules = [op.add_rule(definition(it, name, 'model "Pump"'), 1) for name, it in RULES.items()]
    assert prepared(chain).submit(*rules).committed
    return chain


class ContractTraffic(PrivateTraffic):
    """Makes operations that mostly fit such a chain."""

    def step(self, _kinds: Any) -> Any:
        return super().step(KINDS)

    def _where(self) -> dict[str, Any]:
        paths = ["", "reported/q", "reported/q/state/a", "reported/mark", "telemetry"]
        return super()._where() | {"path": self.pick(paths)}

    def accept(self) -> Operation:
        name = self.pick([*RULES])
        grants = (name != "undo") != self.maybe(0.1)
        return op.accept_rule(f"utility/{name}", 1, grant_writes=grants)

    def add(self) -> Operation:
        body = self.pick([*RULES.values(), "edition 2 require related(feeds).x > 1"])
        added = op.add_rule(definition(body, f"r{self.some.randrange(99)}"), 1)
        second = added.add_rule.definition.second
        second.protects[:] = self.some.sample(["alarms", "readings", "settings", "x"], 2)
        second.writes_without_grant = self.maybe(0.3)
        return added

    def update(self) -> Operation:
        path = self.pick(_PATHS[:1] * 2 + _PATHS)
        change = self.pick(
            [{"set": {path: 1}}] * 2 + [{"delete": [path]}, {"increment": {path: 1}}]
        )
        return op.update_twin(self.twin, **change)

    def sample(self) -> Operation:
        time_us = self.chain.now_us + self.pick((0, 0, 1, -5))
        return record(self.twin, batch("open", [time_us], [self.pick((0.5, 9.5))]))

    def correct(self) -> Operation:
        hour = [(self.chain.now_us, 9.5)]
        return self.pick(correcting(self.twin, "open", hour, SampleChange(*hour[0], 0.5, False)))

    def close(self) -> Operation:
        return op.close_alarm(self.twin, self.pick(["warm", "other"]), 1)

    def hide(self) -> Operation:
        path = self.pick(["file/x", f"reported/{self.pick(_PATHS)}"])
        return op.put_content(self.twin, path, self.some.randbytes(32), [US, THEM])

    def put_sign_off(self) -> Operation:
        parties = self.pick([[US, THEM], [US, "member:gone"], ["identity:gone/admin", US, THEM]])
        permissions = [self.pick([Permission.WRITE, Permission.ADMINISTER, Permission.CORRECT])]
        return op.put_sign_off(self.twin, op.sign_off(2, parties, permissions, **self._where()))

    def lift(self) -> Operation:
        return op.delete_sign_off(self.twin, path=self._where()["path"])

    def transfer(self) -> Operation:
        owner = load_twin(self.chain.state, self.twin).owner
        rules = following_rules(self.chain, self.twin)
        buyer, grants = "maker" if owner == "utility" else "utility", bool(rules) != self.maybe(0.2)
        return op.transfer_twin(self.twin, buyer, rules=rules, grant_writes=grants)

    def ask(self) -> Operation:
        inner = getattr(self, self.pick(["update", "close", "sample", "erase"]))()
        return op.ask_approval([inner], [f"{US}:admin", f"{THEM}:admin"], "please", required=1)

    def release(self) -> Operation:
        change = {"member": self.pick(["gone", "gone", "maker", "nobody", ""])}
        return Operation(propose={"ground": ground(self.chain), "release_sign_offs": change})

    def vote(self) -> Operation:
        return voting(self.chain, count(self.chain.state), approve=True)
