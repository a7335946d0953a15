"""Chooses the records that describe a rule to a reader. A node and its clients choose alike."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TypeAlias

from twinledger.core.twins.rules import records
from twinledger.core.twins.rules.records import Acceptance, RuleHead

Lookup: TypeAlias = Callable[[bytes], bytes | None]
"""Returns the value of a state key, or None."""


def accepted_versions(get: Lookup, rule: str, members: Iterable[str]) -> dict[str, int]:
    """Returns the version of a rule that each of these members has accepted, if any."""
    stored = {member: get(records.acceptance_key(rule, member)) for member in members}
    return {member: Acceptance.decode(raw).version for member, raw in stored.items() if raw}


def listed_versions(head: RuleHead, accepted: Mapping[str, int], wanted: int) -> list[int]:
    """Returns the newest version, the binding ones, and `wanted` if it exists; descending."""
    binding = [number for number in accepted.values() if number > head.withdrawn]
    numbers = {head.latest, wanted, *binding}
    return sorted((number for number in numbers if 1 <= number <= head.latest), reverse=True)


def changing_keys(rule: str, members: Iterable[str]) -> list[bytes]:
    """Returns the keys of a rule's own record and of the acceptances that members could have."""
    return [records.rule_key(rule), *(records.acceptance_key(rule, member) for member in members)]


def version_keys(get: Lookup, rule: str, members: Sequence[str], wanted: int) -> list[bytes]:
    """Returns the keys of a rule's listed versions; none if there is no such rule."""
    raw = get(records.rule_key(rule))
    if raw is None:
        return []
    numbers = listed_versions(RuleHead.decode(raw), accepted_versions(get, rule, members), wanted)
    return [records.version_key(records.version_name(rule, number)) for number in numbers]
