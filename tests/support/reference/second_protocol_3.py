"""The section "Private series" of docs/formats/protocol-3.md, written a second time."""

from collections.abc import Iterable
from dataclasses import astuple, dataclass, field, replace
from hashlib import sha256
from typing import Any, Final

from tests.support.reference import second_legs, second_protocol_2
from tests.support.reference.second_allowances import Allowances, Counting
from tests.support.reference.second_approvals import asking_work
from tests.support.reference.second_contracts import Contracts
from tests.support.reference.second_corrections import CORRECT
from tests.support.reference.second_custody import (
    OF_CUSTODY,
    Custody,
    custody_work,
    without_custody,
)
from tests.support.reference.second_implementation import (
    ADMINISTER,
    NAME,
    PARTY,
    SEGMENT,
    STAFF,
    TWIN,
    WRITE,
    Event,
    Map,
    State,
    Transaction,
    content_at,
    domain,
    encode,
    get,
    matches,
    members_of,
    need,
    read_transaction,
    table_of,
)
from tests.support.reference.second_legs import CUSTODIAN, following, lost_by_unsharing
from tests.support.reference.second_mending import Mending
from tests.support.reference.second_old_data import OldData
from tests.support.reference.second_protocol_2 import LedgerOfBothVersions, fleet_name
from tests.support.reference.second_rules import Rule
from tests.support.reference.second_turns import all_paths

END: Final = 253_402_300_800_000_000
DAY: Final = 86_400_000_000
MIB: Final = 2**20
OF_DAYS: Final = ("commit_segment", "seal_day", "answer_seal")
OF_TERMS: Final = (
    *("put_access_rule", "delete_access_rule", "put_sign_off", "delete_sign_off"),
    *("transfer_twin", "migrate_twin", "retire_twin", "hand_over"),
)


def need_list(texts: Any, form: str, most: int) -> None:
    need(1 <= len(texts) <= most and list(texts) == sorted(set(texts)))
    need(all(matches(form, each) for each in texts))


def keys_of(root: bytes) -> list[int]:
    return [int.from_bytes(root[:8]), int.from_bytes(root[8:16])]


def operation_work(operation: Any, n: int, limits: dict[str, int]) -> int:
    """Returns the work of an operation with n authors that is well-formed under version 3."""
    need(kind := operation.WhichOneof("kind"))
    m = getattr(operation, kind)
    if kind == "ask_approval":
        need(not any(each.WhichOneof("kind") in OF_DAYS for each in m.operations))
        return 10 * n + asking_work(m, limits, operation_work)
    if kind in OF_CUSTODY:
        return 10 * n + custody_work(kind, m)
    if kind in OF_DAYS:
        least, greatest = keys_of(m.root)
        need(matches("[0-9a-f]{32}", m.collection) and len(m.root) == 48)
        need(least <= greatest < 2**63 and 0 < getattr(m, "hours", 1) < 2**24)
        need(all(len(getattr(m, name, bytes(32))) == 32 for name in ("file", "digest")))
        return 10 * n + (1_200 + 400 * n if kind == "commit_segment" else 500)
    if kind != "set_private_model" and not kind.endswith("_series"):
        return second_protocol_2.operation_work(without_custody(operation), n, limits)
    r, keep = len(getattr(m, "readers", ())), getattr(m, "keep_days", 0)
    if r or keep or kind in ("bind_series", "unshare_series"):
        need_list(m.readers, f"all|{CUSTODIAN}|{PARTY}", 32)
    need(keep <= 40_000)
    if kind == "set_private_model":
        need(matches("[ -~]{1,128}", m.model))
        return 10 * n + 3_000
    depth = limits["max_path_depth"] if kind == "bind_series" else 16
    need(matches(TWIN, m.twin_id) and matches(f"|{NAME}", getattr(m, "former_owner", "")))
    need_list(m.series, f"{SEGMENT}(/{SEGMENT}){{0,{depth - 1}}}", 1_024)
    each = [120 + r + n * (50 + 25 * len(name.split("/"))) for name in m.series]
    return 10 * n + 1_500 + 20 * r + sum(each)


