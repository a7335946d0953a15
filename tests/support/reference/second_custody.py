"""docs/formats/protocol-3-custody.md, written a second time from that page alone."""

import copy
from collections.abc import Sequence
from typing import Any, Final

from tests.support.reference.second_allowances import Allowances
from tests.support.reference.second_corrections import is_reason
from tests.support.reference.second_implementation import (
    NAME,
    READ,
    RELATIONSHIP,
    ROLE,
    SEGMENT,
    STAFF,
    TWIN,
    WRITE,
    Author,
    Event,
    Map,
    domain,
    get,
    holds_at,
    matches,
    need,
)

OF_CUSTODY: Final = ("hand_over", "report_custody")
_SUBJECT: Final = f"custodian(:{ROLE})?"
_REPORTS: Final = ("unanswered", "lost")


def custody_work(kind: str, m: Any) -> int:
    """Returns the work of a well-formed operation of `OF_CUSTODY`, without its authors."""
    need(matches(TWIN, m.twin_id))
    if kind == "report_custody":
        need(matches(NAME, m.custodian) and m.reason and is_reason(m.reason))
        return 400 + len(m.reason.encode()) // 16
    need(matches(NAME, m.giver) and matches(NAME, m.receiver) and m.giver != m.receiver)
    need(matches(f"{SEGMENT}(/{SEGMENT}){{0,15}}", m.photo) if m.photo else not m.photo_version)
    if m.container or m.relationship:
        need(matches(TWIN, m.container) and matches(RELATIONSHIP, m.relationship))
    need(is_reason(m.note))
    return 450 + len(m.note.encode()) // 16 + 300 * bool(m.photo)


def without_custody(operation: Any) -> Any:
    """Returns an operation of version 2 that is well-formed if this one is, with the same work."""
    plain, kind = copy.deepcopy(operation), operation.WhichOneof("kind")
    m = getattr(plain, kind)
    if kind == "approve":
        need(is_reason(m.reservation))
        m.reservation = ""
    elif kind == "transfer_twin":
        m.keeps_custody = False
    elif kind.endswith(("_access_rule", "_fleet_rule")):
        line = m.rule if kind.startswith("put") else m
        if matches(_SUBJECT, line.subject):
            line.subject = "everyone"
    return plain


