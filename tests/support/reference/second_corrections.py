"""Corrections, written a second time from "Corrections" of docs/formats/protocol-2.md alone."""

import struct
from contextlib import suppress
from time import gmtime, strftime
from typing import Any, Final

from tests.support.reference.second_implementation import (
    READ,
    SEGMENT,
    STAFF,
    TWIN,
    WRITE,
    Author,
    Event,
    Map,
    RefusedError,
    Transaction,
    as_double_if_equal,
    content_at,
    decode,
    domain,
    encode,
    fitted,
    get,
    holds_at,
    is_batch,
    is_value,
    matches,
    need,
    samples_work,
    table_of,
    value_of,
)
from twinledger.v1.telemetry_pb2 import Batch

CORRECT: Final = 64
HOUR_US: Final = 3_600_000_000
END_US: Final = 253_402_300_800_000_000
HOUR: Final = "[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}"
NO_SAMPLES: Final = [b"", 0, 0, None, None, 0.0, 0, 0, bytes(32)]


def is_reason(text: str) -> bool:
    return len(text.encode()) <= 1_000


def digested(value: Any) -> bytes:
    """A value as a digest has it."""
    return encode(as_double_if_equal(value))


def values_of(change: Any) -> list[Any]:
    """The one or two `Value` messages of a change."""
    return [change.old_value] if change.withdraw else [change.old_value, change.new_value]


def canonical_changes(m: Any) -> list[list[Any]]:
    return [[change.time_us, *map(value_of, values_of(change))] for change in m.changes]


def changes_work(m: Any, hour_us: int, limits: dict[str, int]) -> int:
    """Returns the work of the changes, if all that both operations have is well-formed."""
    need(matches(TWIN, m.twin_id) and 0 <= hour_us < END_US and hour_us % HOUR_US == 0)
    need(matches(f"{SEGMENT}(/{SEGMENT}){{0,{limits['max_path_depth'] - 1}}}", m.series))
    for value in [value for change in m.changes for value in values_of(change)]:
        need(is_value(value, limits["max_value_depth"]) and abs(value.double_value) <= 1e280)
    work = 0
    for time, *values in canonical_changes(m):
        sizes = [len(encode(value)) for value in values]
        need(0 <= time - hour_us < HOUR_US and max(sizes) <= 1_024)
        need(len(set(map(digested, values))) == len(values))
        work += 10 + sum(sizes)
    return work


def recount_work(m: Any, _authors: int, limits: dict[str, int]) -> int:
    work = 500 + 10 + 5 * len(m.series.split("/")) + changes_work(m, m.hour_us, limits)
    need(m.batches)
    for batch in m.batches:
        named = Batch(series="any")
        named.MergeFrom(batch)
        need(not batch.series and is_batch(named, limits))
        need(0 <= batch.times_us[0] - m.hour_us < HOUR_US)
        work += 20 + 2 * samples_work(batch)
    return work