@dataclass
class Binding:
    owner: str
    readers: list[str]
    keep: int
    start: int
    stop: int
    begun: int
    ended: int = 0
    closed: int = 0
    removed: list[Any] = field(default_factory=list)
    erased: int = 0
    sold: int = 0
    named: list[str] = field(default_factory=list)
    custodian: str = ""
    handed: int = 0

    @property
    def collection(self) -> str:
        return domain("collection", encode([self.owner, self.readers, self.keep]))[:16].hex()

    @property
    def left(self) -> set[str]:
        return set(self.readers) - {reader for reader, _ in self.removed}


def named(readers: Iterable[str]) -> set[str]:
    return members_of(set(readers) - {"all"} - following(readers))


def has_reader(member: str, readers: Any) -> bool:
    return "all" in readers or member in named(readers) or bool(following(readers))


def loses(member: str, old: set[str], new: set[str]) -> bool:
    gone = old - new - (following(old) if "custodian" in new else set())
    return has_reader(member, gone) and not new & {"all", f"member:{member}"}


def pairs_in(paths: Iterable[str]) -> set[tuple[str, str]]:
    pairs = set()
    for path in paths:
        parts = path.removeprefix("before/").split("/")
        link, (top, *rest) = (parts[1], parts[2:]) if parts[0] == "related" else ("", parts)
        if top == "telemetry":
            pairs |= {(link, "/".join(rest[: end + 1])) for end in range(len(rest))}
    return pairs


def pairs_of(rule: Rule) -> set[tuple[str, str]]:
    return pairs_in([*all_paths(rule), *rule.tree.get("second", {}).get("silent", ())])


