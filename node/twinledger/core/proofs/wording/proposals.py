"""Says what a setting or a proposed change means, for those who sign or vote on it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict, replace
from typing import Final

from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.governance import allowances
from twinledger.core.consortium.governance.changes import (
    AdmitMember,
    Change,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
    ReleaseSignOffs,
    RemoveMember,
)
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.namespaces import holder_of
from twinledger.core.consortium.rules import RULE_RANGES, certificate_quorum, passes
from twinledger.core.ledger.errors import LedgerError, invariant
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US, RANGES, SECOND_US
from twinledger.core.proofs.wording.phrases import name, plural

_TIME_UNITS: Final = {
    "day": DAY_US,
    "hour": HOUR_US,
    "minute": MINUTE_US,
    "second": SECOND_US,
    "millisecond": 1_000,
}
_NEWS: Final = {
    2: "It adds corrections of samples, approvals, access rules for fleets, updates that refuse"
    " late values, properties of relationships, reasons for proposals and the role delegate.",
    3: "It adds private series, custody, contracts that protect readings, and daily allowances.",
}


def meaning(change: Change, before: Consortium | None = None) -> list[str]:
    """Returns the sentences that say what a change would do.

    Args:
        change: The change.
        before: The consortium that it would change, so that the sentences also say what it
            replaces. Leave it out for a proposal that is decided or can no longer pass.
    """
    match change:
        case AdmitMember(join_file):
            return [_admission(join_file)]
        case RemoveMember(member):
            ends = "its node, its vote and all its keys end, and its name can never be used again"
            return [f"The company {name(member)} leaves the consortium: {ends}."]
        case ChangeRules(rules, limits):
            return [_setting(setting, number, before) for setting, number in (*rules, *limits)]
        case ChangeProtocol(version, height):
            return [
                f"From block {height:,} on, the ledger runs under protocol {version}, for good.",
                *filter(None, [_NEWS.get(version)]),
                "A node whose program does not execute it stops there until it is upgraded.",
            ]
        case GrantNamespaces(namespaces, member):
            return [_grant(namespace, member, before) for namespace in namespaces]
        case ReleaseSignOffs(member):
            return [
                f"On every twin, a sign-off can then be changed or lifted without {name(member)}.",
                "Its remaining parties must still agree. Until they do, it stays as it is.",
            ]


def settings_in_words(consortium: Consortium) -> dict[str, str]:
    """Returns a sentence for each rule and limit by its name, applied to these members."""
    rules = consortium.rules
    members = len(consortium.members)
    sentences = {}
    for setting, number in (asdict(rules) | asdict(consortium.limits)).items():
        subject, amount = _SETTINGS[setting]
        text = amount(number)
        if amount is _quorum:
            needed = certificate_quorum(rules, members)
            text = f"{needed} of {members}, {_quorum_reason(number, needed)}"
        elif amount is _share:
            needed = next(votes for votes in range(members + 1) if passes(votes, members, number))
            text += f", now {needed} of {members}"
        sentences[setting] = f"{subject} is {text}."
    return sentences


def setting_value(setting: str, number: int) -> str:
    """Returns the value of a rule or a limit in words, such as `7 days`."""
    return _SETTINGS[setting][1](number) if setting in _SETTINGS else _COUNT(number)


def _admission(join_file: bytes) -> str:
    try:
        member = name(JoinFile.parse(join_file).member.name)
    except LedgerError:
        return "A company with an invalid join file would be admitted, which cannot pass."
    gets = "a vote, and a node that holds a copy of the whole ledger"
    return f"The company {member} becomes a member: it gets {gets}."


def _grant(namespace: str, member: str, before: Consortium | None) -> str:
    right = f"right to register models under {name(namespace)}"
    holder = holder_of(before, namespace)[1] if before else ""
    if not member:
        return f"The {right} is taken back{f' from {name(holder)}' if holder else ''}."
    instead = f", instead of {name(holder)}" if holder and holder != member else ""
    return f"The company {name(member)} gets the {right}{instead}."


def _allowance(member: str, size: int) -> str:
    if not size:
        whose = f"own daily allowance of {name(member)}" if member else "general daily allowance"
        return f"The {whose} ends."
    who = f"The company {name(member)}" if member else "Each member without an allowance of its own"
    return f"{who} may add {_size(size)} a day to the ledger."


def _setting(setting: str, new: int, before: Consortium | None) -> str:
    if allowances.is_setting(setting):
        return _allowance(setting.partition("/")[2], new)
    if setting not in _SETTINGS:
        return f"The setting {name(setting)} becomes {new:,}."
    subject, amount = _SETTINGS[setting]
    if before is None:
        return f"{subject} becomes {amount(new)}."
    if amount is _quorum:
        members = len(before.members)
        old = certificate_quorum(before.rules, members)
        needed = certificate_quorum(replace(before.rules, certificate_quorum=new), members)
        verb = "stays" if old == needed else f"changes from {old} to"
        return f"{subject} {verb} {needed} of {members}, {_quorum_reason(new, needed)}."
    old = (asdict(before.rules) | asdict(before.limits))[setting]
    if old == new:
        return f"{subject} stays {amount(new)}."
    return f"{subject} changes from {amount(old)} to {amount(new)}."


def _duration(time_us: int) -> str:
    """Returns a duration exactly, in the longest unit that divides it."""
    for unit, unit_us in _TIME_UNITS.items():
        if time_us and time_us % unit_us == 0:
            return plural(time_us // unit_us, unit)
    return plural(time_us, "microsecond")


def _size(size: int) -> str:
    for unit, unit_bytes in (("MiB", 1 << 20), ("KiB", 1 << 10)):
        if size and size % unit_bytes == 0:
            return f"{size // unit_bytes:,} {unit}"
    return plural(size, "byte")


def _share(percent: int) -> str:
    return "all" if percent == RULE_RANGES["admit_member_percent"][1] else f"more than {percent} %"


def _quorum(members: int) -> str:
    return f"at least {members}, or all but one if that is fewer" if members else _SAFE


def _quorum_reason(asked: int, needed: int) -> str:
    """Says why this many must sign. The rule can only raise the safe quorum, and never to all."""
    if asked > needed:
        return f"the most that is allowed, although the rule asks for {asked}"
    if asked == needed:
        return "as the rule asks"
    return f"{_SAFE}, although the rule asks for only {asked}" if asked else _SAFE


def _required(is_required: int) -> str:
    return "required" if is_required else "optional"


_SAFE: Final = "the least that is safe"
_COUNT: Final = "{:,}".format
_APPROVE: Final = "The share of the members who must approve"
_SETTINGS: Final[dict[str, tuple[str, Callable[[int], str]]]] = {
    "certificate_quorum": ("The number of members who must sign the ledger for a proof", _quorum),
    "admit_member_percent": (f"{_APPROVE} a new member", _share),
    "remove_member_percent": (f"{_APPROVE} a member's removal", _share),
    "change_rules_percent": (f"{_APPROVE} a change of rules, limits or namespaces", _share),
    "change_protocol_percent": (f"{_APPROVE} a new protocol", _share),
    "proposal_lifetime_us": ("The time to vote on a proposal", _duration),
    "require_models": ("A registered model for each new twin", _required),
    "max_lifetime_us": ("The longest time for which a signed transaction is valid", _duration),
    "max_transaction_bytes": ("The size limit of a transaction", _size),
    "max_operations": ("The limit of operations in a transaction", _COUNT),
    "max_authors": ("The limit of signers of a transaction", _COUNT),
    "max_value_depth": ("The limit of levels of lists and maps in a value", _COUNT),
    "max_path_depth": ("The limit of segments in a property's path", _COUNT),
    "max_properties": ("The limit of properties of a twin", _COUNT),
    "max_relationships": ("The limit of a twin's links, and of each member's links to it,", _COUNT),
    "max_policy_rules": ("The limit of access rules and sign-off parties of a twin", _COUNT),
    "max_requests_per_s": ("The limit of requests a second by one identity at one node", _COUNT),
    "max_block_bytes": ("The size limit of a block", _size),
    "max_block_transactions": ("The limit of transactions in a block", _COUNT),
    "max_block_work": ("The computing time that a block may take", _duration),
    "max_clock_lead_us": ("The time by which a block may be ahead of a node's clock", _duration),
}
"""For each rule and limit: the thing that it governs, and how its number is written."""

invariant(_SETTINGS.keys() == {*RULE_RANGES, *RANGES}, f"{__name__} lacks a rule or a limit")
