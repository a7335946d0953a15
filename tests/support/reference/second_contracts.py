"""docs/formats/protocol-3-contracts.md, written a second time."""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from tests.support.reference.second_allowances import Allowances
from tests.support.reference.second_definitions import covered_by, name_of
from tests.support.reference.second_implementation import (
    ADMINISTER,
    WRITE,
    Event,
    Map,
    domain,
    encode,
    get,
    need,
    section_of,
)

_OF_RETIRED: Final = ("close_alarm", "put_sign_off", "erase_series")
_OF_ACTIVE: Final = ("update_twin", "record", "correct_samples", "migrate_twin", "put_content")
_DEVICE: Final = 3


def meet(path: str, others: Iterable[str]) -> bool:
    return any(f"{path}/".startswith(f"{it}/") or it.startswith(f"{path}/") for it in others)


def hinders(path: str, permissions: int, granted: Iterable[str]) -> bool:
    return bool(permissions & (WRITE | ADMINISTER)) and any(
        not path or meet(path, [each]) for each in granted
    )


class Contracts(Allowances):
    """Asks a twin's contracts before an operation, and releases sign-offs."""

    free: frozenset[str] = frozenset()
    """The paths that the present operation writes without a grant."""
    is_repair = False
    objecting: Sequence[Map] = ()

    def contract(self, version: str) -> Map | None:
        tree = (get(self.state, f"rule-version/{version}") or {"tree": {}})["tree"]
        second = tree.get("second", {})
        if not second.keys() & {"protects", "writes_without_grant"}:
            return None
        covered = covered_by(tree)
        parts = {it: covered[it] if it in second.get("protects", ()) else set() for it in covered}
        granted = covered["results"] if "writes_without_grant" in second else set()
        parts["lasting"] = covered["readings"] if parts["alarms"] else parts["readings"]
        return parts | {"granted": granted, "parties": second["parties"], "version": version}

    def has_contracts(self) -> bool:
        return any(map(self.contract, self.below("rule-version/")))

    def contracts_of(self, twin_id: str, paths: int) -> list[Map]:
        """Pays for a look."""
        twin = get(self.state, f"twin/{twin_id}")
        self.pay_for_family(twin)
        self.pay(20 * (1 + len(self.followed(twin_id)) + len(self.accepted_for(twin_id, twin))))
        contracts = [*filter(None, map(self.contract, self.binding(twin_id, self.remains)))]
        for each in contracts:
            size = len(self.state[f"rule-version/{each['version']}"])
            self.pay(60 + size // 2 + paths * (size // 32))
        return contracts

    def paths_asked(self, kind: str, m: Any) -> list[str]:
        if kind == "update_twin":
            return [f"{section_of(each)}/{each.path}" for each in m.changes]
        if kind == "record":
            return [
                f"telemetry/{each.series}"
                for each in m.batches
                if (old := get(self.state, f"telemetry/{m.twin_id}/{each.series}"))
                and each.times_us[0] <= old["latest_us"]
            ]
        if kind == "put_content":
            return [] if m.path.startswith("file/") else [m.path]
        if kind == "erase_series":
            return [f"telemetry/{each}" for each in m.series]
        return [f"telemetry/{m.series}"] if kind == "correct_samples" else [""]

    def objects(self, it: Map, kind: str, m: Any, paths: list[str]) -> bool:
        written = it["results"] | it["granted"]
        if kind == "update_twin":
            is_own = self.authors[0].identity == it["version"]
            return not is_own and any(self.objects_to_change(it, m, each) for each in m.changes)
        if kind == "put_sign_off":
            bits = sum(1 << number - 1 for number in m.sign_off.permissions)
            return hinders(m.sign_off.path, bits, it["granted"])
        if kind == "close_alarm":
            return m.name in it["alarms"]
        if kind == "migrate_twin":
            return bool(written | it["settings"] | it["readings"])
        if kind == "record" and any(self.speaks(party, _DEVICE) for party in it["parties"]):
            return False
        guarded = it["lasting" if kind == "erase_series" else "readings"]
        guarded = written | it["settings"] if kind == "put_content" else guarded
        return any(meet(path, guarded) for path in paths)

    def objects_to_change(self, it: Map, m: Any, change: Any) -> bool:
        path = f"{section_of(change)}/{change.path}"
        old = get(self.state, f"property/{m.twin_id}/{path}")
        is_its = old and old["origin"]["authors"][0].startswith(name_of(it["version"]) + "@")
        return (
            meet(path, it["settings"])
            or bool(path in it["results"] and is_its)
            or (not change.delete and meet(path, (it["results"] | it["granted"]) - {path}))
        )

    def perform(self, operation: Any) -> Event:
        kind = operation.WhichOneof("kind")
        m, objecting = getattr(operation, kind), []
        self.free, self.is_repair = frozenset(), False
        twin = get(self.state, f"twin/{getattr(m, 'twin_id', '')}")
        is_asked = twin and (kind in _OF_RETIRED or (kind in _OF_ACTIVE and not twin["retired"]))
        if is_asked and self.has_contracts() and (paths := self.paths_asked(kind, m)):
            contracts = self.contracts_of(m.twin_id, len(paths))
            objecting = [it for it in contracts if self.objects(it, kind, m, paths)]
            sign_offs = self.policy(m.twin_id)[1].items()
            self.free = frozenset(
                path
                for it in contracts
                if it["version"] == self.authors[0].identity
                for path in it["granted"]
                if not any(hinders(at, int(words[0]), [path]) for at, words in sign_offs)
            )
        self.objecting = objecting
        event = super().perform(operation)
        self.need_consent()  # an erasure asks for no right
        return event

    def need_consent(self) -> None:
        for each in self.objecting:
            self.need_agreement(each["parties"])

    def need_right(self, permission: int, twin_id: str, record: Map, at: str) -> None:
        self.need_consent()
        if at not in self.free:
            super().need_right(permission, twin_id, record, at)

    def is_guarded_below(self, twin_id: str, path: str) -> bool:
        return path not in self.free and super().is_guarded_below(twin_id, path)

    def need_consent_to_correct(self, keys: list[int]) -> None:
        least, greatest = (divmod(key >> 13, 2**11) for key in keys)
        need(greatest[0] - least[0] < 64)
        parties = []
        for number in range(least[0], greatest[0] + 1):
            if twin_id := get(self.state, f"twin-number/{number}"):
                self.pay(50 + len(self.state[f"private-twin/{twin_id}"]) // 8)
                names = enumerate(get(self.state, f"private-twin/{twin_id}")["series"])
                paths = [f"telemetry/{it}" for at, it in names if least <= (number, at) <= greatest]
                for it in self.contracts_of(twin_id, len(paths)):
                    parties += it["parties"] * any(meet(path, it["readings"]) for path in paths)
        self.need_agreement(parties)

    def need_granting(self, m: Any, versions: Iterable[str]) -> None:
        contracts = filter(None, map(self.contract, versions))
        need(m.grants_writes == any(each["granted"] for each in contracts))

    def accept_rule(self, m: Any) -> Event:
        self.need_granting(m, [f"{m.rule}@{m.version}"])
        return super().accept_rule(m)

    def carry(self, twin_id: str, old: Map, *, is_sold: bool) -> list[str]:
        following = super().carry(twin_id, old, is_sold=is_sold)
        if is_sold:
            self.need_granting(self.sale, following)
        return following

    def transfer_twin(self, m: Any) -> Event:
        self.sale = m
        return super().transfer_twin(m)

    # "Released sign-offs"

    def change_policy(self, m: Any, line: Any, part: int) -> Event:
        self.is_repair = part == 1 and line.path in self.policy(m.twin_id)[1]
        return super().change_policy(m, line, part)

    def need_signers(self, sign_off: list[str]) -> None:
        if self.is_repair:
            left = [
                party
                for party in sign_off[3:]
                if f"released/{party.split(':')[1].split('/')[0]}" not in self.state
            ]
            sign_off = [*sign_off[:2], str(min(int(sign_off[2]), len(left))), *left]
        super().need_signers(sign_off)

    def basis(self, change: Map, consortium: Map) -> bytes:
        if change["kind"] != "release_sign_offs":
            return super().basis(change, consortium)
        percent, members = consortium["rules"]["remove_member_percent"], consortium["members"]
        return domain(
            "proposal-basis", encode([consortium["epoch"], sorted(members), percent, None])
        )

    def take_effect(self, change: Map, *, passing: bool) -> None:
        if change["kind"] != "release_sign_offs":
            super().take_effect(change, passing=passing)
            return
        need(not self.remains(change["member"]))
        need(f"released/{change['member']}" not in self.state)
        self.put(f"released/{change['member']}", self.height)
