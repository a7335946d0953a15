"""The section "Legs" of docs/formats/protocol-3.md, written a second time.

Its bindings are those of ``second_protocol_3``, which calls it.
"""

from collections.abc import Iterable
from dataclasses import replace
from itertools import pairwise
from typing import Any, Final

from tests.support.reference.second_implementation import ROLE, Map, get, matches, need

CUSTODIAN: Final = f"custodian(:{ROLE})?"


def following(readers: Iterable[str]) -> set[str]:
    return {each for each in readers if matches(CUSTODIAN, each)}


def resolve(named: Iterable[str], owner: str, member: str) -> set[str]:
    own = {each.replace("custodian", f"member:{member}", 1) for each in following(named)}
    return set(named) - following(named) | (set() if member == owner else own)


def leg(it: Any, member: str, **fields: int) -> Any:
    readers = sorted(resolve(it.named, it.owner, member))
    return replace(it, readers=readers, custodian=member, removed=[], **fields)


def lost_by_unsharing(it: Any, gone: set[str]) -> set[str]:
    """Returns the present readers that a binding loses."""
    old, new = (resolve(each, it.owner, it.custodian) for each in (it.named, {*it.named} - gone))
    return it.left & (gone | old - new)


def entries_of(self: Any, twin_id: str) -> list[Map]:
    count = (get(self.state, f"custody/{twin_id}") or {"entries": 0})["entries"]
    return [get(self.state, f"custody-entry/{twin_id}/#{it + 1}") for it in range(count)]


def new_legs(self: Any, twin_id: str, new: Any) -> list[Any]:
    """Returns what `bind_series` appends for a new binding."""
    if not following(new.readers):
        return [new]
    entries, new = entries_of(self, twin_id), replace(new, named=new.readers)
    later = [each["since_us"] for each in entries if each["since_us"] > new.start]
    self.pay(min(len(later), 32) * (400 + 10 * len(new.readers)))
    need(len(later) <= 32)
    moves = [each["since_us"] for each in entries if each["kind"] not in ("lost", "unanswered")]
    parts = []
    for start, stop in pairwise([new.start, *sorted({*later} & {*moves}), new.stop]):
        holders = [entries[0]["giver"] if entries else new.owner]
        holders += [each["receiver"] for each in entries if each["since_us"] <= start]
        ended = self.height * (stop != new.stop)
        parts.append(leg(new, holders[-1], start=start, stop=stop, ended=ended))
    return parts


def hand_over(self: Any, m: Any, private: Map) -> None:
    """Cuts the series of a twin whose terms are kept, and whose entry is written."""
    entry, noted, sold = entries_of(self, m.twin_id)[-1], {*private["collections"]}, []
    since_us, signer = entry["since_us"], entry["kind"] == "hand-over" and entry["giver"]
    for name in private["series"]:
        bindings = self.bindings(m.twin_id, name)
        is_small = self.size(m.twin_id) - private["sold_size"] <= 768 * 1024
        cut = [it for it in bindings if it.named and not it.closed]
        cut = [it for it in cut if it.stop > since_us and it.stop > it.start]
        cut = [it for it in cut if not it.sold or it.custodian == signer]
        for it in cut:
            parts = _cut(self, it, max(since_us, it.start), m.receiver)
            if not (is_small and _fits(private, bindings, parts, 192, 48)):
                plain = leg(parts[-1], it.owner, start=parts[0].start)
                parts = [replace(plain, named=[], custodian="")]
            if _fits(private, bindings, parts, 240, 128):
                bindings += parts
                self.use(private, parts[-1])
        sold += [it.collection for it in cut if it.sold]
        if cut:
            self.put_bindings(m, private, name, bindings)
    self.note_in({*sold} - noted, private)


def _cut(self: Any, it: Any, cut_us: int, receiver: str) -> list[Any]:
    tail = leg(it, receiver, start=cut_us, begun=self.height, handed=0)
    head = replace(it, stop=cut_us, begun=self.height, handed=it.stop)
    if it.ended:
        it.closed = self.height
        return [head, tail] if cut_us > it.start else [tail]
    it.stop, it.ended, it.handed = cut_us, self.height, self.time_us
    return [tail]


def _fits(private: Map, bindings: list[Any], parts: list[Any], most: int, lists: int) -> bool:
    last, listed = parts[-1], private["collections"]
    has_list = last.sold or last.collection in listed or len(listed) < lists
    return bool(has_list) and len(bindings + parts) <= most
