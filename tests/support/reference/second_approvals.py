"""Approvals, written a second time from "Approvals" of docs/formats/protocol-2.md alone."""

import struct
from collections.abc import Callable, Sequence
from typing import Any, Final

from tests.support.reference.second_binding import Binding
from tests.support.reference.second_corrections import is_reason
from tests.support.reference.second_implementation import (
    PARTY,
    Author,
    Event,
    Map,
    RefusedError,
    domain,
    encode,
    get,
    matches,
    members_of,
    need,
    section_of,
    signing,
)
from tests.support.reference.second_rules import salted
from twinledger.v1.operation_pb2 import Operation, Relate

WorkOf = Callable[[Any, int, dict[str, int]], int]
"""Returns the work of a well-formed operation with a number of authors."""
NOT_APPROVABLE: Final = (
    *("ask_approval", "approve", "decline", "put_content", "recount_samples", "trigger_rule"),
)
ENTRY: Final = struct.Struct(">QQI")
"""Of an open list."""


def twin_named(operation: Any) -> str:
    """The twin that an operation names as `twin_id` or `source_id`, or no text."""
    m = getattr(operation, operation.WhichOneof("kind"))
    return str(getattr(m, "twin_id", "") or getattr(m, "source_id", ""))


def twins_of(operations: Sequence[Any]) -> list[str]:
    counting = [each for each in operations if not each.hand_over.container]  # of version 3
    return sorted(set(map(twin_named, counting)) - {""})


def transaction_work(
    operations: Sequence[Any], authors: int, limits: dict[str, int], work_of: WorkOf
) -> int:
    need(1 <= len(operations) <= limits["max_operations"] and authors <= limits["max_authors"])
    return 40 + 10 * authors + sum(work_of(each, authors, limits) for each in operations)


