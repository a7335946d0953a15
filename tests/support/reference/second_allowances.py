"""The section "Allowances" of docs/formats/protocol-3.md, written a second time."""

from typing import Any, Final

from tests.support.reference.second_implementation import (
    Ledger,
    Map,
    State,
    Transaction,
    authors_of,
    domain,
    encode,
    get,
    load_consortium,
    need,
)
from tests.support.reference.second_protocol_2 import Version2

ESSENTIAL: Final = {
    *("propose", "vote", "withdraw", "submit_evidence", "update_node", "replace_node"),
    *("revoke_identity", "erase_content", "erase_series", "unshare_series"),
    *("delete_access_rule", "delete_fleet_rule"),
}
UPKEEP: Final = {
    *("admit_identity", "rotate_key", "put_access_rule", "put_fleet_rule", "approve", "decline"),
    *("seal_day", "answer_seal", "trigger_rule", "disable_rule", "end_rule", "retire_twin"),
    *("hand_over", "report_custody"),
}


def sets_allowances(change: Map) -> bool:
    names = {name.split("/")[0] for name in change.get("limits", ())}
    return names == {"daily_bytes"} and not change["rules"]


def is_essential(operation: Any) -> bool:
    kind = operation.WhichOneof("kind")
    return kind in ESSENTIAL or (kind == "share_content" and not operation.share_content.add)


def is_in_table(operation: Any) -> bool:
    if operation.HasField("ask_approval"):
        return all(map(is_in_table, operation.ask_approval.operations))
    return is_essential(operation) or operation.WhichOneof("kind") in UPKEEP


def length_of(state: State) -> int:
    return sum(len(key.encode()) + len(value) for key, value in state.items())


class Allowances(Version2):
    """Executes the proposals that set allowances."""

    def basis(self, change: Map, consortium: Map) -> bytes:
        if not sets_allowances(change):
            return super().basis(change, consortium)
        percent, item = consortium["rules"]["change_rules_percent"], dict.fromkeys(change["limits"])
        members = sorted(consortium["members"])
        return domain("proposal-basis", encode([consortium["epoch"], members, percent, item]))

    def take_effect(self, change: Map, *, passing: bool) -> None:
        if not sets_allowances(change):
            super().take_effect(change, passing=passing)
            return
        members = load_consortium(self.state)["members"]
        names = {"daily_bytes", *(f"daily_bytes/{member}" for member in members)}
        for name, value in change["limits"].items():
            need(name in names and (value == 0 or value >= 65_536))
        entries = (get(self.state, "allowances") or {}) | change["limits"]
        self.put("allowances", {name: it for name, it in entries.items() if it and name in names})


class Counting(Ledger):
    """A chain that counts each member's bytes."""

    def _execute_transactions(self, transactions: Any) -> list[bytes]:
        self.allowances = get(self.state, "allowances") or {}
        return super()._execute_transactions(transactions)

    def consumed(self, before: State, raw: bytes, done: Transaction, outcome: list[Any]) -> None:
        body = done.body
        author = authors_of(before, body, self.time_us)[0]
        general = self.allowances.get("daily_bytes")
        if not (allowance := self.allowances.get(f"daily_bytes/{author.member}", general)):
            return
        key, today = f"allowance-used/{author.member}", self.time_us // 86_400_000_000
        old = dict(get(before, key) or {"day": today})
        days = today - old.pop("day")
        new = {it: old[it] - days * (allowance if it == "total" else 262_144) for it in old}
        new, counter = {name: value for name, value in new.items() if value > 0}, "total"
        if new.get("total", 0) >= allowance and all(map(is_in_table, body.operations)):
            if not all(map(is_essential, body.operations)):
                counter = f"upkeep/{author.role}"
            elif outcome[1] == "REJECTED":
                counter = f"essential/{author.role}"
        effects = [done.effect_bytes[event[3]] for event in outcome[2] if event[3:]]
        receipt = encode([1, *outcome, effects] if effects else [1, *outcome])
        growth = max(0, length_of(self.state) - length_of(before))
        new[counter] = new.get(counter, 0) + 200 + len(raw) + len(receipt) + growth
        self.state = self.state | {key: encode(new | {"day": today})}
