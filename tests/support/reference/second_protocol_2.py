"""Version 2 of the protocol, written a second time from docs/formats/protocol-2.md alone.

Corrections, approvals and the second edition of rules have files of their own. Names in quotes are
sections of the page.
"""

from typing import Any, Final

from tests.support.reference.second_approvals import Approvals, asking_work, twin_named
from tests.support.reference.second_corrections import (
    Corrections,
    correction_work,
    is_reason,
    recount_work,
)
from tests.support.reference.second_definitions import PATH
from tests.support.reference.second_edition import SecondEdition
from tests.support.reference.second_implementation import (
    ADMINISTER,
    EFFECTS,
    NAME,
    RULE_NAME,
    SUBJECT,
    TWIN,
    WELL_FORMED,
    WORK,
    WRITE,
    Event,
    Map,
    Transaction,
    decode,
    domain,
    encode,
    field_types,
    first_work,
    fitted,
    get,
    holds_at,
    is_value,
    load_consortium,
    matches,
    need,
    policy_text,
    read_transaction,
    section_of,
    table_of,
    tag_of,
    type_of,
    value_of,
)
from tests.support.reference.second_rules import LedgerWithRules, WithRules
from twinledger.v1.model_pb2 import Model

OF_RETIRED_TWINS: Final = (
    *("unrelate", "share_content", "erase_content", "close_alarm"),
    *("unshare_series", "erase_series"),  # of version 3
    *("put_access_rule", "delete_access_rule", "put_sign_off", "delete_sign_off"),
)


def operation_work(operation: Any, n: int, limits: dict[str, int]) -> int:
    """Returns the work of an operation with n authors that is well-formed under version 2."""
    kind = operation.WhichOneof("kind")
    need(kind and operation.DESCRIPTOR.fields_by_name[kind].number < 110)
    m = getattr(operation, kind)
    need(not operation.transfer_twin.keeps_custody and not operation.approve.reservation)
    if kind in WORK:
        return first_work(operation, n, limits) + work_of_new_fields(kind, m, limits)
    if kind == "ask_approval":
        return 10 * n + asking_work(m, limits, operation_work)
    if kind in ("approve", "decline"):
        need(m.approval < 2**63 and len(m.hash) == 32 and is_reason(getattr(m, "reason", "")))
        return 10 * n + (1_500 if kind == "approve" else 1_000)
    if kind in ("close_alarm", "trigger_rule", "end_rule"):
        return 10 * n + work_about_rules(kind, m, n)
    if kind in ("put_fleet_rule", "delete_fleet_rule"):
        need(matches("[ -~]{1,128}", m.model))
        need(WELL_FORMED[kind.replace("fleet", "access")](m, limits))
        need(kind == "put_fleet_rule" or matches(SUBJECT, m.subject))
        return 10 * n + 1_500
    return 10 * n + (recount_work if kind == "recount_samples" else correction_work)(m, n, limits)


def work_about_rules(kind: str, m: Any, n: int) -> int:
    need(matches(TWIN, m.twin_id))
    if kind == "close_alarm":
        need(matches(PATH, m.name) and is_reason(m.reason))
        return 140 + n * (30 + 10 * len(m.name.split("/")))
    need(matches(f"{NAME}/{RULE_NAME}", m.rule))
    return 100 if kind == "trigger_rule" else 500


def work_of_new_fields(kind: str, m: Any, limits: dict[str, int]) -> int:
    versions = getattr(m, "rules", ())
    need(len(versions) <= 16)
    need(all(matches(f"{NAME}/{RULE_NAME}@[1-9][0-9]{{0,9}}", each) for each in versions))
    need(kind != "propose" or is_reason(m.reason))
    need(kind != "update_twin" or not m.unless_late or m.HasField("observed_at_us"))
    if kind != "relate" or not m.HasField("properties"):
        return 0
    need(m.properties.map_value.entries and is_value(m.properties, limits["max_value_depth"]))
    size = len(encode(value_of(m.properties)))
    need(size <= 2_048)
    return 2 * size


def fleet_name(model: str) -> str:
    return model.split(";", maxsplit=1)[0] if model.startswith("dtmi:") else model


def lines_of(text: str) -> dict[str, list[str]]:
    """The words after the `=` by the text before it."""
    rows = [line.split("=") for line in text.split("\n") if line]
    return {key: words.split(" ") for key, words in rows}