def asking_work(m: Any, limits: dict[str, int], work_of: WorkOf) -> int:
    need(m.reason and is_reason(m.reason) and 1 <= m.lifetime_us <= 30 * 86_400_000_000)
    need(1 <= m.required <= len(m.parties) == len(set(m.parties)))
    need(all(matches(PARTY, party) for party in m.parties))
    need(not any(each.WhichOneof("kind") in NOT_APPROVABLE for each in m.operations))
    most = transaction_work(m.operations, len(m.parties) + 1, limits, work_of)
    size = sum(each.ByteSize() for each in m.operations)
    besides = 2 * size + 1_000 * len(twins_of(m.operations))
    need(size <= 32_768 and most + besides <= limits["max_block_work"] // 4)
    return int(1_000 + transaction_work(m.operations, 1, limits, work_of) + besides)


def author_of(answer: Map) -> str:
    return str(answer["origin"]["authors"][0])


def expiry_of(approval: Map) -> int:
    return int(approval["asked"]["origin"]["block_time"] + approval["lifetime_us"])


def hash_of(approval: Map) -> bytes:
    asked = [author_of(approval["asked"]), approval["reason"], approval["lifetime_us"]]
    parties = [party for party, _ in approval["seats"]]
    rest = [approval[name] for name in ("required", "operations", "salt")]
    return domain("approval", encode([*asked, parties, *rest]))


def declines(answer: Map | None) -> bool:
    return answer is not None and not answer["approves"]


def key_of(number: int) -> str:
    return f"approval/{number:010}"


class Approvals(Binding):
    """Asks for approvals, answers them, and executes them after the signed operations."""

    work_of: WorkOf
    fleet_of: Callable[[Map], dict[str, str]]

    def answer(self, *, approves: bool, reason: str = "") -> Map:
        first = self.body.authors[0]
        origin = self.origin(Relate(), "")["origin"] | {"authors": [first.identity]}
        signed = {"origin": origin, "public_key": first.public_key}
        return signed | {"approves": approves, "reason": reason}

    def standing(self, answer: Map) -> Author:
        return signing(self.state, author_of(answer), answer["public_key"], self.time_us)

    def stands(self, answer: Map) -> bool:
        try:
            return bool(self.standing(answer))
        except RefusedError:
            return False

    def terms(self, twin_id: str) -> Any:
        if (twin := get(self.state, f"twin/{twin_id}")) is None:
            return None
        versions = self.binding(twin_id, self.remains) if self.remains(twin["owner"]) else []
        policy, fleet = self.state.get(f"policy/{twin_id}"), encode(self.fleet_of(twin))
        return [twin["owner"], twin["model"], twin["retired"], policy, fleet, versions]

    def approval_ground(self, salt: bytes, twins: list[str]) -> bytes:
        ground = domain("approval-ground", salt)
        for twin_id in twins:
            ground = domain("approval-ground", ground + encode(self.terms(twin_id)))
        return ground

    def write_open_list(self, member: str, *new: tuple[int, ...], without: int = 0) -> None:
        key = f"open-approvals/{member}"
        rows = [*ENTRY.iter_unpack(get(self.state, key) or b""), *new]
        rows = [row for row in rows if row[0] != without and row[1] >= self.time_us]
        need(len(rows) <= 256 and sum(size for _, _, size in rows) <= 1_048_576)
        self.state.pop(key, None)
        if rows:
            self.put(key, b"".join(ENTRY.pack(*row) for row in rows))

    def ask_approval(self, m: Any) -> Event:
        need(self.authors[0].role != 4 and members_of(m.parties) <= self.agreed["members"].keys())
        for operation in m.operations:
            kind, twin_id = operation.WhichOneof("kind"), twin_named(operation)
            of_properties = kind in ("create_twin", "update_twin", "migrate_twin")
            for change in getattr(operation, kind).changes if of_properties else ():
                path = f"{section_of(change)}/{change.path}"
                if not change.delete and f"property/{twin_id}/{path}" not in self.state:
                    need(not self.contents_meeting(twin_id, path))
        number, twins = (get(self.state, "approvals") or 0) + 1, twins_of(m.operations)
        salt = salted(self.salt, self.operation, "approval")
        approval = {
            "asked": self.answer(approves=True),
            "closed": None,
            "ground": self.approval_ground(salt, twins),
            "lifetime_us": m.lifetime_us,
            "operations": [each.SerializeToString() for each in m.operations],
            "reason": m.reason,
            "required": m.required,
            "salt": salt,
            "seats": [[party, None] for party in m.parties],
            "status": "open",
            "twins": twins,
        }
        size = sum(each.ByteSize() for each in m.operations)
        self.write_open_list(self.authors[0].member, (number, expiry_of(approval), size))
        self.put("approvals", number)
        self.put(key_of(number), approval)
        return ["APPROVAL_ASKED", str(number), 0]

    def load_approval(self, number: int) -> Map:
        self.pay(len(self.state.get(key_of(number), b"")) // 8)
        approval: Map = get(self.state, key_of(number))
        return approval

    def answerable(self, m: Any) -> tuple[Map, list[Any]]:
        """Returns an approval that takes answers, and the first author's seat or an empty list."""
        approval, first = self.load_approval(m.approval), self.authors[0]
        need(approval and hash_of(approval) == m.hash and approval["status"] == "open")
        need(self.time_us <= expiry_of(approval))
        if first.role == 4 or first.identity == author_of(approval["asked"]):
            return approval, []

        def rank(seat: list[Any]) -> tuple[int, int, bool]:
            party, answer = seat
            held = 1 if answer is None else 0 if author_of(answer) == first.identity else 2
            width = 0 if party.startswith("identity:") else 3 - party.count(":")
            return held, width, not party.endswith(":delegate")

        parties = first.subjects - ({f"member:{first.member}"} if first.role == 3 else set())
        seats = [seat for seat in approval["seats"] if seat[0] in parties and not declines(seat[1])]
        return approval, min(seats, key=rank, default=[])

    def approve(self, m: Any) -> Event:
        approval, seat = self.answerable(m)
        need(seat)
        seat[1] = self.answer(approves=True, reason=m.reservation)
        self.put(key_of(m.approval), approval)
        return ["APPROVED", str(m.approval), 0]

    def decline(self, m: Any) -> Event:
        (approval, seat), first = self.answerable(m), self.authors[0]
        answer, asker = self.answer(approves=False, reason=m.reason), author_of(approval["asked"])
        if not seat:
            need(first.identity == asker or first[1:] == (asker.split("/")[0], 1))
            self.close(m.approval, approval, "withdrawn", answer)
            return ["APPROVAL_WITHDRAWN", str(m.approval), 0]
        seat[1] = answer
        if sum(not declines(each) for _, each in approval["seats"]) < approval["required"]:
            self.close(m.approval, approval, "declined", answer)
            return ["APPROVAL_DECLINED", str(m.approval), 0]
        self.put(key_of(m.approval), approval)
        return ["DECLINED", str(m.approval), 0]

    def close(self, number: int, approval: Map, status: str, answer: Map) -> None:
        self.put(key_of(number), approval | {"status": status, "closed": answer})
        self.write_open_list(author_of(approval["asked"]).split("/")[0], without=number)

    # "After a transaction"

    def execute(self) -> list[Event]:
        events = super().execute()
        for subject in dict.fromkeys(event[1] for event in events if event[0] == "APPROVED"):
            events += self.turn(int(subject), len(events))
        return events

    def turn(self, number: int, position: int) -> list[Event]:
        """Returns the events of an approval's turn, which begin at a position."""
        approval = self.load_approval(number)
        if approval["status"] != "open":
            return []
        self.pay(1_000 * len(approval["twins"]))
        need(self.stands(approval["asked"]))
        need(approval["ground"] == self.approval_ground(approval["salt"], approval["twins"]))
        answers = [each for _, each in approval["seats"] if each and each["approves"]]
        approvers = [each for each in answers if self.stands(each)]
        transactions = [each["origin"]["transaction"] for each in approvers]
        if len(approvers) < approval["required"] or self.id not in transactions:
            return []
        state, new_set = dict(self.state), self.new_set
        try:
            effects = self.effects(number, approval, [approval["asked"], *approvers], position + 1)
        except RefusedError:
            self.state, self.new_set = state, new_set
            return [["APPROVAL_DEFERRED", str(number), 0]]
        last = max(approvers, key=lambda each: (each["origin"]["height"], each["origin"]["index"]))
        self.close(number, approval, "executed", last)
        return [["APPROVAL_EXECUTED", str(number), 0], *effects]

    def effects(self, number: int, approval: Map, answers: list[Map], first: int) -> list[Event]:
        """Steps 4 and 5."""
        self.pay(2 * sum(map(len, approval["operations"])))
        operations = [Operation.FromString(raw) for raw in approval["operations"]]
        self.pay(transaction_work(operations, len(answers), self.limits, self.work_of))
        events = []
        for index, operation in enumerate(operations, first):
            self.operation, self.authors = index, [self.standing(each) for each in answers]
            self.salt = salted(approval["salt"], index, "effect")
            names, raw = list(map(author_of, answers)), operation.SerializeToString()
            effect = [self.id, index, names, self.salt, raw, number]
            self.history_id = domain("effect", encode(effect))
            self.effect_bytes[self.history_id] = encode(effect)
            events.append([*self.perform(operation), self.history_id])
        return events
