"""Seeded traffic about private series, and about all that their rights depend on."""

import random
from collections.abc import Sequence
from typing import Any

from tests.support.execution.chain import MAKER, SECOND_US, UTILITY, Chain, signer
from tests.support.execution.protocol_2 import admitted, upgraded
from tests.support.execution.protocol_3 import THEM, US, next_seal, root_of, segment, slots
from tests.support.execution.ruling import adopted, definition
from tests.support.ledger.wire import batch, record
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.approvals import COUNT_KEY, approval_count, find_approval
from twinledger.core.twins.private.days import DAYS, Day, split_day_key
from twinledger.core.twins.reading import load_twin, relationships
from twinledger.v1.model_pb2 import Model
from twinledger.v1.operation_pb2 import Operation

TWINS, SERIES = ("a", "b", "c"), ("flow", "heat")
MODELS = {
    "dtmi:utility:Pump;1": {"flow": "double", "heat": "double"},
    "dtmi:utility:Pump;2": {"flow": "integer"},
}
_FLEETS = ("Pump", "dtmi:utility:Pump;1")
_ROLES = (Role.OPERATOR, Role.DEVICE, Role.AUDITOR)
_READERS = ("all", US, THEM, "member:maker:operator", "identity:utility/device")
_RULES = {
    "hot": "ends only with maker when telemetry.heat > 1 then raise hot",
    "fed": "ends only with maker when related(feeds).telemetry.flow.x > 1 then raise fed",
    "still": "when silent(telemetry.flow) for 3s then raise still",
    "sum": "derive total = telemetry.flow + 1",
}
OF_TERMS = (
    *["put_rule", "put_fleet_rule"] * 4,
    *("delete_rule", "put_sign_off", "transfer", "migrate", "migrate", "retire"),
)
OF_READERS = (*["bind"] * 7, "unshare", "unshare", "erase")
EVERYTHING = (
    *OF_TERMS,
    *OF_READERS * 2,
    *["commit", "commit", "seal", "answer", "record", "trigger"] * 4,
    *["set_model", "accept", "relate", "ask", "approve"] * 2,
)


def _model(model_id: str) -> Operation:
    types = MODELS[model_id].items()
    contents = [{"name": name, "telemetry": {"schema": {"standard": it}}} for name, it in types]
    return op.register_model(Model(id=model_id, dtdl_version=3, contents=contents))


def prepared(chain: Chain) -> Chain:
    """Gives a new chain protocol 3, and the identities, models, rules and twins of the traffic."""
    upgraded(chain, version=3)
    for member in ("utility", "maker"):
        for role in _ROLES:
            admitted(chain, f"{member}/{role.name.lower()}", role)
    rules = [adopted(definition(body, name, 'model "Pump"'))[0] for name, body in _RULES.items()]
    twins = [op.create_twin(each, model="Pump") for each in TWINS]
    assert chain.submit(*map(_model, MODELS), *rules, *twins).committed
    return chain


