"""Random blocks in which rules of the second edition meet samples, time, relatives and buyers."""

from collections.abc import Callable, Iterator, Sequence
from itertools import product
from typing import Any, Final

from tests.support.execution.approval_traffic import record_at
from tests.support.execution.chain import SECOND_US, Chain, judged, signer
from tests.support.execution.contracts import following_rules
from tests.support.execution.correction_traffic import CorrectionTraffic
from tests.support.execution.hostile import ground, removing, voting
from tests.support.execution.ruling import definition
from tests.support.ledger import wire
from tests.support.twins import build
from twinledger.client import operations as op
from twinledger.core.consortium.governance.proposals import count as proposal_count
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.approvals import find_approval
from twinledger.core.twins.rules.records import load_head
from twinledger.v1.governance_pb2 import Propose
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.rule_pb2 import RuleDefinition

BODIES: Final = {
    "positive": "require !has(telemetry.t) || telemetry.t != 7",
    "rising": "require !has(telemetry.u) || telemetry.u >= before.telemetry.u - 2",
    "stepping": "require !has(before.x) || x != before.x + 7",
    "both": "require !has(telemetry.t) || !has(telemetry.u) || telemetry.t + telemetry.u != 9",
    "limited": "require !has(related(feeds).x) || x != related(feeds).x + 7",
    "derived": "derive y = telemetry.t > 1 ? 1 : 7 / x",
    "warm": "when telemetry.t > 1 then raise warm(telemetry.t)",
    "pair": "when telemetry.t > telemetry.u then raise pair([telemetry.t, before.telemetry.u])",
    "beside": "when telemetry.t > 1 && x < 2 then raise e([telemetry.u, before.telemetry.u])",
    "nested": "when telemetry.m.a > 1 then raise nested(before.telemetry.m)",
    "jump": "when telemetry.t > before.telemetry.t then raise jump(before.telemetry.t)",
    "moved": "when x != before.x || telemetry.u > 2 then set y = before.x",
    "rare": "when telemetry.t > 1 at most once in 4s then set x = 7",
    "order": 'when telemetry.u > 1 then create "Part" related by about with x = x',
    "broken": "when 2 / (x - 1) > 0 || telemetry.t > 2 then raise e(1 / y)",
    "long": "when telemetry.t > 0 for 3s then raise long([telemetry.t, before.telemetry.t])",
    "very-long": "when telemetry.t > 0 || telemetry.u > 1 for 2h then raise long(telemetry.u)",
    "held": "when 2 / x < 2 for 2s at most once in 5s then raise held(x) set x = 1",
    "quiet": "when silent(telemetry.t) for 3s then raise quiet(telemetry.t)",
    "idle": "when silent(x) && silent(telemetry.u) && telemetry.t < 3 for 2s then set y = 1",
    "overdue": "when x > 0 && int(now) % 7 > 2 then raise overdue(now)",
    "slower": "when int(now) % 5 > 0 && telemetry.t < before.telemetry.t + x then raise slower",
    "above": "when telemetry.t > related(feeds).x then raise above(related(feeds).telemetry.u)",
    "fed": "when related(feeds).x > 0 for 1s then set x = 0 on feeds",
    "feeding": "when telemetry.u > 1 then set x = 7, y = related(feeds).x on feeds",
    "recall": "when x > 0 then set x = x, y = before.x on each includes raise recalled",
    "stop": "when telemetry.t > 1 for 1s then send stop on each includes within 1s",
    "large": "when x > 1 then set z = z on each includes",
}
"""The rules by their names."""
BODIES_OF_3: Final = {
    "halt": "when telemetry.t > 1 then send stop within 2s send stop within 5s raise hot",
    "damped": "when telemetry.t > 1 at most once in 6s then set desired.x = 1 send stop within 3s",
    "counter": "require !has(before.telemetry.u) || telemetry.u >= before.telemetry.u",
    "recall": BODIES["recall"],
    "slow": "when telemetry.u > 0 for 2s then send stop within 2s set desired.y = 1, y = 1",
    "all": "when telemetry.t > 1 then set desired.x = 1, y = 1 on each includes",
    "step": "when telemetry.t > before.telemetry.t && x < 3 then send stop within 3s",
    "warm": "derive warm = telemetry.t > 1 || telemetry.u > 2",
    "vouched": "when warm && !(x > 2 && telemetry.u > 0) then send stop within 2s",
    **{name: BODIES[name] for name in ("quiet", "stop", "rising", "idle")},
    "flag": "derive y = telemetry.t > 1 || x > 2 ? 1 : 0",
    "upstream": "when related(feeds).telemetry.t > 1 && x < 3 then send stop within 2s",
    "flagged": "when related(feeds).y > 0 || y > 0 for 1s then send stop within 3s",
    "first": "edition 1 when y > 0 || telemetry.u > 1 then send stop within 2s set desired.x = 1",
    "latch": "when telemetry.t > 1 then set x = 3",
    "wanted": "derive desired.y = x",
    "latched": "when x > 1 && int(now) % 7 > 1 then send stop within 2s set desired.x = 1",
    "seldom": "edition 1 when x > 1 at most once in 6s then send stop within 2s set desired.x = 2",
    "feeding": BODIES["feeding"],
}
"""Those about which protocol 3 differs."""
LABEL: Final = "Unit"
MODELS: Final = {
    "Base;1": (),
    "Base;1.10": (),
    "Base;2": (),
    "Sub;1": ("Base;1",),
    "Sub": ("Base;2",),
}
UNITS: Final = {"u0": LABEL, "u1": LABEL, "u2": "Base;1", "u3": "Sub;1", "u4": "Base;2"}
PARTS: Final = tuple(f"part-{number}" for number in range(14))
RIGHTS: Final = (Permission.READ, Permission.WRITE, Permission.COMMAND, Permission.RELATE)
STEPS_US: Final = (*[n * SECOND_US for n in (0, 0, 1, 1, 1, 2, 2, 3, 5)], 1, 2 * HOUR_US)
AGES_US: Final = (*[n * SECOND_US for n in (-3, 0, 0, 1, 2, 3, 4, 6, 9)], HOUR_US + 9, 3 * HOUR_US)


