"""Seeded traffic about custody: hand-overs, reports and sales, and the custodian's rights."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from tests.support.execution.approval_traffic import record_at
from tests.support.execution.chain import SECOND_US, Chain, signer
from tests.support.execution.hostile import ground, removing, voting
from tests.support.execution.legs import MEMBERS, with_carriers
from tests.support.execution.protocol_3 import segment, slots
from tests.support.execution.protocol_3_traffic import PrivateTraffic
from tests.support.execution.ruling import adopt
from twinledger.client import operations as op
from twinledger.core.consortium.governance.proposals import count
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.approvals import find_approval
from twinledger.core.twins.custody import custodian_of, find_custody
from twinledger.core.twins.reading import load_twin, relationships
from twinledger.v1.operation_pb2 import Operation

TWINS: Final = ("pallet", "box", "crate", "pump")
Step = tuple[list[Operation], list[Signer]]
"""The operations of a transaction, and its authors."""
_ROLES: Final = (Role.OPERATOR, Role.DELEGATE, Role.DEVICE, Role.AUDITOR)
_SUBJECTS: Final = (
    *["custodian"] * 3,
    *("custodian:operator", "custodian:device", "custodian:delegate", "member:polar", "everyone"),
)
_TEXTS: Final = ("", "", "lid dented, and the seal is broken", "é" * 500)
_PHOTO: Final = "custody/dock.jpg"
_KINDS: Final = (
    *["hand_over"] * 6,
    *["ask", "approve"] * 4,
    *["report", "sell", "grant", "use", "photograph"] * 2,
    *("take_over", "load", "hide", "commit", "misname"),
)


def loaded(kind: type[Chain] = Chain) -> Chain:
    """A chain of four members with all roles. The utility's pallet contains a box and a crate."""
    chain = with_carriers(kind)
    for member in MEMBERS:
        people = {role: signer(f"{member}/{role.name.lower()}") for role in _ROLES}
        new = [op.admit_identity(it.identity, it.key.public_key, r) for r, it in people.items()]
        assert chain.submit(*new, by=[signer(f"{member}/admin")]).committed
    twins = [op.create_twin(each, model="Pump") for each in TWINS[:3]]
    assert chain.submit(*twins, *[op.relate("pallet", "contains", p) for p in TWINS[1:3]]).committed
    return chain


def remove_swift(chain: Chain) -> list[bytes]:
    """Proposes to remove a carrier, and returns the votes that pass it."""
    assert chain.submit(Operation(propose={"ground": ground(chain), **removing("swift")})).committed
    vote = voting(chain, count(chain.state), approve=True)
    return [chain.sign(vote, by=[signer(f"{each}/admin")]) for each in MEMBERS[1:3]]