def correction_work(m: Any, authors: int, limits: dict[str, int]) -> int:
    need(m.changes and m.reason and is_reason(m.reason))
    work = changes_work(m, m.changes[0].time_us // HOUR_US * HOUR_US, limits)
    return 5_000 + authors * (120 + 10 * len(m.series.split("/"))) + work


def hour_of(time_us: int) -> str:
    return strftime("%Y-%m-%dT%H", gmtime(time_us // 1_000_000))


def month_number(period: str) -> int:
    return int(period[:4]) * 12 + int(period[5:7])


def hash_of(changes: list[list[Any]]) -> bytes:
    return domain("sample-changes", encode(changes))


def covers(recount: Map, totals: list[Any]) -> bool:
    same = (recount["presented"], recount["digest"]) == (totals[1], totals[8])
    return same and not any(recount["pending"])


def like(before: Any, value: Any) -> Any:
    """Returns a number with the type of the series' value before."""
    if type(before) is float:
        return as_double_if_equal(value)
    is_whole = type(value) is float and value.is_integer() and -(2**63) <= value < 2**63
    return int(value) if is_whole else value


def present(recount: Map, changes: list[list[Any]], time: int, value: Any) -> None:
    """Adds one sample to a recount."""
    recount["presented"] += 1
    stamp = struct.pack(">q", time)
    recount["digest"] = domain("sample", recount["digest"] + stamp + digested(value))
    pending = bytearray(recount["pending"])
    for position, (at, old, *new) in enumerate(changes):
        if pending[position] and (at, digested(old)) == (time, digested(value)):
            pending[position] = 0
            recount["pending"] = bytes(pending)
            if not new:
                return
            value = new[0]
            break
    salt, samples, numbers, least, most, total, _, _, digest = decode(recount["totals"])
    if type(value) in (int, float):
        least = value if not numbers or value < least else least
        most = value if not numbers or value > most else most
        numbers, total = numbers + 1, total + float(value)
    digest = domain("sample", digest + stamp + digested(value))
    recount["totals"] = encode([salt, samples + 1, numbers, least, most, total, 0, 0, digest])
    recount["earliest_us"] = min(recount["earliest_us"], time) if samples else time
    if time >= recount["latest_us"]:
        recount |= {"latest_us": time, "value": encode(value)}


def rolled_up(parts: list[list[Any]]) -> list[Any]:
    """The totals of a day or month after the salt, from those of its parts in the order of time."""
    total, with_numbers = 0.0, [part for part in parts if part[2]]
    for part in parts:
        total += part[5]
    return [
        sum(part[1] for part in parts),
        sum(part[2] for part in parts),
        min((part[3] for part in with_numbers), default=None),
        max((part[4] for part in with_numbers), default=None),
        total,
        min(part[6] for part in parts),
        max(part[7] for part in parts),
        b"",
        *[sum(part[item] for part in parts if len(part) > 9) for item in (9, 10)],
    ]


class Corrections(Transaction):
    """Recounts and corrects samples."""

    def may(self, author: Author, permission: int, twin_id: str, record: Map, at: str) -> bool:
        if permission != CORRECT:
            return super().may(author, permission, twin_id, record, at)
        correcting, writing = (
            [
                (len(path), effect == "REVOKE")
                for key, bits in self.rules(twin_id).items()
                for path, subject, effect in [key.split(" ")]
                if bits & wanted and subject in author.subjects and holds_at(path, at)
            ]
            for wanted in (CORRECT, WRITE)
        )
        if not correcting:
            is_staff = author.member == record["owner"] and author.role in STAFF
            return is_staff and super().may(author, WRITE, twin_id, record, at)
        (depth, revokes), last = max(correcting), max(writing, default=(0, False))
        return not revokes and not (last[1] and last[0] >= depth)

    def recount_samples(self, m: Any) -> Event:
        record, first = get(self.state, f"twin/{m.twin_id}"), self.authors[0]
        need(record and not record["retired"] and first.role != 4)
        need(first.role == 1 or self.may(first, READ, m.twin_id, record, f"telemetry/{m.series}"))
        name, changes = f"{m.twin_id}/{m.series}/{hour_of(m.hour_us)}", canonical_changes(m)
        totals, key = get(self.state, f"totals/{name}"), f"recount/{name}/#{first.identity}"
        need(totals)
        recount: Map = {"changes": hash_of(changes), "digest": bytes(32), "presented": 0}
        recount |= {"pending": b"\1" * len(changes), "totals": encode(NO_SAMPLES)}
        recount |= {"earliest_us": 0, "latest_us": 0, "value": encode(None)}
        self.pay_for_recount(key)
        if earlier := get(self.state, key) if m.presented else None:
            recount = dict(earlier)
        if m.presented:
            need(earlier and recount["presented"] == m.presented)
            need(recount["changes"] == hash_of(changes))
        for batch in m.batches:
            values = [*batch.doubles, *batch.ints, *map(value_of, batch.values)]
            for time, value in zip(batch.times_us, values, strict=True):
                present(recount, changes, time, value)
        need(recount["presented"] < totals[1] or covers(recount, totals))
        self.put_recount(m, key, recount, earlier)
        return ["SAMPLES_RECOUNTED", m.twin_id, 0]

    def pay_for_recount(self, key: str) -> None:
        """Under version 2 the record that a recount replaces costs nothing."""

    def put_recount(self, m: Any, key: str, recount: Map, earlier: Map | None) -> None:
        self.put(key, recount | {"salt": self.chained_salt(key)})

    def correct_samples(self, m: Any) -> Event:
        record, path = self.twin(m, m.twin_id), f"telemetry/{m.series}"
        self.need_right(CORRECT, m.twin_id, record, path)
        self.need_sign_offs(WRITE, m.twin_id, path)
        changes, name = canonical_changes(m), f"{m.twin_id}/{m.series}"
        for value in [value for _, _, *new in changes for value in new]:
            self.stored_sample(record, m.series, value)
        hour = hour_of(changes[0][0])
        recount, series = self.take(name, hour, changes), get(self.state, f"telemetry/{name}")
        old, new = get(self.state, f"totals/{name}/{hour}"), decode(recount["totals"])
        corrections, revisions = old[9:] or (0, 0)
        extremes = [like(series["value"], each) for each in new[3:5]]
        figures = [*new[1:3], *extremes, new[5], *old[6:8], new[8]]
        self.put_totals(name, hour, [*figures, corrections + len(changes), revisions + 1])
        for period, form in ((hour[:10], "T[0-9]{2}"), (hour[:7], "-[0-9]{2}")):
            prefix = f"totals/{name}/{period}"
            keys = [prefix + rest for rest in self.below(prefix) if matches(form, rest)]
            self.put_totals(name, period, rolled_up([get(self.state, key) for key in keys]))
        series["count"] += new[1] - old[1]
        if series["count"]:
            self.move_ends(m, record, series, recount)
            self.put(f"telemetry/{name}", series | self.origin(m, path))
        else:
            del self.state[f"telemetry/{name}"]
        key = f"correction/{name}/{hour}/#{revisions + 1}"
        entry = {"changes": changes, "origin": self.origin(m, "")["origin"], "reason": m.reason}
        self.put(key, entry | {"salt": self.chained_salt(key), "version": record["version"] + 1})
        return self.update(m.twin_id, record, "SAMPLES_CORRECTED")

    def stored_sample(self, record: Map, series: str, value: Any) -> Any:
        """Returns a value as the twin's model would store it; refuses one that does not fit."""
        if not (table := table_of(self.state, record["model"])):
            return value
        words, segments = content_at(table, series)
        need(words[0] == "telemetry" and not segments)
        return fitted(table, words[1], value)

    def take(self, name: str, hour: str, changes: list[list[Any]]) -> Map:
        totals = get(self.state, f"totals/{name}/{hour}")
        for author in self.authors:
            key = f"recount/{name}/{hour}/#{author.identity}"
            recount: Map = get(self.state, key)
            if recount and recount["changes"] == hash_of(changes) and covers(recount, totals):
                del self.state[key]
                return recount
        raise RefusedError

    def put_totals(self, name: str, period: str, items: list[Any]) -> None:
        key = f"totals/{name}/{period}"
        self.put(key, [self.chained_salt(key), *items])

    def move_ends(self, m: Any, record: Map, series: Map, recount: Map) -> None:
        """Step 3, for a series that still has samples."""
        times, is_empty = {each.time_us for each in m.changes}, not decode(recount["totals"])[1]
        if series["earliest_us"] in times:
            first = self.neighbour(m, later=True) if is_empty else recount
            series["earliest_us"] = first["earliest_us"]
        if series["latest_us"] in times:
            last = self.neighbour(m, later=False) if is_empty else recount
            value = like(series["value"], decode(last["value"]))
            with suppress(RefusedError):
                value = self.stored_sample(record, m.series, value)
            series |= {"latest_us": last["latest_us"], "value": value}

    def neighbour(self, m: Any, *, later: bool) -> Map:
        name, hour = f"{m.twin_id}/{m.series}", hour_of(m.changes[0].time_us)
        hours = [each for each in self.below(f"totals/{name}/") if matches(HOUR, each)]
        filled = [each for each in hours if get(self.state, f"totals/{name}/{each}")[1]]
        nearest = (min if later else max)(each for each in filled if (each > hour) == later)
        self.pay(30 * (abs(month_number(nearest) - month_number(hour)) + 1))
        return self.take(name, nearest, [])