class Records(OldData, Mending, Allowances):
    """The sections on the state, terms and rules."""

    def bindings(self, twin_id: str, name: str) -> list[Binding]:
        record = get(self.state, f"private/{twin_id}/telemetry/{name}") or {"bindings": []}
        return [Binding(*each) for each in record["bindings"]]

    def put_salted(self, key: str, record: Map) -> None:
        self.put(key, record | {"salt": self.chained_salt(key)})

    def put_bindings(self, m: Any, private: Map, name: str, bindings: list[Binding]) -> None:
        items = [list(astuple(each))[: 14 if each.custodian else 11] for each in bindings]
        record = {"bindings": items} | self.origin(m, "")
        record["number"] = private["series"].index(name)
        self.put_salted(f"private/{m.twin_id}/telemetry/{name}", record)

    def size(self, twin_id: str) -> int:
        return sum(len(v) for k, v in self.state.items() if k.startswith(f"private/{twin_id}/"))

    def weight(self, key: str) -> int:
        return len(self.state.get(key, b"")) // 8

    def pay_capped(self, work: int) -> None:
        self.pay(min(work, 3 * self.limits["max_block_work"] // 8))

    def end(self, binding: Binding) -> None:
        if not binding.ended:
            binding.ended, binding.stop = self.height, self.time_us

    def note_in(self, collections: Iterable[str], private: Map, *, erases: bool = False) -> None:
        for name in collections:
            record = get(self.state, f"collection/{name}")
            record["revision"] += 1
            self.put(f"collection/{name}", record)
            change = [self.height, private["number"], erases]
            self.put(f"collection-change/{name}/#{record['revision']}", change)

    def salt_of(self, key: str, secret: bytes) -> bytes:
        return domain("twin-salt", self.salt + self.operation.to_bytes(4) + key.encode() + secret)[
            :16
        ]

    def perform(self, operation: Any) -> Event:
        before, kind = dict(self.state), operation.WhichOneof("kind")
        event = super().perform(operation)
        if kind in OF_TERMS and f"private-twin/{event[1]}" in before:
            self.keep_terms(getattr(operation, kind), before, is_sold=kind == "transfer_twin")
        if event[0] == "FLEET_RULES_CHANGED" and "private-twins" in before:
            self.pay(400)
            key, old = f"former-fleet/{event[1]}", before.get(f"fleet/{event[1]}", b"")
            self.state.setdefault(f"{key}/#{self.height}", encode([get(before, key) or 0, old]))
            self.put(key, self.height)
        return event

    def keep_terms(self, m: Any, before: State, *, is_sold: bool) -> None:
        own, key = f"private-twin/{m.twin_id}", f"former-terms/{m.twin_id}/#{self.height}"
        private, twin = get(before, own), get(before, f"twin/{m.twin_id}")
        is_handed = hasattr(m, "receiver")
        work = (is_sold or is_handed) * (120 * len(private["series"]) + self.size(m.twin_id) // 8)
        self.pay_capped(400 + self.weight(own) + 250 * len(private["collections"]) + work)
        if is_sold:
            need(len(private["series"]) <= 1_536 and self.size(m.twin_id) <= 2 * MIB)
            need(all(len(self.bindings(m.twin_id, it)) <= 240 for it in private["series"]))
        self.note_in(private["collections"], private)
        terms = {"model": twin["model"], "retired": twin["retired"], "previous": private["changed"]}
        terms["policy"] = before.get(f"policy/{m.twin_id}", b"")
        if custody := before.get(f"custody/{m.twin_id}"):
            terms["custody"] = custody
        self.state.setdefault(key, encode(terms | {"salt": self.salt_of(key, before[own])}))
        for name in private["series"] if is_sold else ():
            for each in (bindings := self.bindings(m.twin_id, name)):
                self.end(each)
                each.sold = each.sold or self.height
            if bindings != self.bindings(m.twin_id, name):
                self.put_bindings(m, private, name, bindings)
        if is_handed:
            second_legs.hand_over(self, m, private)
        if is_sold:
            private |= {"collections": [], "restricted": False}
            private |= {"sold_series": len(private["series"]), "sold_size": self.size(m.twin_id)}
        self.put_salted(own, private | {"changed": self.height})

    def default_of(self, twin: Map) -> Any:
        if not (entries := get(self.state, key := f"private-models/{twin['owner']}")):
            return None
        self.pay(20 + 3 * len(entries) + len(self.state[key]) // 128)
        bases = [it for it in sorted(entries) if f"<{it}" in table_of(self.state, twin["model"])]
        return next(filter(None, map(entries.get, [fleet_name(twin["model"]), *bases])), None)

    def record(self, m: Any) -> Event:
        twin = self.record_of(m.twin_id)
        need(twin and not twin["retired"] and not self.default_of(twin))
        need(not any(self.bindings(m.twin_id, each.series) for each in m.batches))
        return super().record(m)

    def look(self, state: State, twin_id: str, path: str) -> bytes:
        return super().look({} if f"private/{twin_id}/{path}" in state else state, twin_id, path)

    def last_written(self, rule: Rule, state: State, paths: list[str]) -> int:
        if any(f"private/{rule.twin_id}/telemetry/{it}" in state for _, it in pairs_in(paths)):
            return END
        return super().last_written(rule, state, paths)

    def stage_5(self, rules: list[Rule]) -> None:
        for rule in rules if "private-twins" in self.state or self.below("private-models/") else ():
            if self.terms_of(rule.version)["parties"]:
                self.report(rule)
        super().stage_5(rules)

    def report(self, rule: Rule) -> None:
        lists, own = [], rule.twin_id
        for link, name in sorted(pairs_of(rule)):
            self.pay(15)
            twins = self.below(f"relationship/{own}/{link}/") if link else [own]
            if len(twins) == 1 and (bindings := self.bindings(twins[0], name)):
                lists.append([twins[0], name, sum(bool(each.erased) for each in bindings)])
        key = f"unseen/{own}/{rule.version.split('@')[0]}"
        digest = sha256(encode([rule.version, *lists])).digest()
        if lists and (get(self.state, key) or {}).get("digest") != digest:
            self.pay(150)
            self.salt, self.operation = self.body.salt, len(self.body.operations) - 1
            salt = self.salt_of(key, self.heads[own] + self.state.get(key, b""))
            self.put(key, {"digest": digest, "salt": salt})
            self.fail(rule)
            self.is_due |= self.is_triggered(rule)


class Readers(Records):
    """The operations that name readers."""

    def versions(self, twin_id: str) -> list[str]:
        is_owned = self.remains(self.record_of(twin_id)["owner"])
        return self.binding(twin_id, self.remains) if is_owned else []

    def parties_by_rule(self, twin_id: str, name: str) -> list[list[str]]:
        trees = {v: get(self.state, f"rule-version/{v}")["tree"] for v in self.versions(twin_id)}
        reading = [v for v in trees if ("", name) in pairs_of(Rule(v, trees[v], twin_id))]
        return [self.terms_of(each)["parties"] for each in reading]

    def pay_for_series(self, m: Any) -> Map:
        """Charges, and returns the twin's `private-twin/`."""
        new = {"changed": 0, "collections": [], "number": 0, "restricted": False, "series": []}
        new |= {"sold_series": 0, "sold_size": 0}
        private: Map = get(self.state, key := f"private-twin/{m.twin_id}") or new
        used = {each.collection for name in m.series for each in self.bindings(m.twin_id, name)}
        work = self.weight(key) + 250 * len(private["collections"]) + 500 * len(used)
        work += sum(2 * self.weight(f"private/{m.twin_id}/telemetry/{it}") for it in m.series)
        for version in self.versions(m.twin_id) if hasattr(m, "readers") else ():
            work += 60 + len(self.state[f"rule-version/{version}"]) // 2
        (self.pay_capped if len(m.series) == 1 else self.pay)(work)
        return private

    def some_may(self, authors: Any, permission: int, twin_id: str, name: str) -> bool:
        twin, path = self.record_of(twin_id), f"telemetry/{name}"
        return any(self.may(each, permission, twin_id, twin, path) for each in authors)

    def need_manager(self, twin_id: str, name: str) -> None:
        owner = self.record_of(twin_id)["owner"]
        keepers = [each for each in self.authors if each.member == owner and each.role in STAFF]
        if not self.some_may(keepers, WRITE, twin_id, name):
            need(self.some_may(self.authors, ADMINISTER, twin_id, name))
        self.need_sign_offs(ADMINISTER, twin_id, f"telemetry/{name}")

    def need_readers(self, readers: Iterable[str], owner: str) -> None:
        need(owner in named(readers))
        need(all(it in self.agreed["members"] and self.remains(it) for it in named(readers)))

    def use(self, private: Map, it: Binding) -> None:
        record = {"days": b"", "first_day": 0, "keep_days": it.keep, "revision": 0}
        record |= {"owner": it.owner, "readers": it.readers}
        self.state.setdefault(f"collection/{it.collection}", encode(record))
        if not it.sold and it.collection not in private["collections"]:
            private["collections"].append(it.collection)

    def bind_series(self, m: Any) -> Event:
        need((twin := self.record_of(m.twin_id)) and not twin["retired"])
        private, default = self.pay_for_series(m), self.default_of(twin)
        self.need_readers(m.readers, self.twin(m, m.twin_id)["owner"])
        new, old = Binding(twin["owner"], [*m.readers], m.keep_days, 0, END, self.height), {}
        self.need_named(m, twin)
        is_allowed = True  # the legs of all series are charged before the steps
        for name in m.series:
            bindings = self.bindings(m.twin_id, name)
            current = [each for each in bindings if not each.ended and not each.closed]
            if [(it.named or it.readers, it.keep) for it in current] == [(new.readers, new.keep)]:
                continue
            is_allowed &= m.replaces or not current
            record = get(self.state, f"private/{m.twin_id}/telemetry/{name}")
            is_allowed &= not (record and m.as_of) or record["origin"]["height"] <= m.as_of
            old[name] = self.bindings(m.twin_id, name)
            private["series"] += [] if bindings else [name]
            for each in bindings:
                self.end(each)
            start = max([0] + [each.stop for each in bindings if not (each.erased and m.reopens)])
            added = second_legs.new_legs(self, m.twin_id, replace(new, start=start))
            is_allowed &= len(bindings := bindings + added) <= 256
            is_allowed &= sum(not (each.sold or each.handed) for each in bindings) <= 100
            self.put_bindings(m, private, name, bindings)
            for each in added:
                self.use(private, each)
        need(is_allowed)
        if old:
            if not private["number"]:
                private["number"] = (get(self.state, "private-twins") or 0) + 1
                self.put("private-twins", private["number"])
                self.put(f"twin-number/{private['number']}", m.twin_id)
            if any(not each.ended for bindings in old.values() for each in bindings):
                self.note_in(private["collections"], private)
            self.put_salted(f"private-twin/{m.twin_id}", private)
        for name, bindings in old.items():
            self.need_steps(m, name, bindings, private, default)
        return self.update(m.twin_id, twin, "SERIES_BOUND")

    def need_named(self, m: Any, twin: Map) -> None:
        for name in m.series:
            need(
                any(self.some_may(self.authors, it, m.twin_id, name) for it in (WRITE, ADMINISTER))
            )
            if table := table_of(self.state, twin["model"]):
                words, rest = content_at(table, name)
                need(words[0] == "telemetry" and not rest)

    def need_steps(self, m: Any, name: str, old: list[Binding], private: Map, default: Any) -> None:
        owner, size = self.record_of(m.twin_id)["owner"], self.size(m.twin_id)
        series, collections = len(private["series"]), len(private["collections"])
        need(series <= 2_048)
        series, size = series - private["sold_series"], size - private["sold_size"]
        need(series <= 1_024 and collections <= 64 and size <= MIB)
        is_default = default == [[*m.readers], m.keep_days]
        is_new = not old and f"telemetry/{m.twin_id}/{name}" not in self.state
        is_free = is_default if default else is_new or (old and m.readers == [f"member:{owner}"])
        is_full = series > 512 or collections > 16 or size > MIB // 2
        if m.replaces or m.reopens or private["restricted"] or is_full or not is_free:
            self.need_manager(m.twin_id, name)
        self.need_sign_offs(WRITE, m.twin_id, f"telemetry/{name}")
        for parties in self.parties_by_rule(m.twin_id, name):
            need(old or is_default or self.speaks(owner, 1, 5))
            if m.reopens or not old:
                self.need_agreement(parties)
                continue
            latest = max(old[::-1], key=lambda each: each.stop)
            readers = {*latest.named} or latest.left
            if (m.keep_days or END) < (latest.keep or END):
                self.need_agreement(it for it in parties if has_reader(it, readers))
            self.need_agreement(it for it in parties if loses(it, readers, {*m.readers}))

    def erase_series(self, m: Any) -> Event:
        need(self.record_of(m.twin_id))
        private, twin = self.pay_for_series(m), self.twin(m, m.twin_id, retired=True)
        owner, gone = m.former_owner or twin["owner"], set(getattr(m, "readers", ()))
        changed, size = set(), self.size(m.twin_id)
        has_room = size - private["sold_size"] * (owner == twin["owner"]) <= MIB
        for name in m.series:
            need(owner == twin["owner"] or self.speaks(owner, 1))
            if owner == twin["owner"]:
                self.need_manager(m.twin_id, name)
                private["restricted"] = True
            bindings = self.bindings(m.twin_id, name)
            sold = sum(bool(each.sold) for each in bindings)
            reached = [each for each in bindings if each.owner == owner and not each.erased]
            need(reached := [it for it in reached if not gone or gone & {*it.left, *it.named}])
            recent = [*map(id, bindings[-32:])]
            for each in reached:
                changed.add(each.collection)
                if gone:
                    if not (heir := self.remove(m, name, each)):
                        continue
                    fits = each.sold or len({*private["collections"], heir.collection}) <= 128
                    fits = fits and len(bindings) - (0 if each.sold else sold) < 200
                    if each.custodian and each.ended:
                        fits = fits and id(each) in recent and len(bindings) < 192
                    if not each.closed and has_room and fits and len(bindings) < 256:
                        self.use(private, heir)
                        bindings.append(heir)
                else:
                    self.end(each)
                    each.erased = self.height
                each.closed = each.closed or self.height
            self.put_bindings(m, private, name, bindings)
        self.note_in(changed, private, erases=True)
        if owner != twin["owner"]:
            private["sold_size"] += self.size(m.twin_id) - size
        self.put_salted(f"private-twin/{m.twin_id}", private)
        return self.update(m.twin_id, twin, "SERIES_UNSHARED" if gone else "SERIES_ERASED")

    unshare_series = erase_series

    def remove(self, m: Any, name: str, binding: Binding) -> Binding | None:
        """Removes readers from a binding, and returns any successor that it would have."""
        gone, kept = lost_by_unsharing(binding, {*m.readers}), {*binding.named} - {*m.readers}
        for old, new in ((binding.left, binding.left - gone), ({*binding.named}, kept)):
            need(old == new or ("all" not in new and binding.owner in named(new)))
            for parties in self.parties_by_rule(m.twin_id, name):
                self.need_agreement(each for each in parties if loses(each, old, new))
        binding.named = sorted(kept) if following(kept) else []
        binding.removed += [[each, self.height] for each in sorted(gone)]
        heir = replace(binding, readers=sorted(binding.left), begun=self.height, removed=[])
        return heir if gone else None

    def set_private_model(self, m: Any) -> Event:
        member = self.administered()
        entries = get(self.state, key := f"private-models/{member}") or {}
        need(entries.pop(fleet_name(m.model), None) or m.readers)
        if m.readers:
            need(not m.model.startswith("dtmi:") or f"model/{m.model}" in self.state)
            self.need_readers(m.readers, member)
            entries[fleet_name(m.model)] = [[*m.readers], m.keep_days]
        need(len(entries) <= 64 and len(encode(entries)) <= 49_152)
        self.state.pop(key, None)
        if entries:
            self.put(key, entries)
        return ["PRIVATE_MODELS_CHANGED", member, 0]


class Version3(Custody, Contracts, Readers):
    """Executes a transaction under version 3."""

    work_of = staticmethod(operation_work)

    def need_kept(self, collection: Map, day: int) -> None:
        need(not (keep := collection["keep_days"]) or self.time_us < (day + 1 + keep) * DAY)

    def series_at(self, key: int) -> tuple[str, str]:
        twin_id = get(self.state, f"twin-number/{key >> 24}") or ""
        names = (get(self.state, f"private-twin/{twin_id}") or {}).get("series", [])
        return twin_id, dict(enumerate(names)).get(key % 2**24 >> 13, "")

    def commit_segment(self, m: Any) -> Event:
        need(collection := get(self.state, f"collection/{m.collection}"))
        key, keys = f"collection-day/{m.collection}/{m.day}", keys_of(m.root)
        read = [key, f"fleet/{collection['owner']}"]
        for twin_id, name in map(self.series_at, keys):
            read += [f"private-twin/{twin_id}", f"private/{twin_id}/telemetry/{name}"]
        self.pay_capped(8 * min(collection["revision"], 256) + sum(map(self.weight, read)))
        self.need_kept(collection, m.day)
        last = max(hour for hour in range(24) if m.hours >> hour & 1)
        need(m.day * DAY + last * DAY // 24 <= self.time_us + 600_000_000)
        prefix = f"collection-change/{m.collection}/"
        changes = [get(self.state, prefix + each) for each in self.below(prefix)]
        newer = [twin for height, twin, _ in changes if height > m.as_of]
        need(len(newer) <= 256 and not any(keys[0] >> 24 <= it <= keys[1] >> 24 for it in newer))
        need((get(self.state, f"former-fleet/{collection['owner']}") or 0) <= m.as_of < self.height)
        for each in keys:
            self.need_writer(m, each)
        if m.corrects and self.has_contracts():
            self.need_consent_to_correct(keys)
        new = {"digest": bytes(32), "first_height": self.height, "seals": [], "segments": 0}
        day, authors = get(self.state, key) or new, [each.identity for each in self.authors]
        details = [authors, self.height, self.index, self.time_us, self.id, m.file, m.corrects]
        link = m.root + m.hours.to_bytes(4) + domain("segment-details", encode(details))
        day["digest"] = domain("segment-chain", day["digest"] + link)
        self.put(key, day | {"height": self.height, "segments": day["segments"] + 1})
        days = sorted(map(int, self.below(f"collection-day/{m.collection}/")))
        bits = sum(1 << each - days[0] for each in days)
        collection["days"] = bits.to_bytes((days[-1] - days[0]) // 8 + 1, "little")
        self.put(f"collection/{m.collection}", collection | {"first_day": days[0]})
        return ["SEGMENT_COMMITTED", f"{m.collection}/{m.day}", 0]

    def need_writer(self, m: Any, key: int) -> None:
        (twin_id, name), number = self.series_at(key), key % 2**13 >> 5
        need(number < len(bindings := self.bindings(twin_id, name)))
        it, state, twin = bindings[number], dict(self.state), self.record_of(twin_id)
        need(it.collection == m.collection and it.begun <= m.as_of and not it.closed)
        if it.sold:
            terms = get(state, f"former-terms/{twin_id}/#{it.sold}")
            twin |= {"owner": it.owner, "model": terms["model"], "retired": terms["retired"]}
            state |= {f"twin/{twin_id}": encode(twin), f"policy/{twin_id}": terms["policy"]}
            state[f"custody/{twin_id}"] = terms.get("custody", b"")
        with self.looking_at({each: raw for each, raw in state.items() if raw}):
            need(not twin["retired"])
            self.need_right(CORRECT if m.corrects else WRITE, twin_id, twin, f"telemetry/{name}")
            self.need_sign_offs(WRITE, twin_id, f"telemetry/{name}")

    def day_of(self, m: Any) -> tuple[Map, Map]:
        self.pay_capped(self.weight(key := f"collection-day/{m.collection}/{m.day}"))
        need(key in self.state and self.authors[0].role in (1, 4))
        return get(self.state, f"collection/{m.collection}"), get(self.state, key)

    def seal_day(self, m: Any) -> Event:
        (collection, day), author = self.day_of(m), self.authors[0]
        self.need_kept(collection, m.day)
        last = [{"number": 0, "segments": 1}, *day["seals"]][-1]
        need(author.member == collection["owner"] and m.number == last["number"] + 1)
        need(last["segments"] <= m.segments <= day["segments"])
        need(m.segments < day["segments"] or m.digest == day["digest"])
        seal = {name: getattr(m, name) for name in ("digest", "file", "number", "root", "segments")}
        seal |= {"sealer": author.identity, "height": self.height, "time_us": self.time_us}
        day["seals"].append(seal | {"confirmed": [], "disputed": []})
        return self.keep_seals(m, day, "DAY_SEALED")

    def answer_seal(self, m: Any) -> Event:
        (collection, day), author = self.day_of(m), self.authors[0]
        seals = [it for it in day["seals"] if (it["number"], it["root"]) == (m.number, m.root)]
        need(seals and has_reader(author.member, collection["readers"]))
        word = "confirmed" if m.confirms else "disputed"
        for part in ("confirmed", "disputed"):
            others = [each for each in seals[0][part] if each.split("/")[0] != author.member]
            seals[0][part] = sorted(others + [author.identity] * (part == word))
        return self.keep_seals(m, day, f"SEAL_{word.upper()}")

    def keep_seals(self, m: Any, day: Map, event: str) -> Event:
        kept, words, sealers = list[Map](), set[Any](), set[str]()
        for seal in reversed(day["seals"]):
            said = {(p, each.split("/")[0]) for p in ("confirmed", "disputed") for each in seal[p]}
            if said - words or (seal["sealer"] not in sealers and len(sealers) < 4):
                kept.insert(0, seal)
            words, sealers = words | said, sealers | {seal["sealer"]}
        self.put(f"collection-day/{m.collection}/{m.day}", day | {"seals": kept})
        return [event, f"{m.collection}/{m.day}", 0]


class LedgerOfAllVersions(Counting, LedgerOfBothVersions):
    """A chain that knows version 3 too."""

    def _write_twin_roots(self, before: State) -> None:
        agreed = get(self.state, "protocol")
        if agreed and agreed["version"] == 3 and self.height >= agreed["activation_height"]:
            self.state = self.state | {"protocol": encode(agreed | {"version": 2, "before": 3})}
        super()._write_twin_roots(before)

    def read(self, raw: bytes, limits: dict[str, int]) -> tuple[Any, Any, int]:
        if self.version == 3:
            return read_transaction(raw, limits, operation_work)
        return super().read(raw, limits)

    def begin(self, limits: dict[str, int], raw: bytes, body: Any, index: int) -> Transaction:
        if self.version == 3:
            return Version3(self, limits, raw, body, index)
        return super().begin(limits, raw, body, index)
