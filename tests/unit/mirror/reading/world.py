"""A random ledger with policies, in a real database, and the plainest model of what it answers.

The model reads the records that the chain had at each height, and asks the node's `Visibility`.
"""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any

from tests.support.execution.chain import MAKER, START_US, UTILITY, MemoryState, signer
from tests.support.execution.transactions import proposal_of, proposing
from tests.support.mirror.mirrored import Mirrored
from twinledger.client import operations
from twinledger.client.records.twins import origin_from_message
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.identities import find_identity
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import DAY_US, HOUR_US, WIDEST_LIMITS
from twinledger.core.ledger.names import IdentityName, TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.queries.updates import updates_of
from twinledger.core.twins import reading
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_kinds import leaf_records, twin_content
from twinledger.core.twins.visibility import Visibility
from twinledger.mirror.reading.filtering.filters import Condition, Filter, keys_of
from twinledger.mirror.reading.view import View
from twinledger.v1 import twin_service_pb2 as pb
from twinledger.v1.operation_pb2 import Operation

NOW_US = START_US + HOUR_US
ROLES = {
    "utility/operator": Role.OPERATOR,
    "utility/device": Role.DEVICE,
    "maker/operator": Role.OPERATOR,
    "maker/device": Role.DEVICE,
}
READERS = ("utility/admin", *ROLES)
TWINS = tuple(TwinId(f"{kind}-{number}") for kind in ("Pump", "tank") for number in range(6))
PATHS = ("flow", "flow", "flow.gt", "motor/speed", "model")
NUMBERS = (-1, 0, 2, 2.0, 2.5, 7, 11.25)
_VALUES = (*NUMBERS, *NUMBERS, "on", "ON 100%", "é", "x" * 70 + "a", "x" * 70 + "b", "2", "true")
_OTHER_VALUES = (True, False, None, [1], b"1", Timestamp(5))
_SUBJECTS = (
    *("everyone", "everyone:device", "member:maker", "member:utility", "member:maker:operator"),
    *("identity:maker/device", "identity:utility/operator"),
)
_RULE_PATHS = (
    *("", "", "reported", "reported/flow", "reported/motor", "reported/motor/speed", "desired"),
    *("telemetry", "telemetry/flow", "relationship", "relationship/feeds"),
)