def relationship_types(m: Any) -> str:
    """The table at `relationship-types/ID` of a model."""
    types: list[str] = []
    for schema in m.schemas:
        kind, name = schema.WhichOneof("kind"), f"{tag_of(m.id)}.{len(types)}"
        if kind in ("array", "map"):
            name = type_of(schema.array if kind == "array" else schema.map.schema, types)
        types.append(f"{kind}:{name}")
    lines = [
        f"{content.name}/{name} {wanted}\n"
        for content in m.contents
        for name, wanted in field_types(content.relationship.properties, types).items()
    ]
    return "\n" + "".join(sorted(lines))


class Version2(SecondEdition, Approvals, Corrections):
    """Executes a transaction under version 2."""

    work_of = staticmethod(operation_work)

    # "Proposals"

    def basis(self, change: Map, consortium: Map) -> bytes:
        kind, rules = change["kind"], consortium["rules"]
        item: Any = rules["certificate_quorum"]
        if kind == "change_rules":
            parts = ("rules", "limits")
            item = {name: consortium[part][name] for part in parts for name in change[part]}
        elif kind == "change_protocol":
            item = self.state["protocol"]
        elif kind == "grant_namespaces":
            item = {
                granted: member
                for granted, member in consortium.get("namespaces", {}).items()
                for each in change["namespaces"]
                if f"{each}:".startswith(f"{granted}:") or granted.startswith(f"{each}:")
            }
        percent = rules[f"{kind.replace('grant_namespaces', 'change_rules')}_percent"]
        members = sorted(consortium["members"])
        return domain("proposal-basis", encode([consortium["epoch"], members, percent, item]))

    def completed(self, m: Any, proposal: Map) -> Map:
        basis = self.basis(proposal["change"], load_consortium(self.state))
        return proposal | {"reason": m.reason, "basis": basis}

    def is_current(self, proposal: Map, consortium: Map) -> bool:
        if "basis" not in proposal:
            return super().is_current(proposal, consortium)
        return bool(proposal["basis"] == self.basis(proposal["change"], consortium))

    # "Late values"

    def change(self, m: Any, record: Map) -> None:
        for change in m.changes if getattr(m, "unless_late", False) else ():
            key = f"property/{m.twin_id}/{section_of(change)}/{change.path}"
            if old := get(self.state, key):
                self.pay(15)
                self.pay_for_replacing(key)
                observed, written = old["origin"]["observed_at"], old["origin"]["block_time"]
                is_believed = observed is not None and observed <= written + 600_000_000
                need((observed if is_believed else written) <= m.observed_at_us)
        super().change(m, record)

    # "Properties of relationships"

    def relate(self, m: Any) -> Event:
        event = super().relate(m)
        if m.HasField("properties"):
            key = f"relationship/{m.source_id}/{m.name}/{m.target_id}"
            self.put(key, get(self.state, key) | {"properties": value_of(m.properties)})
            self.check_properties(m.source_id, m.name, value_of(m.properties))
        return event

    def migrate_twin(self, m: Any) -> Event:
        old = self.record_of(m.twin_id)
        event = super().migrate_twin(m)
        for name in m.relationships:
            raw = self.state[f"relationship/{m.twin_id}/{name}"]
            if properties := decode(raw).get("properties"):
                self.pay(2 * len(raw))
                self.check_properties(m.twin_id, name.split("/")[0], properties)
        self.carry(m.twin_id, old, is_sold=False)
        return event

    def check_properties(self, twin_id: str, name: str, properties: Map) -> None:
        if not (table := table_of(self.state, self.record_of(twin_id)["model"])):
            return
        declaring = table[f"@{table[name.replace('.', '/')][0]}"][0]
        key = f"relationship-types/{declaring}"
        if key not in self.state:
            raw = self.state[f"model/{declaring}"]
            self.pay(len(raw) // 2)
            self.put(key, relationship_types(Model(**decode(raw)["definition"])))
        self.pay(len(self.state[key]) // 512)
        types = dict(line.split(" ") for line in get(self.state, key).split("\n")[1:-1])
        for each, value in properties.items():
            line = f"{name.rpartition('.')[2]}/{each}"
            need(line in types)
            fitted(table, types[line], value)

    # "Alarms"

    def close_alarm(self, m: Any) -> Event:
        record = self.record_of(m.twin_id)
        need(record)
        self.need_right(WRITE, m.twin_id, record, f"event/{m.name}")
        need(1 <= m.through_version <= record["version"])
        if m.name in ("rule-failed", "rule-migrated", "rule-unrelated"):
            for version in self.old_rules(m.twin_id, self.record_of(m.twin_id)):
                self.need_consent_to_end(version)
        return self.update(m.twin_id, record, "ALARM_CLOSED")

    # "Fleet rules"

    def perform(self, operation: Any) -> Event:
        kind, twin = operation.WhichOneof("kind"), get(self.state, f"twin/{twin_named(operation)}")
        is_free = kind in ("create_twin", "trigger_rule", "end_rule")
        is_free |= kind in ("hand_over", "report_custody")  # of version 3
        is_free |= kind == "raise_event" and self.acts_by_second_edition()
        if twin and not is_free and (kind in OF_RETIRED_TWINS or not twin["retired"]):
            self.pay_for_fleet(twin)
        return super().perform(operation)

    def begin_twin(self, m: Any, owner: str) -> None:
        self.new_twin = {"owner": owner, "model": m.model}
        self.pay_for_fleet(self.new_twin)
        super().begin_twin(m, owner)

    def pay_for_policy(self, twin_id: str) -> None:
        self.pay_for_fleet(self.record_of(twin_id))
        super().pay_for_policy(twin_id)

    def pay_for_fleet(self, twin: Map) -> None:
        if raw := self.state.get(f"fleet/{twin['owner']}"):
            self.pay(20 + 3 * len(decode(raw)) + len(raw) // 128)
            self.pay(sum(len(lines_of(text)) for text in self.fleet_of(twin).values()))

    def fleet_of(self, twin: Map) -> dict[str, str]:
        """A twin's fleet rules, in the form of a `fleet/` record."""
        table = table_of(self.state, twin["model"])
        lineage = {key[1:] for key in table if key[0] == "<"}
        names = lineage if twin["model"].startswith("dtmi:") else {twin["model"]}
        fleet = get(self.state, f"fleet/{twin['owner']}") or {}
        return {name: text for name, text in fleet.items() if name in names}

    def has_policy(self, twin_id: str) -> bool:
        return super().has_policy(twin_id) or bool(self.fleet_of(self.record_of(twin_id)))

    def rules(self, twin_id: str) -> dict[str, int]:
        rules, sign_offs = super().rules(twin_id), self.policy(twin_id)[1]
        guarded = [path for path, words in sign_offs.items() if int(words[0]) & ADMINISTER]
        for text in self.fleet_of(self.record_of(twin_id) or self.new_twin).values():
            for key, (bits, expiry) in lines_of(text).items():
                at = key.split(" ")[0]
                if self.lasts(expiry) and not any(holds_at(path, at) for path in guarded):
                    rules[key] = rules.get(key, 0) | int(bits)
        return rules

    def put_fleet_rule(self, m: Any) -> Event:
        need(not m.model.startswith("dtmi:") or f"model/{m.model}" in self.state)
        return self.change_fleet(m, m.rule)

    def delete_fleet_rule(self, m: Any) -> Event:
        return self.change_fleet(m, m)

    def change_fleet(self, m: Any, line: Any) -> Event:
        """Puts a rule, or deletes the one that m itself names."""
        member = self.administered()
        fleet = {
            name: {key: words for key, words in lines_of(text).items() if self.lasts(words[1])}
            for name, text in (get(self.state, f"fleet/{member}") or {}).items()
        }
        rules = fleet.setdefault(fleet_name(m.model), {})
        key = f"{line.path} {line.subject} {EFFECTS[line.effect]}"
        if line is m:
            need(rules.pop(key, None))
        else:
            expiry = str(line.expires_at_us) if line.HasField("expires_at_us") else "never"
            rules[key] = [str(sum(1 << number - 1 for number in line.permissions)), expiry]
        record = {name: policy_text(lines) for name, lines in fleet.items() if lines}
        need(len(record) <= 64 and sum(map(len, fleet.values())) <= 256)
        need(len(encode(record)) <= 49_152)
        self.state.pop(f"fleet/{member}", None)
        if record:
            self.put(f"fleet/{member}", record)
        return ["FLEET_RULES_CHANGED", member, 0]


class LedgerOfBothVersions(LedgerWithRules):
    """A chain that executes each block by the version that was agreed for its height."""

    def _execute_transactions(self, transactions: Any) -> list[bytes]:
        agreed = get(self.state, "protocol") or {"version": 1, "activation_height": 0}
        self.version = agreed["version" if self.height >= agreed["activation_height"] else "before"]
        self.version = max(self.version, agreed.get("before", 1))
        return super()._execute_transactions(transactions)

    def read(self, raw: bytes, limits: dict[str, int]) -> tuple[Any, Any, int]:
        return read_transaction(raw, limits, operation_work if self.version == 2 else None)

    def begin(self, limits: dict[str, int], raw: bytes, body: Any, index: int) -> Transaction:
        return (Version2 if self.version == 2 else WithRules)(self, limits, raw, body, index)
