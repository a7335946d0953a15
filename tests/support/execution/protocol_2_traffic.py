"""Random blocks in which all that protocol 2 adds meets the rest, before and after it begins."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from tests.support.execution.approval_traffic import record_at, upgrade
from tests.support.execution.chain import SECOND_US, Chain, identities, signer
from tests.support.execution.correction_traffic import CorrectionTraffic
from tests.support.execution.hostile import ground, limiting, ruling
from tests.support.execution.rule_traffic import RULES
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.execution.twin_traffic import (
    MEMBERS,
    ROLES,
    ContentTraffic,
    Fields,
    MigrationTraffic,
)
from tests.support.ledger.wire import admit, create, set_
from tests.support.twins import build
from twinledger.client.operations import accept_rule, disable_rule, register_model
from twinledger.core.ledger.limits import DAY_US, DEFAULT_LIMITS
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.rules.records import load_head
from twinledger.v1.governance_pb2 import GrantNamespaces
from twinledger.v1.model_pb2 import Model
from twinledger.v1.operation_pb2 import Operation

ROOMY: Final = replace(DEFAULT_LIMITS, max_value_depth=2, max_path_depth=3, max_policy_rules=8)
CRAMPED: Final = replace(ROOMY, max_block_work=20_001, max_authors=3)
"""Limits under which the charged work decides what fits."""
BASE, PART, FIRST, SECOND = (f"dtmi:utility:{name}" for name in ("Base;1", "Part", "T;1", "T;2"))
TWINS: Final = {"t0": MODEL, "t1": MODEL, "t2": FIRST, "t3": FIRST}
FLEETS: Final = (MODEL, MODEL, "m", FIRST, SECOND, BASE, PART)
ODD_FLEETS: Final = ("", "é", "dtmi:utility:T", "dtmi:utility:T;9", f"{MODEL};1", "x" * 129)
LINKS: Final = ("feeds", "feeds", "in", "c.on")
PROPERTIES: Final[tuple[Any, ...]] = (
    *({"w": 1}, {"w": 1}, {"w": 0.5}, {"w": 2, "k": "a"}, {"k": "z"}, {"o": {"x": 1}}, {"l": [1]}),
)
ODD_PROPERTIES: Final[tuple[Any, ...]] = (
    *({}, 1, None, {"": 1}, {"w": [[1]]}, {"a b/c": 1}, {"w": "x" * 2_033}, {"w": "x" * 2_034}),
)
LIMITS_TO_CHANGE: Final = {
    "max_authors": (2, 3, 8),
    "max_operations": (3, 1_000),
    "max_path_depth": (1, 3),
    "max_value_depth": (1, 2),
}


def _relationship(name: str, **properties: build.Schema) -> build.Content:
    def content(model: Model) -> Any:
        made = build.relationship(name)(model)
        for key, schema in properties.items():
            made.relationship.properties.add(
                name=key, quantity=build.telemetry(key, schema)(model).telemetry
            )
        return made

    return content


MODELS: Final = (
    build.model(PART, _relationship("on", w="long", o=build.obj(x="double"))),
    build.model(
        BASE, _relationship("in", k=build.enum("a", "b"), w="double", l=build.array("long"))
    ),
    *[
        build.model(
            model_id,
            build.prop("a", build.map_of(number), writable=True),
            *[build.prop(name, number, writable=True) for name in "defxy"],
            build.telemetry("t", "double"),
            build.telemetry("n", number),
            build.component("c", PART),
            _relationship("feeds", w=other, k="string", o=build.obj(x="long")),
            extends=[BASE],
        )
        for model_id, number, other in ((FIRST, "long", "double"), (SECOND, "double", "long"))
    ],
)


def about_to_upgrade(chain: Chain) -> Chain:
    """Gives a new chain models, people and twins. Its second block from now is of protocol 2."""
    for model in MODELS:
        assert chain.submit(register_model(model)).committed
    for number, member in enumerate(MEMBERS):
        people = {f"{member}/{name}": role for name, role in ROLES.items()}
        made = [admit(name, signer(name).key.public_key, role) for name, role in people.items()]
        made += [create(t, set_("x", 1), model=TWINS[t]) for t in list(TWINS)[number::2]]
        for name, body in zip("de", (RULES[7], "derive d = telemetry.t"), strict=True):
            made += adopted(definition(body, name), member) * (member == "utility")
        assert chain.submit(*made, by=[signer(f"{member}/admin")]).committed
    upgrade(chain, chain.newest.header.height + 4, MEMBERS)
    return chain


class Protocol2Traffic(CorrectionTraffic, MigrationTraffic, ContentTraffic):
    """Makes blocks for a chain that is `about_to_upgrade`, from one seed."""

    kinds = (
        *["update_twin"] * 12,
        *["relate", "put_fleet_rule", "put_access_rule"] * 7,
        *["migrate_twin", "put_sign_off", "unrelate", "delete_fleet_rule"] * 3,
        *["create_twin", "transfer_twin", "rotate_key", "put_content"] * 2,
        *("send_command", "answer_command", "raise_event", "share_content", "erase_content"),
        *("delete_access_rule", "delete_sign_off", "admit_identity", "revoke_identity"),
    )

    def __init__(self, seed: int) -> None:
        """Each seed has a few topics and twins of its own, so that its operations meet."""
        super().__init__(seed)
        self.kinds = (*self.kinds, *self._random.sample(self.kinds, 4) * 15)
        self._topics = self._random.choices((1, 3, 12), k=4)
        self._approvals = self._one_of((0.1, 0.3, 0.6))
        self._twin_ids = self._random.sample(list(TWINS), self._one_of((1, 2, 4)))

    def blocks(self, chain: Chain, rounds: int) -> Iterator[bytes]:
        """Yields payloads. Each must be executed and kept before the next is asked for."""
        for number in range(rounds):
            made = [
                self.transaction(chain) for _ in range(self._one_of((4, 4, 12)) if number else 24)
            ]
            made.append(self.spoilt(chain, made))
            for member in MEMBERS if number < 2 else ():
                new = signer(f"{member}/delegate")
                delegate = admit(new.identity, new.key.public_key, Role.DELEGATE)
                made.insert(0, chain.sign(delegate, by=[signer(f"{member}/admin")]))
            yield chain.payload(*made, time_us=chain.now_us + self._one_of((0, 1)) * SECOND_US)
            self.observe(chain)

    def transaction(self, chain: Chain) -> bytes:
        if self._chance(self._approvals):
            return self._one_of((self._asking, self._answering, self._answering))(chain)
        if self._unsent and self._chance(0.3):
            operations = self._unsent.pop(0)
        else:
            operations = self._operations(chain)
            if len(operations) > 1 and self._chance(0.3):
                cut = self._random.randrange(1, len(operations))
                operations, self._unsent = operations[:cut], [*self._unsent, operations[cut:]]
        return chain.sign(*operations, by=self._signers(chain, operations[0]))

    def _approvable(self, chain: Chain) -> list[Operation]:
        if self._unsent and self._chance(0.5):
            return self._unsent.pop(0)[-1:]
        operations = self._operations(chain)
        if operations[-1].HasField("correct_samples") and not self._is_odd():
            self._unsent.insert(0, operations[:-1])
            return operations[-1:]
        return operations

    def _operations(self, chain: Chain) -> list[Operation]:
        self._about = self._one_of(MEMBERS)
        topics = (self._about_series, self._about_twins, self._about_rules, self._about_proposals)
        weights = [weight * share for weight, share in zip(self._topics, (6, 8, 1, 1), strict=True)]
        return self._random.choices(topics, weights)[0](chain)

    def _about_series(self, _chain: Chain) -> list[Operation]:
        twin_id = self._twin_id()
        return [self._recording(twin_id)] if self._chance(0.35) else self._correcting(twin_id)

    def _about_proposals(self, chain: Chain) -> list[Operation]:
        if self._chance(0.4):
            return [Operation(propose=self.propose(chain))]
        return [self._one_of((self._vote, self._vote, self._vote, self._withdraw))(chain)]

    def _about_twins(self, chain: Chain) -> list[Operation]:
        kinds = [self._one_of(self.kinds) for _ in range(self._one_of((1, 1, 1, 2)))]
        kinds[0] = "retire_twin" if self._chance(0.005) else kinds[0]
        return [Operation(**{kind: getattr(self, kind)(chain)}) for kind in kinds]

    def _signers(self, chain: Chain, operation: Operation) -> list[Signer]:
        """Mostly somebody of the member that owns the operation's twin, or of `_about`."""
        m = getattr(operation, operation.WhichOneof("kind") or "vote")
        twin = record_at(chain, f"twin/{getattr(m, 'twin_id', '') or getattr(m, 'source_id', '')}")
        member = twin["owner"] if twin else self._about
        people = [who for who in identities(chain.state) if not who.revoked or self._is_odd()]
        admins = [who for who in people if who.role is Role.ADMIN]
        own = [who for who in people if who.member == member]
        admin = [who for who in admins if who in own]
        authors = [self._one_of(self._one_of((admin, admin, admin, own, own, people)))]
        authors += self._one_of(([], [], [], admins, [self._one_of(people)]))
        return [self.signer(who) for who in dict.fromkeys(authors)]

    def _about_rules(self, chain: Chain) -> list[Operation]:
        name, scopes = self._one_of("abc"), (*[f'model "{MODEL}"'] * 3, 'twin "t2"', 'twin "t1"')
        rule, body = (
            f"{self._member()}/{name}",
            self._one_of((*RULES, *["derive d = telemetry.t"] * 3)),
        )
        version = load_head(chain.state, f"{self._about}/{name}").latest + 1
        return self._one_of(
            (
                *[adopted(definition(body, name, self._one_of(scopes)), self._about, version)] * 3,
                [accept_rule(rule, load_head(chain.state, rule).latest)],
                [disable_rule(rule, everywhere=self._chance(0.5))],
            )
        )

    # The fields of each operation.

    def create_twin(self, chain: Chain) -> Fields:
        fields = super().create_twin(chain) | {"twin_id": f"t{self._random.randrange(3, 8)}"}
        return fields | {"model": self._mostly(self._one_of(FLEETS), ODD_FLEETS)}

    def update_twin(self, chain: Chain) -> Fields:
        fields = super().update_twin(chain)
        fields["changes"] = fields["changes"][: self._one_of((1, 1, 3))]
        if self._chance(0.6):
            ahead_us = self._one_of(
                (-DAY_US, -SECOND_US, -1, 0, 1, 600 * SECOND_US, 601 * SECOND_US + 1)
            )
            fields["observed_at_us"] = chain.now_us + ahead_us
        return fields | {"unless_late": self._chance(0.6 if "observed_at_us" in fields else 0.03)}

    def relate(self, chain: Chain) -> Fields:
        fields = self.unrelate(chain)
        if self._chance(0.8):
            fields["properties"] = to_wire(
                self._one_of(PROPERTIES if self._chance(0.9) else ODD_PROPERTIES)
            )
        return fields

    def unrelate(self, chain: Chain) -> Fields:
        ends = {"name": self._one_of(LINKS), "target_id": self._one_of(tuple(TWINS))}
        return super().relate(chain) | ends

    def migrate_twin(self, chain: Chain) -> Fields:
        return super().migrate_twin(chain) | {
            "model": self._mostly(self._one_of((FIRST, SECOND)), FLEETS)
        }

    def put_fleet_rule(self, chain: Chain) -> Fields:
        model = self._mostly(self._one_of(FLEETS), ODD_FLEETS)
        return {"model": model, "rule": self.put_access_rule(chain)["rule"]}

    def delete_fleet_rule(self, chain: Chain) -> Fields:
        fleet = record_at(chain, f"fleet/{self._about}") or {MODEL: " everyone GRANT="}
        name = self._one_of(sorted(fleet))
        path, subject, effect = self._one_of(fleet[name].split("\n")).split("=")[0].split(" ")
        fields = {
            "model": self._mostly(name + self._one_of(("", "", ";7")), ODD_FLEETS),
            "path": path,
        }
        fields["subject"] = self._mostly(subject, ("", "everyone:delegate"))
        return fields | {"effect": self._mostly(1 + (effect == "REVOKE"), (0, 1, 3))}

    def admit_identity(self, chain: Chain) -> Fields:
        return super().admit_identity(chain) | {"role": self._one_of((2, 3, 4, 5, 5, 6))}

    def propose(self, chain: Chain) -> Fields:
        limit = self._one_of(tuple(LIMITS_TO_CHANGE))
        namespace = self._one_of(("dtmi:com", "dtmi:com:a", "dtmi:com:b", "dtmi:comb"))
        grant = GrantNamespaces(namespaces=[namespace], member=self._one_of((*MEMBERS, "")))
        change = self._one_of(
            (
                *[limiting(self._one_of(LIMITS_TO_CHANGE[limit]), limit)] * 2,
                ruling(self._one_of((60, 70)), "change_rules_percent"),
                *[{"grant_namespaces": grant}] * 2,
            )
        )
        reason = self._one_of(("", self._reason()))
        return {"ground": ground(chain), "reason": reason, **change}

    # Parts of them.

    def _member(self) -> str:
        return self._one_of(MEMBERS)

    def _twin_id(self) -> str:
        return self._mostly(self._one_of(self._twin_ids), ("t4", "t5"))

    def _change(self, how: str) -> Fields:
        usual = {"path": self._one_of("xxy"), "set": to_wire(self._one_of((0, 1, 2, 7)))}
        large = {"path": "e", "set": to_wire("x" * 2_048)}
        return self._mostly(usual, (large,)) if self._chance(0.5) else super()._change(how)

    def _person(self) -> str:
        return f"{self._member()}/delegate" if self._chance(0.2) else super()._person()

    def _subject(self) -> str:
        delegates = ("everyone:delegate", f"member:{self._member()}:delegate", "member:delegate")
        return self._one_of(delegates) if self._chance(0.15) else super()._subject()

    def _readers(self, *counts: int) -> tuple[str, ...]:
        more = [f"member:{self._member()}:delegate"] * self._chance(0.2)
        return tuple(sorted([*super()._readers(*counts), *more]))

    def _guarded(self, chain: Chain) -> Fields:
        fields = super()._guarded(chain)
        if self._chance(0.3):
            path = self._mostly(self._one_of(("", "telemetry", "telemetry/t")), ("reported",))
            fields |= {"path": path, "permissions": self._one_of(([7], [7, 1], [2], [2, 7]))}
        return fields