class World:
    """The ledger. `states` has its state at each height, and `updates` every update in order."""

    def __init__(self, mirrored: Mirrored, seed: int, *, thorough: bool) -> None:
        self.seed, self.thorough = seed, thorough
        self.mirrored, self._random = mirrored, random.Random(seed)
        self.states = [MemoryState(dict(mirrored.chain.state.leaves))]
        self.updates: list[pb.TwinUpdate] = []
        self.parts = cache(self._parts)
        self._block([self._admission(name, role) for name, role in ROLES.items()])
        for number in range(16):
            created = [self._creation(twin_id) for twin_id in TWINS[3 * number : 3 * number + 3]]
            self._block([*created, *(self._transaction() for _ in range(14))])
            if number == 11:
                self._add_fleet_rules()
        self.height = len(self.states) - 1

    @contextmanager
    def view(self, reader: str, height: int | None = None) -> Iterator[View]:
        with self.mirrored.database.reading(None) as connection:
            view = View.open(connection, reader, NOW_US)
            yield view if height is None else view.at(height)

    def visibility(self, reader: str) -> Visibility[MemoryState]:
        record = find_identity(self.states[-1], IdentityName(reader))
        assert record is not None
        return Visibility(self.states[-1], record, NOW_US)

    def twins(self, reader: str, height: int, where: Filter) -> list[TwinRecord]:
        """Returns the visible twins that meet a filter, by id."""
        return [
            twin
            for twin in reading.twins(self.states[height])
            if self.visibility(reader).knows(twin.twin_id)
            and all(
                getattr(where, n) in (None, getattr(twin, n)) for n in ("model", "owner", "retired")
            )
            and all(
                part.lower() in twin.twin_id.lower()
                for part in where.id_parts + where.name_parts + where.words
            )
            and all(
                _passes(self.part(reader, height, twin.twin_id, c.path), c)
                for c in where.conditions
            )
        ]

    def part(self, reader: str, height: int, twin_id: TwinId, path: str) -> Any:
        """Returns the readable property or series that a path means, or None."""
        parts = self.parts(reader, height, twin_id)
        return next((parts[key] for key in keys_of(path) if key in parts), None)

    def _parts(self, reader: str, height: int, twin_id: TwinId) -> dict[str, Any]:
        return self.readable(reader, twin_id, leaf_records(self.states[height].scan, twin_id))

    def readable(self, reader: str, twin_id: TwinId, leaves: Any) -> dict[str, Any]:
        """Returns the decoded leaves that a reader may read, by key."""
        return {
            key.decode(): item
            for key, raw in leaves
            if self.visibility(reader).reads_leaf(twin_id, key)
            for items in twin_content(twin_id, [(key, raw)]).values()
            for item in items
        }

    def readings(
        self, height: int, twin_id: str, key: str
    ) -> list[tuple[int, Any, int, tuple[str, ...]]]:
        """Returns the time, value, version and authors of a key's values, by time."""
        rows = []
        for update in self.updates:
            if update.twin_id == twin_id and update.origin.cursor.height <= height:
                origin = origin_from_message(update.origin)
                operation = read_operation(update.operation, WIDEST_LIMITS).value
                pairs = [
                    pair
                    for batch in getattr(operation, "batches", ())
                    if key == f"telemetry/{batch.series}"
                    for pair in zip(batch.times_us, batch.values, strict=True)
                ] + [
                    (origin.effective_time_us, change.value)
                    for change in getattr(operation, "changes", ())
                    if change.rule_path == key and change.kind == "set"
                ]
                rows += [(*pair, update.version, origin.authors) for pair in pairs]
        return sorted(rows, key=lambda row: row[0])

    def _block(self, transactions: list[bytes]) -> None:
        self.mirrored.append(*transactions, time_us=self.mirrored.chain.now_us + 1_000)
        block = self.mirrored.chain.newest
        self.updates += updates_of(block.header, block.transactions, block.receipts)
        self.states.append(MemoryState(dict(self.mirrored.chain.state.leaves)))

    def _add_fleet_rules(self) -> None:
        """Votes for protocol 2, and gives some readers fleet rules. Others keep the plain SQL."""
        chain = self.mirrored.chain
        self._block([proposing(chain, ChangeProtocol(2, chain.newest.header.height + 3))])
        vote = operations.vote(1, proposal_of(chain, 1).plan, approve=True)
        self._block([chain.sign(vote, by=[MAKER])])

        def put(model: str, subject: str, path: str, effect: Effect) -> Operation:
            rule = operations.rule(subject, [Permission.READ], path=path, effect=effect)
            return operations.put_fleet_rule(model, rule)

        of_utility = (
            put("a", "member:maker", "telemetry/flow", Effect.GRANT),
            put("a", "member:maker:operator", "relationship", Effect.GRANT),
            put("b", "identity:maker/device", "reported", Effect.GRANT),
            put("b", "member:maker", "reported/motor", Effect.REVOKE),
        )
        of_maker = put("a", "member:maker:device", "reported/flow", Effect.REVOKE)
        self._block([chain.sign(*of_utility), chain.sign(of_maker, by=[MAKER])])
        assert not chain.newest.refusals

    def _admission(self, name: str, role: Role) -> bytes:
        admission = operations.admit_identity(name, signer(name).key.public_key, role)
        return self.mirrored.chain.sign(admission, by=[signer(f"{name.partition('/')[0]}/admin")])

    def _creation(self, twin_id: str) -> bytes:
        model, owner = self._random.choice(["a", "b"]), self._random.choice([UTILITY, MAKER])
        creation = operations.create_twin(twin_id, model=model, observed_at=START_US - 4 * DAY_US)
        return self.mirrored.chain.sign(creation, by=[owner])

    def _transaction(self) -> bytes:
        """Returns a transaction. Many are rejected, as when they are about a retired twin."""
        authors = self._random.sample([UTILITY, MAKER], 2)
        some = [self._operation() for _ in range(self._random.choice([1, 1, 2]))]
        return self.mirrored.chain.sign(*some, by=authors[: self._random.choice([1, 2, 2, 2])])

    def _operation(self) -> Operation:
        pick = self._random.choice
        twin_id, time = pick(TWINS), pick([None, self._time(), self._time()])
        value, target = pick([*_VALUES, *_OTHER_VALUES]), pick(TWINS[:3])
        samples: list[Any] = [(self._time(), pick(_VALUES)) for _ in range(pick([1, 5]))]
        samples.sort(key=lambda pair: pair[0])
        rule = operations.rule(
            pick(_SUBJECTS),
            [pick([Permission.READ] * 5 + [Permission.RELATE])],
            path=pick(_RULE_PATHS),
            effect=pick([Effect.GRANT, Effect.GRANT, Effect.REVOKE]),
            expires_at=pick([None, None, None, NOW_US, NOW_US + 1]),
        )
        weighted = [
            (20, operations.update_twin(twin_id, set={pick(PATHS): value}, observed_at=time)),
            (5, operations.update_twin(twin_id, set={"flow": 2.5}, desired={"flow": value})),
            (8, operations.update_twin(twin_id, delete=["flow"], observed_at=time)),
            (
                20,
                operations.record(twin_id, {pick(["flow", "flow", "level"]): samples}),
            ),
            (10, operations.relate(twin_id, "feeds", target, observed_at=time)),
            (10, operations.unrelate(twin_id, "feeds", target, observed_at=time)),
            (24, operations.put_rule(twin_id, rule)),
            (2, operations.transfer_twin(twin_id, pick(["utility", "maker"]))),
            (1, operations.retire_twin(twin_id)),
        ]
        return self._random.choices([each for _, each in weighted], [w for w, _ in weighted])[0]

    def _time(self) -> int:
        """Returns a time of the last three days. Some recur, and some are whole hours."""
        return START_US - self._random.randrange(1, 54) * 80 * 60_000_000


def is_number(value: object) -> bool:
    return type(value) in (int, float)


def _passes(part: Any, condition: Condition) -> bool:
    operand: Any = condition.operands[0].value
    if condition.operator == "exists" or part is None:
        return condition.operator == "exists" and (part is not None) == operand
    value = part.value[0] if type(part.value) is list else part.value
    if not (type(value) is type(operand) or (is_number(value) and is_number(operand))):
        return condition.operator == "ne"
    if condition.operator == "contains":
        return operand.lower() in value.lower()
    if type(value) is str:
        value, operand = (value.lower(), value), (operand.lower(), operand)
    order = {"gt": value > operand, "lt": value < operand, "eq": value == operand}
    passes = order | {"ne": not order["eq"], "gte": not order["lt"], "lte": not order["gt"]}
    return bool(passes[condition.operator])


def walk(question: Any, view: View, *args: Any, **kwargs: Any) -> list[Any]:
    """Returns the entries of all pages. Later pages are asked of the newest height."""
    page = question(view, *args, **kwargs)
    items = [*page.items]
    while page.next:
        page = question(view.at(view.newest_height), *args, **kwargs, after=page.next)
        assert page.height == view.height
        items += page.items
    return items