def _admin(member: str) -> Signer:
    return signer(f"{member}/admin")


def _members(chain: Chain) -> list[str]:
    return [member.name for member in load_consortium(chain.state).members]


def _below(chain: Chain, prefix: str) -> list[str]:
    return [key.decode().removeprefix(prefix) for key, _ in chain.state.scan(prefix.encode())]


class SecondEditionTraffic(CorrectionTraffic):
    """Makes blocks for a chain under protocol 2, from one seed.

    Each seed has a few rules, twins and topics of its own, so that its operations meet. With five
    members, one that has rules is removed on the way.
    """

    def __init__(self, seed: int, bodies: dict[str, str] = BODIES) -> None:
        super().__init__(seed)
        self._bodies, names = bodies, list(bodies)
        self._names = [names[(4 * seed + step) % len(names)] for step in range(4)]
        self._names += self._random.sample(sorted({*names} - {*self._names}), self._one_of((0, 2)))
        self._units = self._random.sample(list(UNITS), self._one_of((1, 2, 3)))
        self._owners, self._parties, self._now_us = list[str](), list[str](), 0
        self._terms = self._one_of((0.1, 0.5, 0.8))
        self._topics: dict[Callable[[Chain, str], list[Operation]], int] = {
            topic: weight * self._one_of((1, 1, 3))
            for topic, weight in (
                *((self._samples, 12), (self._values, 8), (self._triggers, 8), (self._links, 3)),
                *((self._corrections, 3), (self._rules, 2), (self._moves, 2), (self._rights, 1)),
                (self._alarms, 1),
            )
        }

    def blocks(self, chain: Chain, rounds: int) -> Iterator[bytes]:
        """Yields payloads. Each must be executed and kept before the next is asked for."""
        members = _members(chain)
        self._owners, self._parties = members[:2], [*members[:2], *members[4:]]
        self._now_us = chain.now_us
        for block in self._beginning(chain):
            yield chain.payload(*[chain.sign(*each, by=[_admin(member)]) for each, member in block])
        for number in range(rounds):
            self._now_us = chain.now_us + self._one_of(STEPS_US)
            made = [self.transaction(chain) for _ in range(self._one_of((1, 3, 6)))]
            made += [self.spoilt(chain, made)] * self._chance(0.2)
            if len(members) == 5 and number in (rounds * 2 // 3, rounds * 2 // 3 + 1):
                made[:0] = self._removal(chain, members, votes=number > rounds * 2 // 3)
            yield chain.payload(*made, time_us=self._now_us)
            self.observe(chain)

    def transaction(self, chain: Chain) -> bytes:
        if (number := self._open_approval(chain)) and self._chance(0.5):
            approval = find_approval(chain.state, number)
            party = record_at(chain, f"approval/{number:010}")["seats"][0][0]
            by = [_admin(party.split(":")[1])]
            return self._signed(chain, [op.approve(number, approval.hash)], by)
        twin_id, operations = self._one_of(self._units), list[Operation]()
        self._about = record_at(chain, f"twin/{twin_id}")["owner"]
        topics = self._random.choices([*self._topics], [*self._topics.values()], k=3)
        for topic in topics[: self._one_of((1, 1, 1, 2, 3))]:
            operations += topic(chain, self._one_of((twin_id,) * 9 + tuple(self._units)))
        others = [each for each in self._parties if each != self._about and each in _members(chain)]
        if self._chance(0.3 if self._moves in topics[:1] else 0.08):
            parties = [f"member:{self._one_of(others)}"]
            operations = [op.ask_approval(operations, parties, "why", lifetime_us=DAY_US)]
        role = self._mostly("admin", ("staff", "delegate", "auditor"))
        authors = [f"{self._about}/{role}"]
        authors += [f"{each}/admin" for each in others if self._chance(0.7)]
        return self._signed(chain, operations, [*map(signer, authors)])

    def _signed(self, chain: Chain, operations: Sequence[Operation], by: list[Signer]) -> bytes:
        return chain.sign(*operations, by=by, expires_in_us=self._now_us - chain.now_us + 1)

    def _open_approval(self, chain: Chain) -> int:
        number = record_at(chain, "approvals") or 0
        is_new = any(e.kind == "APPROVAL_ASKED" for r in judged(chain.newest) for e in r.events)
        return number if is_new or self._chance(0.03) else 0

    def _removal(self, chain: Chain, members: list[str], *, votes: bool) -> list[bytes]:
        if not votes:
            propose = Propose(ground=ground(chain), **removing(members[4]))
            return [self._signed(chain, [Operation(propose=propose)], [_admin(members[0])])]
        vote = voting(chain, proposal_count(chain.state), approve=True)
        return [self._signed(chain, [vote], [_admin(each)]) for each in members[1:3]]

    def _model(self, name: str) -> str:
        return name if name == LABEL else f"dtmi:{self._owners[0]}:{name}"

    def _beginning(self, chain: Chain) -> Iterator[list[tuple[list[Operation], str]]]:
        """Yields blocks for models, people, twins and rules: operations and who signs them."""
        contents = [
            *[build.prop(name, "long", writable=True) for name in "xy"],
            *[build.telemetry(name, kind) for name, kind in (("t", "double"), ("u", "long"))],
            build.telemetry("m", build.map_of("long")),
            *map(build.relationship, ("feeds", "includes")),
            build.command("stop"),
        ]
        block = []
        for name, parents in MODELS.items():
            own = () if parents else contents
            model = build.model(self._model(name), *own, extends=map(self._model, parents))
            block.append(([op.register_model(model)], self._owners[0]))
        roles = {"staff": Role.OPERATOR, "delegate": Role.DELEGATE, "auditor": Role.AUDITOR}
        for member, (name, role) in product(self._owners, roles.items()):
            new = signer(f"{member}/{name}")
            block.append(([wire.admit(new.identity, new.key.public_key, role)], member))
        yield block
        twins, block = {name: self._model(model) for name, model in UNITS.items()}, []
        for number, (twin_id, model) in enumerate((twins | dict.fromkeys(PARTS, "Part")).items()):
            made = [wire.create(twin_id, wire.set_("x", number % 2), model=model)]
            made += [wire.put_rule(twin_id, "everyone", *RIGHTS)] * self._chance(0.6)
            block.append((made, self._owners[number % 4 == 1]))
        yield block
        for twin_id in self._units:
            owner = record_at(chain, f"twin/{twin_id}")["owner"]
            parts = self._random.sample(PARTS, self._one_of((1, 3, 14)))
            links = [wire.relate(twin_id, "includes", each) for each in (*parts, twin_id)]
            block = [([*links, wire.relate(twin_id, "feeds", self._one_of(self._units))], owner)]
            for name in self._names if twin_id == self._units[0] else self._names[:1]:
                member = self._one_of((owner, owner, owner, *self._parties))
                add, accept = self._adoption(chain, member, name, twin_id)
                block += [([add], member), ([accept], owner)]
            yield block

    # Rules

    def _adoption(self, chain: Chain, member: str, name: str, twin_id: str) -> list[Operation]:
        rule, model = RuleDefinition(), record_at(chain, f"twin/{twin_id}")["model"]
        rule.CopyFrom(definition(self._bodies[name], name, f'model "{model}"'))
        rule.second.follows = self._chance(self._terms)
        if self._chance(self._terms):
            rule.second.parties.extend(
                sorted(self._random.sample(self._parties, self._one_of((1, 2))))
            )
        if self._chance(0.25):
            rule.twin_id = twin_id
        elif model != LABEL and self._chance(0.7):
            rule.second.subtypes = True
            rule.model = self._one_of((model, *map(self._model, ("Base;1", "Base;1", "Base;1.10"))))
        if self._chance(0.1):
            self._spoil(rule)
        version = load_head(chain.state, f"{member}/{name}").latest + 1
        add = op.add_rule(rule, version)
        add.add_rule.offered_to.extend(self._owners if name == "order" else ())
        return [add, op.accept_rule(f"{member}/{name}", version)]

    def _spoil(self, rule: RuleDefinition) -> None:
        """Makes it one of the first edition, or gives it something that may not be well-formed."""
        when: Any = {"duration_us": 1, "silent": [f"reported/a{n}" for n in range(9)]}
        odd: tuple[dict[str, Any], ...] = (
            *[{"second": {"parties": each}} for each in (["nobody"], ["b", "a"], [""], "vwxyz")],
            {"second": {"subtypes": True}},
            *[{"when": {"duration_us": n}} for n in (-1, 1, 3_660 * DAY_US, 3_660 * DAY_US + 1)],
            *[{"when": {"silent": [path]}} for path in ("reported/z", "x", "before/reported/x")],
            {"when": when},
            *[
                {"when": {"actions": [{"send": each}]}}
                for each in (
                    {"name": "stop", "timeout_us": 1, "each": True},
                    {"name": "stop", "timeout_us": 1, "each": True, "relationship": "feeds"},
                )
            ],
            {"derive": {"path": "reported/y", "value": {"read": "before/reported/x"}}},
            *[{"require": {"read": path}} for path in ("before/before/reported/x", "related/a")],
            {"require": {"read": "related/a/before/reported/x"}},
        )
        if self._chance(0.5):
            rule.ClearField("second")
        else:
            rule.MergeFrom(RuleDefinition(**self._one_of(odd)))

    def _known_rule(self, chain: Chain) -> str:
        rules = [each.rpartition("/")[0] for each in _below(chain, "acceptance/")]
        return self._mostly(self._one_of(rules or ["a/none"]), ("a/none", "none", ""))

    def _rules(self, chain: Chain, twin_id: str) -> list[Operation]:
        rule, followed = self._known_rule(chain), record_at(chain, f"followed/{twin_id}")
        ending = self._one_of(followed["rules"]).split("@")[0] if followed else rule
        version = self._one_of((1, max(1, load_head(chain.state, rule).latest)))
        return self._one_of(
            (
                *[self._adoption(chain, self._about, self._one_of(self._names), twin_id)] * 4,
                *[[Operation(accept_rule={"rule": rule, "version": version})]] * 3,
                [Operation(disable_rule={"rule": rule, "everywhere": self._chance(0.4)})],
                *[[Operation(end_rule={"rule": ending, "twin_id": twin_id})]]
                * (3 if followed else 1),
            )
        )

    def _triggers(self, chain: Chain, twin_id: str) -> list[Operation]:
        waiting = [*_below(chain, f"watch/{twin_id}/"), *_below(chain, f"fan-out/{twin_id}/")]
        rules = [self._one_of([*waiting, self._known_rule(chain)]) for _ in range(3)]
        twin_id = self._mostly(twin_id, ("none", "", PARTS[0]))
        chosen = rules[: self._one_of((1, 1, 3))]
        return [Operation(trigger_rule={"twin_id": twin_id, "rule": rule}) for rule in chosen]

    def _moves(self, chain: Chain, twin_id: str) -> list[Operation]:
        twin = record_at(chain, f"twin/{twin_id}")
        if self._chance(0.03):
            return [wire.retire(twin_id)]
        if self._chance(0.5):
            model = self._model(self._one_of(tuple(MODELS)))
            keys = [_below(chain, f"{kind}/{twin_id}/") for kind in ("property", "relationship")]
            return [wire.migrate(twin_id, model, properties=keys[0], relationships=keys[1])]
        (buyer,) = set(self._owners) - {twin["owner"]}
        following = following_rules(chain, twin_id)
        fields = {"twin_id": twin_id, "new_owner": buyer}
        listed = self._one_of((*[sorted(following)] * 8, following[1:], ["a/none@1"] * 17))
        return [Operation(transfer_twin=fields | {"rules": listed})]

    # Twins

    def _sample(self, series: str) -> Any:
        number = self._one_of((0, 1, 2, 2, 3, 3) * 6 + (7,))
        return {"a": number} if series == "m" else self._mostly(number, (0.5, 2.0, "on"))

    def _samples(self, _chain: Chain, twin_id: str) -> list[Operation]:
        batches = []
        for series in self._one_of(("t", "t", "t", "u", "tu", "tu", "utt", "tm")):
            time_us = self._now_us - self._one_of(AGES_US)
            for _ in range(self._mostly(self._one_of((1, 1, 2, 4, 7)), (60,))):
                batches.append(wire.batch(series, [time_us], [self._sample(series)]))
                time_us += self._one_of((0, 1, 1, 1, 2)) * SECOND_US
        return [wire.record(twin_id, *_joined(batches))]

    def _corrections(self, chain: Chain, twin_id: str) -> list[Operation]:
        has_samples = any(hour[0] == twin_id and each for hour, each in self.hours.items())
        return self._correcting(twin_id) if has_samples else self._samples(chain, twin_id)

    def _values(self, _chain: Chain, twin_id: str) -> list[Operation]:
        change = self._one_of(
            (
                *[wire.set_("x", self._one_of((0, 0, 1, 1, 2, 3, 7)))] * 12,
                *[wire.set_("y", self._one_of((0, 1)))] * 2,
                wire.set_("z", bytes(self._one_of((2_043, 2_044)))),
                self._one_of((wire.delete("x"), wire.set_("x", "text"))),
            )
        )
        observed = self._one_of((None, self._now_us - self._one_of(AGES_US)))
        return [wire.update(twin_id, change, observed=observed)]

    def _links(self, chain: Chain, twin_id: str) -> list[Operation]:
        name = self._one_of(("feeds", "feeds", "includes"))
        present = _below(chain, f"relationship/{twin_id}/{name}/")
        added = wire.relate(twin_id, name, self._one_of((*self._units, *self._units, *PARTS[:3])))
        removed = [wire.unrelate(twin_id, name, self._one_of(present))] if present else []
        return self._one_of(([added], removed or [added], [*removed, added], [*removed, added]))

    def _rights(self, _chain: Chain, twin_id: str) -> list[Operation]:
        subject = self._one_of(("everyone", *[f"member:{each}" for each in self._parties]))
        path = self._one_of(("", "", "reported/x", "telemetry", "event"))
        effect = self._one_of((Effect.GRANT, Effect.GRANT, Effect.REVOKE))
        permissions = [Permission.READ, Permission.WRITE][: self._one_of((1, 2))]
        rule = wire.put_rule(twin_id, subject, *permissions, path=path, effect=effect)
        fleet = op.put_fleet_rule(self._model(UNITS[twin_id]), rule.put_access_rule.rule)
        guard = wire.put_sign_off(
            twin_id, 1, [f"member:{self._about}"], Permission.WRITE, path="event"
        )
        return [self._one_of((rule, rule, rule, fleet, guard))]

    def _alarms(self, chain: Chain, twin_id: str) -> list[Operation]:
        version = record_at(chain, f"twin/{twin_id}")["version"]
        fields = {"twin_id": self._mostly(twin_id, ("none", "")), "reason": self._reason()}
        fields["name"] = self._mostly("warm", ("", "/".join("a" * 16), "/".join("a" * 17)))
        through = self._one_of((1, version, version, version, version + 1, 0, 2**64 - 1))
        return [Operation(close_alarm=fields | {"through_version": through})]


def _joined(batches: list[Any]) -> list[Any]:
    """Joins batches of one sample where they may be one."""
    result = batches[:1]
    for batch in batches[1:]:
        last = result[-1]
        forms = [(b.series, b.times_us[0] // HOUR_US, b.ListFields()[-1][0]) for b in (last, batch)]
        if forms[0] == forms[1] and last.times_us[-1] <= batch.times_us[0]:
            last.MergeFrom(batch)
        else:
            result.append(batch)
    return result
