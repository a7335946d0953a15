"""Errors about rules that act by themselves. Those about access rules are in ``twins``."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import INVALID, STATE, Entry

RULES: dict[Code, Entry] = {
    Code.INVALID_RULE: Entry(
        "The rule is not well formed, or is too large",
        "Correct it; docs/rules.md describes what a rule may contain.",
        INVALID,
    ),
    Code.RULE_VIOLATED: Entry(
        "The change would break a rule that the twin's owner has accepted",
        "Read the rule, and send values that meet it. If the rule is wrong, the twin's owner can"
        " disable it.",
        STATE,
    ),
}