class CustodyTraffic(PrivateTraffic):
    """Makes transactions that mostly fit a `loaded` chain."""

    def blocks(self, rounds: int, size: int = 3) -> Iterator[bytes]:
        """Yields blocks. Near the end, a member is removed and a twin is retired."""
        chain = self.chain
        adopt(chain, "when x > 1 then raise high", scope='model "Pump"', by=signer("polar/admin"))
        for number in range(rounds):
            made = remove_swift(chain) if number == rounds * 3 // 4 else []
            for _ in range(size):
                operations, by = self._step(_KINDS if number < rounds - 5 else [*_KINDS, "end"])
                made.append(chain.sign(*self._spoilt(operations), by=by, expires_in_us=10**8))
            later_us = self.pick((0, 1, SECOND_US))
            yield chain.payload(*made, time_us=chain.now_us + later_us)

    def _step(self, kinds: Sequence[str]) -> Step:
        self.twin = self.pick(("pallet", *TWINS))
        twin = load_twin(self.chain.state, self.twin)
        self.owner, self.custodian = twin.owner, custodian_of(self.chain.state, twin)
        operations, by = getattr(self, self.pick(kinds))()
        if self.maybe(0.12):
            by[self.some.randrange(len(by))] = self.anybody()
        return operations, [*{each.identity: each for each in by}.values()]

    def _spoilt(self, operations: list[Operation]) -> list[Operation]:
        if self.maybe(0.08):
            operation = self.pick(operations)
            self._spoil(getattr(operation, operation.WhichOneof("kind")))
        return operations

    def anybody(self, member: str = "") -> Signer:
        name = self.pick(["admin", *(role.name.lower() for role in _ROLES)])
        return signer(f"{member or self.pick(MEMBERS)}/{name}")

    def _keepers(self, *members: str) -> list[Signer]:
        return [signer(f"{it}/{self.pick(('admin', 'operator', 'delegate'))}") for it in members]

    def _other(self, member: str) -> str:
        return self.pick([each for each in MEMBERS if each != member or self.maybe(0.05)])

    def _text(self) -> str:
        return self.pick(_TEXTS) + "." * self.maybe(0.2)

    def _time(self) -> int | None:
        record, now_us = find_custody(self.chain.state, self.twin), self.chain.now_us
        since_us = record.since_us if record else now_us - 100 * SECOND_US
        edges = (-1, 0, since_us - 1, since_us, now_us + 60 * SECOND_US, now_us + 61 * SECOND_US)
        return self.pick([None, None, self.some.randint(since_us, now_us), self.pick(edges)])

    def _content(self) -> dict[str, Any]:
        return record_at(self.chain, f"content/{self.twin}/file/{_PHOTO}") or {}

    def hand_over(self) -> Step:
        giver = self._other("") if self.maybe(0.1) else self.custodian
        receiver, at = self._other(giver), self._time()
        fields: dict[str, Any] = {"at": at, "note": self._text()}
        if self.maybe(0.5 if self._content() else 0.05):
            version = self._content().get("number", 1) - self.maybe(0.2)
            fields |= {"photo": _PHOTO, "photo_version": version}
        operations = [op.hand_over(self.twin, giver, receiver, **fields)]
        for part in TWINS[1:] if self.twin == "pallet" and self.maybe(0.8) else ():
            is_there = custodian_of(self.chain.state, load_twin(self.chain.state, part)) == giver
            if self.maybe(0.9 if is_there and part != "pump" else 0.1):
                inside = {"container": "pallet", "relationship": "contains"}
                own_at = self._time() if self.maybe(0.1) else at
                operations.append(op.hand_over(part, giver, receiver, at=own_at, **inside))
        return operations[self.maybe(0.05) :] or operations, self._keepers(giver, receiver)

    def report(self) -> Step:
        member = self._other("") if self.maybe(0.1) else self.custodian
        fields = {"lost": self.maybe(0.5), "at": self._time()}
        reason = self._text() or "gone" * self.maybe(0.9)
        return [op.report_custody(self.twin, member, reason, **fields)], self._keepers(self.owner)

    def take_over(self) -> Step:
        operations, (_, receiver) = self.hand_over()
        reports = self.report()[0] * self.maybe(0.5)
        return reports + operations, [*self._keepers(self.owner), receiver]

    def sell(self) -> Step:
        buyer = self._other(self.owner)
        sale = op.transfer_twin(self.twin, buyer, keep_custody=self.maybe(0.4))
        if (at := self._time()) is not None:
            sale.transfer_twin.observed_at_us = at
        return [sale], self._keepers(self.owner, buyer)

    def ask(self) -> Step:
        inner, (asker, *others) = self.pick([*[self.hand_over] * 3, self.sell, self.take_over])()
        if self.maybe(0.2):
            asker, others = others[0], [asker]
        member = others[0].identity.partition("/")[0]
        parties = [f"member:{member}", *[f"member:{member}:admin"] * self.maybe(0.3)]
        ask = op.ask_approval(self._spoilt(inner), parties, "at the dock", required=len(parties))
        return [ask], [asker]

    def approve(self) -> Step:
        if not (newest := record_at(self.chain, "approvals")):
            return self.ask()
        number = max(1, newest - self.pick((0, 0, 0, 1)))
        approval = record_at(self.chain, f"approval/{number:010}")
        if approval["status"] != "open" and self.maybe(0.9):
            return self.ask()
        member = approval["seats"][0][0].removeprefix("member:")
        answer = op.approve(number, find_approval(self.chain.state, number).hash, self._text())
        return [answer], self._keepers(member)

    def grant(self) -> Step:
        path = self.pick(["", "", "reported/x", "file/custody", "telemetry"])
        where = {"path": path, "effect": self.pick([Effect.GRANT, Effect.GRANT, Effect.REVOKE])}
        wide = [Permission.RELATE, Permission.TRANSFER, Permission.CORRECT] * (not path)
        permission = self.pick([Permission.READ, *[Permission.WRITE] * 3, *wide])
        subject = self.pick(_SUBJECTS)
        rule = op.rule(subject, [permission], **where)
        putting = [op.put_rule(self.twin, rule), op.put_fleet_rule("Pump", rule)]
        deleting = [
            op.delete_rule(self.twin, subject, **where),
            op.delete_fleet_rule("Pump", subject, **where),
        ]
        chosen = self.pick((0, 0, 1))
        operations = [putting[chosen], *[deleting[chosen]] * self.maybe(0.15)]
        return operations, [signer(f"{self.owner}/admin")]

    def use(self) -> Step:
        """Writes a property, which the rule of a carrier reads."""
        by = self.anybody(self.pick([self.custodian, self.custodian, self.owner]))
        return [op.update_twin(self.twin, set={"x": self.pick((0, 2))})], [by]

    def photograph(self) -> Step:
        if (content := self._content()) and self.maybe(0.25):
            return [op.erase_content(self.twin, f"file/{_PHOTO}")], [signer(f"{self.owner}/admin")]
        path = f"file/{self.pick([_PHOTO] * 5 + ['custody', 'custody-x/a'])}"
        readers = content.get("readers") or [f"member:{each}" for each in MEMBERS[:3]]
        erased = content.get("erased_through", 0)
        put = op.put_content(
            self.twin, path, self.some.randbytes(32), readers, erased_through=erased
        )
        return [put], [self.anybody(self.custodian)]

    def load(self) -> Step:
        inside = [each.target_id for each in relationships(self.chain.state, "pallet")]
        change = op.unrelate if self.twin in inside else op.relate
        owner = load_twin(self.chain.state, "pallet").owner
        return [change("pallet", "contains", self.twin)], self._keepers(owner)

    def hide(self) -> Step:
        readers = [f"member:{self.owner}", *["custodian"] * self.maybe(0.5)]
        bind = op.bind_series(self.twin, ["flow"], readers, replaces=True)
        return [bind], [signer(f"{self.owner}/admin")]

    def commit(self) -> Step:
        """Commits a segment, also to the binding of a seller, whose former terms decide."""
        if not (bindings := slots(self.chain, self.twin)):
            return self.hide()
        at = self.some.randrange(len(bindings))
        return [segment(self.chain, self.twin, at)], [self.anybody(self.custodian)]

    def misname(self) -> Step:
        """Names the custodian where it cannot stand, or with a role that does not exist."""
        named = self.pick(
            [
                op.put_sign_off(self.twin, op.sign_off(1, ["custodian"], [Permission.WRITE])),
                op.ask_approval([op.retire_twin(self.twin)], ["custodian"], "why"),
                op.put_content(self.twin, "file/a", bytes(32), ["custodian"]),
                op.put_rule(self.twin, op.rule("custodian:driver", [Permission.READ])),
                op.delete_rule(self.twin, "custodian:"),
            ]
        )
        return [named], [signer(f"{self.owner}/admin")]

    def end(self) -> Step:
        return [op.retire_twin(self.twin)], self._keepers(self.owner)