class PrivateTraffic:
    """Makes operations that mostly fit a prepared chain."""

    unspoilt: tuple[str, ...] = ()
    """The fields that it never spoils."""

    def __init__(self, chain: Chain, seed: int) -> None:
        self.chain, self.some = chain, random.Random(seed)
        self.pick = self.some.choice

    def maybe(self, share: float) -> bool:
        return self.some.random() < share

    def anybody(self) -> Signer:
        names = ["admin", *(role.name.lower() for role in _ROLES)]
        return signer(f"{self.pick(('utility', 'maker'))}/{self.pick(names)}")

    def step(self, kinds: Sequence[str]) -> tuple[Operation, list[Signer]]:
        """Returns an operation of one of these kinds, with its authors."""
        self.twin = self.pick(TWINS)
        self.owner = load_twin(self.chain.state, self.twin).owner
        both = [UTILITY, MAKER] if self.owner == "utility" else [MAKER, UTILITY]
        own = [signer(f"{self.owner}/{self.pick(('device', 'operator'))}")]
        authors = self.pick([both, both, both, both[:1], own, [self.anybody()]])
        return getattr(self, self.pick(kinds))(), authors

    def block(self, size: int) -> bytes:
        """Returns a block of everything, with some fields spoilt."""
        later_us, made = self.pick([0, SECOND_US, 2 * SECOND_US] * 5 + [DAY_US]), []
        for _ in range(size):
            operation, by = self.step(EVERYTHING)
            more = [self.step(EVERYTHING)[0]] if self.maybe(0.1) else []
            if self.maybe(0.12):
                self._spoil(getattr(operation, operation.WhichOneof("kind")))
            made.append(self.chain.sign(operation, *more, by=by, expires_in_us=later_us + 1))
        return self.chain.payload(*made, time_us=self.chain.now_us + later_us)

    def _spoil(self, message: Any) -> None:
        name = self.pick(
            [it.name for it in message.DESCRIPTOR.fields if it.name not in self.unspoilt]
        )
        value = getattr(message, name)
        if type(value) is int:
            setattr(message, name, self.pick([0, value + 1, max(value - 1, 0), 40_001, 2**24]))
        elif type(value) in (str, bytes):
            setattr(message, name, self.pick([value[1:], value[::-1]]))
        elif name in ("series", "readers") and self.maybe(0.8):
            value.append(self.pick(["all", "everyone", "member:x", "z/z", "z z"]))
        else:
            message.ClearField(name)

    def _series(self) -> list[str]:
        return self.some.sample(SERIES, self.pick((1, 1, 2)))

    def _readers(self) -> list[str]:
        return [f"member:{self.owner}", *self.some.sample(_READERS, self.pick((0, 1, 2)))]

    def _where(self) -> dict[str, Any]:
        expiry = self.pick([None, self.chain.now_us + self.some.randint(1, 9) * SECOND_US])
        return {"path": self.pick(["", "telemetry", "telemetry/flow"]), "expires_at": expiry}

    def _permissions(self) -> list[Permission]:
        return [self.pick([Permission.WRITE] * 3 + [Permission.CORRECT, Permission.ADMINISTER])]

    def _rule(self) -> Any:
        effect = self.pick([Effect.GRANT, Effect.GRANT, Effect.REVOKE])
        subject = self.pick([US, THEM, "everyone:device"])
        return op.rule(subject, self._permissions(), effect=effect, **self._where())

    def put_rule(self) -> Operation:
        return op.put_rule(self.twin, self._rule())

    def delete_rule(self) -> Operation:
        return op.delete_rule(self.twin, self.pick([US, THEM]), path=self._where()["path"])

    def put_fleet_rule(self) -> Operation:
        return op.put_fleet_rule(self.pick(_FLEETS), self._rule())

    def put_sign_off(self) -> Operation:
        sign_off = op.sign_off(2, [US, THEM], self._permissions(), **self._where())
        return op.put_sign_off(self.twin, sign_off)

    def transfer(self) -> Operation:
        return op.transfer_twin(self.twin, "maker" if self.owner == "utility" else "utility")

    def migrate(self) -> Operation:
        return Operation(
            migrate_twin={"twin_id": self.pick(TWINS[1:]), "model": self.pick([*MODELS])}
        )

    def retire(self) -> Operation:
        return op.retire_twin("c") if self.maybe(0.4) else self.transfer()

    def bind(self) -> Operation:
        flags = {"replaces": self.maybe(0.4), "reopens": self.maybe(0.15)}
        keep_days = self.pick((0, 0, 0, 1, 5))
        return op.bind_series(
            self.twin, self._series(), self._readers(), keep_days=keep_days, **flags
        )

    def unshare(self) -> Operation:
        readers, former = self.some.sample(_READERS, 2), self.pick(["", "", "utility"])
        return op.unshare_series(self.twin, self._series(), readers, former_owner=former)

    def erase(self) -> Operation:
        return op.erase_series(self.twin, self._series(), former_owner=self.pick(["", "utility"]))

    def set_model(self) -> Operation:
        return op.set_private_model(self.pick(_FLEETS), self.pick([[], self._readers()]))

    def commit(self) -> Operation:
        if not (own := [*slots(self.chain, self.twin)]):
            return self.bind()
        at = self.pick([-1, self.some.randrange(len(own))])
        others = slots(self.chain, self.pick(TWINS), self.pick(SERIES)) if self.maybe(0.3) else ()
        fields = {"root": root_of(*sorted([own[at], self.pick([own[at], *others])]))}
        fields["day"] = self.chain.now_us // DAY_US - self.pick((0, 0, 0, 1, 2, 20))
        fields["as_of"] = self.chain.newest.header.height - self.pick((0, 0, 0, 2))
        return segment(self.chain, self.twin, at, corrects=self.maybe(0.2), **fields)

    def seal(self) -> Operation:
        days = [key for key, _ in self.chain.state.scan(DAYS)][:3]
        return next_seal(self.chain, *split_day_key(self.pick(days))) if days else self.commit()

    def answer(self) -> Operation:
        days = self.chain.state.scan(DAYS)
        if not (seals := [(key, seal) for key, raw in days for seal in Day.decode(raw).seals]):
            return self.seal()
        key, it = self.pick(seals)
        fields = {"number": it.number, "root": it.root, "confirms": self.maybe(0.5)}
        return op.answer_seal(*split_day_key(key), **fields)

    def record(self) -> Operation:
        return record(self.twin, batch(self.pick([*SERIES, "open"]), [self.chain.now_us], [2.5]))

    def accept(self) -> Operation:
        return op.accept_rule(f"utility/{self.pick([*_RULES])}", 1)

    def trigger(self) -> Operation:
        return op.trigger_rule(f"utility/{self.pick([*_RULES])}", self.twin)

    def relate(self) -> Operation:
        if links := relationships(self.chain.state, "a"):
            return op.unrelate("a", "feeds", links[0].target_id)
        return op.relate("a", "feeds", self.twin)

    def ask(self) -> Operation:
        inner = getattr(self, self.pick([*OF_READERS, "commit", "transfer"]))()
        return op.ask_approval([inner], [US, THEM], "please", required=1)

    def approve(self) -> Operation:
        last = find_approval(self.chain.state, approval_count(self.chain.state.get(COUNT_KEY)))
        return op.approve(last.number, last.hash) if last else self.ask()