class Custody(Allowances):
    """Hands twins over, and gives their custodians rights."""

    answers: Sequence[Map] = ()
    """Those of the authors, while an approval is executed."""

    # "State"

    def custody(self, twin_id: str) -> Map:
        """A twin's record, or what stands for it."""
        if record := get(self.state, f"custody/{twin_id}"):
            return dict(record)
        owner = (self.record_of(twin_id) or self.new_twin)["owner"]
        return {"custodian": owner, "entries": 0, "report": "", "since_us": 0}

    def time_of(self, m: Any) -> int:
        return min(m.observed_at_us, self.time_us) if m.HasField("observed_at_us") else self.time_us

    def need_possible_time(self, m: Any) -> None:
        if m.HasField("observed_at_us"):
            earliest = self.custody(m.twin_id)["since_us"]
            need(earliest <= m.observed_at_us <= self.time_us + 60_000_000)

    def append(self, m: Any, **named: Any) -> None:
        own, number = f"custody/{m.twin_id}", self.custody(m.twin_id)["entries"] + 1
        key = f"custody-entry/{m.twin_id}/#{number}"
        seed = self.salt + self.operation.to_bytes(4) + key.encode() + self.state.get(own, b"")
        entry = dict.fromkeys(("container", "note", "photo", "reservation"), "")
        entry |= {"photo_version": 0, "seen": 0} | named | self.origin(m, "")
        self.put(key, entry | {"salt": domain("twin-salt", seed)[:16]})
        record = {"custodian": named["receiver"], "entries": number, "since_us": named["since_us"]}
        record["report"] = named["kind"] if named["kind"] in _REPORTS else ""
        self.put(own, record | {"salt": self.chained_salt(own)})

    # "Operations"

    def held_by(self, m: Any, member: str) -> Map:
        """Returns a twin that this member has."""
        twin: Map = self.record_of(m.twin_id)
        need(twin and self.custody(m.twin_id)["custodian"] == member)
        return twin

    def hand_over(self, m: Any) -> Event:
        twin, is_given = self.held_by(m, m.giver), self.speaks(m.giver, *STAFF)
        need(is_given or (self.custody(m.twin_id)["report"] and self.speaks(twin["owner"], *STAFF)))
        need(is_given or m.giver not in {author.member for author in self.authors})
        need(m.receiver in self.agreed["members"] and self.remains(m.receiver))
        need(self.speaks(m.receiver, *STAFF))
        self.need_possible_time(m)
        moved = {"giver": m.giver, "receiver": m.receiver, "since_us": self.time_of(m)}
        if m.container:
            need(f"relationship/{m.container}/{m.relationship}/{m.twin_id}" in self.state)
            number = self.custody(m.container)["entries"]
            need(last := get(self.state, f"custody-entry/{m.container}/#{number}"))
            need(last["origin"]["transaction"] == self.id)
            need(all(last[name] == value for name, value in moved.items()))
        if m.photo:
            content = get(self.state, f"content/{m.twin_id}/file/{m.photo}")
            need(content and content["readers"] and content["number"] == m.photo_version)
        moved |= {it: getattr(m, it) for it in ("container", "note", "photo", "photo_version")}
        kind = "hand-over" if is_given else "take-over"
        self.append(m, kind=kind, **moved, **self.acceptance(m.receiver))
        return self.update(m.twin_id, twin, "TWIN_HANDED_OVER")

    def report_custody(self, m: Any) -> Event:
        twin = self.held_by(m, m.custodian)
        need(self.speaks(twin["owner"], *STAFF))
        self.need_possible_time(m)
        record, both = self.custody(m.twin_id), dict.fromkeys(("giver", "receiver"), m.custodian)
        since_us = record["since_us"] if record["entries"] else self.time_of(m)
        self.append(m, kind=_REPORTS[m.lost], note=m.reason, since_us=since_us, **both)
        return self.update(m.twin_id, twin, "CUSTODY_REPORTED")

    def perform(self, operation: Any) -> Event:
        m = operation.transfer_twin
        if not operation.HasField("transfer_twin") or not (twin := self.record_of(m.twin_id)):
            return super().perform(operation)
        seller, record = twin["owner"], self.custody(m.twin_id)
        event = super().perform(operation)
        need(record["custodian"] == seller or not m.keeps_custody)
        if record["custodian"] == seller and m.keeps_custody != bool(record["entries"]):
            self.pay(300)
            receiver = seller if m.keeps_custody else m.new_owner
            moved = {"giver": seller, "receiver": receiver}
            moved["since_us"] = max(self.time_of(m), record["since_us"])
            self.append(m, kind="sale", **moved, **self.acceptance(receiver))
        return event

    # "Approvals"

    def effects(self, number: int, approval: Map, answers: list[Map], first: int) -> list[Event]:
        self.answers = answers
        try:
            return super().effects(number, approval, answers, first)
        finally:
            self.answers = ()

    def acceptance(self, receiver: str) -> Map:
        own = [
            answer
            for answer, author in zip(self.answers, self.authors, strict=False)
            if author.member == receiver and author.role in STAFF
        ]
        reservation = next(filter(None, (each["reason"] for each in own)), "")
        self.pay(len(reservation.encode()) // 16)
        height = max((each["origin"]["height"] for each in own), default=self.height)
        return {"reservation": reservation, "seen": height - 1}

    def terms(self, twin_id: str) -> Any:
        terms, record = super().terms(twin_id), self.state.get(f"custody/{twin_id}")
        return [*terms, record] if record else terms

    # "Access"

    def rules(self, twin_id: str) -> dict[str, int]:
        rules, member = dict[str, int](), f"member:{self.custody(twin_id)['custodian']}"
        for key, bits in super().rules(twin_id).items():
            path, subject, effect = key.split(" ")
            if matches(_SUBJECT, subject):
                subject = member + subject.removeprefix("custodian")
            resolved = f"{path} {subject} {effect}"
            rules[resolved] = rules.get(resolved, 0) | bits
        return rules

    def may(self, author: Author, permission: int, twin_id: str, record: Map, at: str) -> bool:
        is_usual = permission == READ or (permission == WRITE and at.startswith("file/custody/"))
        is_keeper = author.member == self.custody(twin_id)["custodian"] and author.role in STAFF
        if is_usual and is_keeper and author.member != record["owner"]:
            lines = [key.split(" ") for key, it in self.rules(twin_id).items() if it & permission]
            if not any(it in author.subjects and holds_at(path, at) for path, it, _ in lines):
                return True
        return super().may(author, permission, twin_id, record, at)
