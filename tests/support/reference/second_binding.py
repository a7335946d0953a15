"""Families and terms, written a second time from "Which rules bind" of protocol-2.md."""

from collections.abc import Callable, Iterable
from typing import Any

from tests.support.reference.second_definitions import RuleOperations, name_of
from tests.support.reference.second_implementation import Event, Map, get, need, table_of

IsMember = Callable[[str], bool]


def split_model(model: str) -> tuple[str, list[int]]:
    name, _, version = model.partition(";")
    return name, [int(number) for number in version.split(".") if number]


class Binding(RuleOperations):
    """Knows which rules bind a twin, and executes the operations that change this."""

    def remains(self, member: str) -> bool:
        """Whether a member is in the consortium, as operations count it."""
        return f"dead-member/{member}" not in self.state

    def terms_of(self, version: str) -> Map:
        return get(self.state, f"rule-terms/{version}") or {"follows": False, "parties": []}

    def has_terms(self, version: str) -> bool:
        return any(self.terms_of(version).values())

    def is_in_force(self, version: str, is_member: IsMember) -> bool:
        (name, number), parties = version.split("@"), self.terms_of(version)["parties"]
        is_current: bool = int(number) > get(self.state, f"rule/{name}")["withdrawn"]
        has_party = not parties or any(map(is_member, parties))
        return is_current and is_member(name.split("/")[0]) and has_party

    def relatives(self, twin: Map) -> Map:
        """The entries of the owner's families whose model's name the twin's model has."""
        table = table_of(self.state, twin["model"])
        entries = get(self.state, f"families/{twin['owner']}") or {}
        return {key: each for key, each in entries.items() if f"<{split_model(each)[0]}" in table}

    def pay_for_family(self, twin: Map) -> None:
        if entries := get(self.state, f"families/{twin['owner']}"):
            models = sum(key[0] == "@" for key in table_of(self.state, twin["model"]))
            self.pay(10 + 8 * len(entries) + (20 + models) * len(self.relatives(twin)))

    def accepted_for(self, twin_id: str, twin: Map) -> list[str]:
        table = table_of(self.state, twin["model"])
        lineage = [split_model(words[0]) for key, words in table.items() if key[0] == "@"]
        family = [
            version
            for version, model in self.relatives(twin).items()
            for name, least in [split_model(model)]
            if any(name == other and number >= least for other, number in lineage)
        ]
        for_model, for_twin = (
            get(self.state, f"accepted/{twin['owner']}/{scope}") or []
            for scope in (f"model/{twin['model']}", f"twin/{twin_id}")
        )
        return [*for_model, *sorted(family, key=name_of), *for_twin]

    def followed(self, twin_id: str) -> list[str]:
        return list((get(self.state, f"followed/{twin_id}") or {"rules": []})["rules"])

    def listed(self, twin_id: str, twin: Map, is_member: IsMember) -> list[str]:
        """The rules that are accepted for a twin or have followed it, in force or not."""
        pinned = {name_of(v): v for v in self.followed(twin_id) if self.is_in_force(v, is_member)}
        versions = dict.fromkeys([*self.accepted_for(twin_id, twin), *pinned.values()])
        return [each for each in versions if pinned.get(name_of(each), each) == each]

    def binding(self, twin_id: str, is_member: IsMember) -> list[str]:
        versions = self.listed(twin_id, get(self.state, f"twin/{twin_id}"), is_member)
        return [each for each in versions if self.is_in_force(each, is_member)]

    def need_agreement(self, parties: Iterable[str]) -> None:
        need(all(self.speaks(party, 1, 5) for party in parties if self.remains(party)))

    def need_consent_to_end(self, version: str) -> None:
        if self.is_in_force(version, self.remains):
            self.need_agreement(self.terms_of(version)["parties"])

    def add_rule(self, m: Any) -> Event:
        event, second = super().add_rule(m), m.definition.second
        need(set(second.parties) <= self.agreed["members"].keys())
        if m.definition.HasField("second"):
            self.put(
                f"rule-terms/{event[1]}", {"follows": second.follows, "parties": [*second.parties]}
            )
        if second.parties:
            name = name_of(event[1])
            parties = {*second.parties, *filter(self.remains, self.terms_of(name)["parties"])}
            self.put(f"rule-terms/{name}", {"follows": False, "parties": sorted(parties)})
        return event

    def enlist(self, member: str, scope: str, version: str) -> None:
        if not scope.startswith("family/"):
            return super().enlist(member, scope, version)
        self.pay(400)
        entries = get(self.state, f"families/{member}") or {}
        need(len(entries) < 64)
        return self.put(f"families/{member}", entries | {version: scope.removeprefix("family/")})

    def delist(self, member: str, scope: str, version: str) -> None:
        self.need_consent_to_end(version)
        if not scope.startswith("family/"):
            return super().delist(member, scope, version)
        self.pay(400)
        entries = get(self.state, f"families/{member}")
        del entries[version]
        return self.put_unless_empty(f"families/{member}", entries)

    def disable_rule(self, m: Any) -> Event:
        event = super().disable_rule(m)
        if m.everywhere:
            self.need_agreement(self.terms_of(m.rule)["parties"])
            self.state.pop(f"rule-terms/{m.rule}", None)
        return event

    def write_followed(
        self, twin_id: str, owner: str, versions: list[str], *, is_sold: bool = False
    ) -> None:
        key = f"followed/{twin_id}"
        need(len(versions) <= 16)
        record = {"owner": owner, "rules": sorted(versions, key=name_of)}
        earlier = (get(self.state, key) or {"transferred": 0})["transferred"]
        record["transferred"] = self.height if is_sold else earlier
        self.put_unless_empty(key, versions and record | {"salt": self.chained_salt(key)})

    def end_rule(self, m: Any) -> Event:
        twin, versions = get(self.state, f"twin/{m.twin_id}"), self.followed(m.twin_id)
        need(twin and self.speaks(twin["owner"], 1, 5) and m.rule in map(name_of, versions))
        (version,) = (each for each in versions if name_of(each) == m.rule)
        self.need_consent_to_end(version)
        self.write_followed(m.twin_id, twin["owner"], [v for v in versions if v != version])
        self.pay_for_family(twin)
        if version not in self.accepted_for(m.twin_id, twin):
            self.state.pop(f"watch/{m.twin_id}/{m.rule}", None)
        return self.update(m.twin_id, twin, "RULE_ENDED")

    def transfer_twin(self, m: Any) -> Event:
        old = get(self.state, f"twin/{m.twin_id}")
        event = super().transfer_twin(m)
        following = self.carry(m.twin_id, old, is_sold=True)
        need(list(m.rules) == sorted(following))
        need(not following or self.speaks(m.new_owner, 1, 5))
        return event

    def old_rules(self, twin_id: str, twin: Map) -> list[str]:
        self.pay_for_family(twin)
        versions = {*self.accepted_for(twin_id, twin), *self.followed(twin_id)}
        second = {each for each in versions if f"rule-terms/{each}" in self.state}
        self.pay(40 * len(second))
        listed = self.listed(twin_id, twin, self.remains)
        return [each for each in listed if each in second and self.is_in_force(each, self.remains)]

    def carry(self, twin_id: str, old: Map, *, is_sold: bool) -> list[str]:
        """Carries a twin's rules over from its old record, and returns those that follow."""
        new, followed = get(self.state, f"twin/{twin_id}"), self.followed(twin_id)
        rules = self.old_rules(twin_id, old)
        if not rules and not followed:
            return []
        self.pay_for_family(new)
        afterwards, following = self.accepted_for(twin_id, new), []
        for version in rules:
            is_kept = version in followed or (self.has_terms(version) and version not in afterwards)
            if self.terms_of(version)["follows"] if is_sold else is_kept:
                following.append(version)
            elif version not in afterwards:
                self.need_consent_to_end(version)
                self.state.pop(f"watch/{twin_id}/{name_of(version)}", None)
        self.write_followed(twin_id, new["owner"], following, is_sold=is_sold)
        return following
