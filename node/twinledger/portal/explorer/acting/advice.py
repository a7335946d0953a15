"""Shows errors and findings in a browser, where advice for the command line is of no use."""

import re
from typing import Final

from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, words
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.web.principals import signing_of
from twinledger.system.rpc import RETRYABLE

_RELOAD: Final = "Reload the page to see how it stands now."
_OPERATOR: Final = "Tell whoever runs this mirror."
_ADVICE: Final = {
    **dict.fromkeys(RETRYABLE, "The ledger cannot be reached, or is busy. Try again in a moment."),
    **dict.fromkeys((Code.NO_SIGNING_KEY, Code.ADMIN_KEY_REFUSED, Code.INTERNAL), _OPERATOR),
    **dict.fromkeys((Code.SIGNING_OFF, Code.LOGIN_CANNOT_SIGN), _OPERATOR),
    **dict.fromkeys((Code.APPROVAL_CLOSED, Code.APPROVAL_DIFFERS, Code.PLAN_CHANGED), _RELOAD),
    **dict.fromkeys(
        (Code.APPROVAL_EXPIRED, Code.APPROVAL_OUTDATED), "Whoever asked for it can ask again."
    ),
    **dict.fromkeys(
        (Code.SIGN_OFF_MISSING, Code.PARTY_MISSING),
        "Others must sign this change too. Ask your admin to collect their signatures.",
    ),
    Code.WRITES_NOT_GRANTED: "Whoever asked for it must ask again, and grant the rule's writes.",
    Code.ACCESS_DENIED: "Ask an admin of the twin's owner for the right to do this.",
    Code.ALARM_UNSEEN: "Go back and look at it. Then accept, make a reservation, or refuse.",
    Code.APPROVAL_NOT_NEEDED: "Make the change directly.",
    Code.HAND_OVER_PENDING: "The receiver must refuse that offer, or its giver withdraw it.",
    Code.LOGIN_REQUIRED: "Reload the page, and log in again.",
    Code.MIRROR_NOT_READY: "Try again in a moment. If it lasts, tell whoever runs this mirror.",
    Code.NOT_APPROVABLE: "Make this change without the private value or file.",
    Code.NODES_NOT_READY: "Vote for it once those nodes are upgraded and running.",
    Code.NOT_CUSTODIAN: "Only whoever has a thing can hand it over. Its page says who that is.",
    Code.NO_OPEN_ALARM: "Somebody has closed it meanwhile.",
    Code.OLD_SAMPLES_WOULD_COMMAND: (
        "Nothing was changed. Have the owner disable the rule meanwhile, or go back and choose"
        " “Go on” if the machine should act today."
    ),
    Code.PARTS_UNDECIDED: "Open the form again, and say whether they go with it.",
    Code.PROTOCOL_TOO_OLD: "The members must first vote for the newer protocol.",
    Code.RULE_VIOLATED: "Enter what the rule allows. If it is wrong, tell the twin's owner.",
    Code.SERIES_ERASED: "An admin of the twin's owner can begin the series again.",
    Code.UNIT_MISMATCH: "Enter it in the unit that its field names.",
    Code.VERSION_MISMATCH: f"Somebody else has changed it meanwhile. {_RELOAD}",
}
_REQUIRE: Final = "\nrequire "
_OPTION_NAMES: Final = re.compile(r" \(--[\w-]+, \w+\)")
_FOR_PROGRAMMERS: Final = re.compile(r"`|(?<!\w)--\w|\bSDK\b|\.md\b|\w\(\)|command line")
_COMMAND: Final = re.compile(r"`twinledger |(?<![\w\"'“-])--[a-z]|\w=True\b|\bSDK\b")
_MODEL_ID: Final = re.compile(r"dtmi:[\w:]+;[0-9]+(?:\.[0-9]+)?")
_CLAUSE_END: Final = re.compile(r"(?<=[.;]) ")
_OPTIONS: Final = re.compile(r" \((?:with |give )?--[a-z][^()]*\)")
_ABOUT_RIGHTS: Final = frozenset(
    {
        *("RULE_FOLLOWS", "RULE_STARTS", "RULE_STAYS", "RULE_ENDS", "ALARM_OPEN", "POLICY_STAYS"),
        *("CONTENT_STAYS", "SERIES_STAYS", "STAYS_PUBLIC", "READERS_DIFFER", "SERIES_IS_PRIVATE"),
    }
)
"""Findings that are not folded away, even as notes."""


def next_step(error: LedgerError) -> str:
    """Returns advice that can be followed in a browser."""
    if error.code in _ADVICE:
        return _ADVICE[error.code]
    sentences = re.split(r"(?<=\.) (?=[A-Z])", _OPTION_NAMES.sub("", error.next_step))
    usable = [sentence for sentence in sentences if not _FOR_PROGRAMMERS.search(sentence)]
    return " ".join(usable) or "Check what you entered, or ask an admin of your company."


def background(view: View, error: LedgerError) -> list[str]:
    """Returns what else explains a refusal: the condition of a rule."""
    rule = error.fields.get("rule")
    twin_id = error.fields.get("twin")
    if error.code is Code.RULE_VIOLATED and twin_id:
        binding = rules.binding(view, twin_id)
        texts = (
            version.text
            for version in binding
            if rule in (version.id, version.id.partition("@")[0])
        )
        return [f"The rule requires: {text.partition(_REQUIRE)[2].strip()}" for text in texts]
    return []


def problem(error: LedgerError) -> None:
    """Adds an error with its next step."""
    elements.alarm(in_browser(error.message), f"{next_step(error)} ({error.code})")


def in_browser(text: str) -> str:
    """Returns a text without rules' versions, and without the clauses that advise a command."""
    usable, *later = _CLAUSE_END.split(_OPTIONS.sub("", text))
    for clause in later:
        usable = re.sub(";$", ".", usable) if _COMMAND.search(clause) else f"{usable} {clause}"
    return words.without_versions(usable)


def decides(finding: Finding) -> bool:
    """Returns whether a finding must be read before signing. The others are folded away."""
    return finding.weight is not Weight.NOTE or finding.code in _ABOUT_RIGHTS


def add_finding(finding: Finding) -> None:
    """Adds a warning in a box, or a note as a line."""
    text = in_browser(finding)
    if len(ids := set(_MODEL_ID.findall(text))) == 1:  # two may differ only in their versions
        text = text.replace(model := ids.pop(), words.model(model))
    if finding.weight is not Weight.NOTE:
        elements.warnings([text])
    elif finding.code == "POLICY_STAYS":  # as a note it says that they could not be read
        elements.line("Others may keep rights to it.")
    else:
        elements.line(text)


def why_no_buttons(visit: Visit) -> str:
    """Returns why the mirror signs nothing for a visit; an empty text if it does."""
    try:
        signing_of(visit.request)
    except LedgerError as error:
        is_off = error.code is Code.SIGNING_OFF
        reason = "This mirror signs for nobody" if is_off else "Your login may only read"
        return f"{reason}, so there are no buttons. Whoever runs the mirror can change that."
    return ""
