"""Errors about rules that act by themselves. Those about rights are in ``twins``."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import INVALID, MISSING, STATE, Entry
from twinledger.core.ledger.catalogue.steps import Step

RULES: dict[Code, Entry] = {
    Code.INVALID_RULE: Entry(
        "The rule is not well formed, or is too large",
        "Correct it; docs/rules.md describes what a rule may contain.",
        INVALID,
    ),
    Code.RULE_VIOLATED: Entry(
        "The change would break a rule that binds the twin",
        f"Read the rule with {Step.SHOW_RULE}, and send values that meet it. A value that it reads"
        " breaks it too if it is missing or has the wrong type. Read rights matter only for a rule"
        " of edition 1, and for the values of a related twin. If the rule is wrong, the twin's"
        " owner can end it, with the consent of its parties if it has any.",
        STATE,
    ),
    Code.UNKNOWN_RULE: Entry(
        "No rule has this name, or the rule has no such version",
        f"See {Step.LIST_RULES}. A name begins with the member that added the rule: acme/service.",
        MISSING,
    ),
    Code.WRONG_RULE_VERSION: Entry(
        "The number is not that of the rule's next version",
        "Look at the rule's latest version, which somebody may just have added, and add the next.",
        STATE,
    ),
    Code.RULE_WITHDRAWN: Entry(
        "The member that added the rule has disabled it everywhere",
        "That is final for the versions it had then. The member can add a new version.",
        STATE,
    ),
    Code.RULE_NOT_OFFERED: Entry(
        "This version of the rule creates twins, and is not offered to your member",
        "The member that added the rule would own those twins. Ask one of its admins to add the"
        " rule again with --offer-to and your member's name, and accept that new version.",
        STATE,
    ),
    Code.RULE_NOT_ACCEPTED: Entry(
        "Your member has not accepted this rule",
        "There is nothing to disable for your twins. If the rule is your member's, you can disable"
        f" it everywhere. To free a twin that it has followed, use {Step.END_RULE}.",
        STATE,
    ),
    Code.TOO_MANY_ACCEPTED: Entry(
        "Your member has accepted as many rules for this model or twin as it may",
        "Disable one first; a rule that was disabled everywhere counts until you do. Or join"
        " several requirements into one with &&.",
        STATE,
    ),
    Code.RULE_TOO_COSTLY: Entry(
        "The rules of the changed twins would take too much work",
        "Change fewer twins in one transaction, or keep the lists that rules go through shorter."
        " The twin's owner can also end a rule, with the consent of its parties if it has any.",
        STATE,
    ),
    Code.RULE_ERROR: Entry(
        "A rule could not be evaluated for this twin, or could not fire",
        "The change that caused it stands. Correct the twin's values or the rule, or let the"
        " rule's member read what the rule needs. To fire after another rule's effect, a rule needs"
        " a duration, such as 'for 1s'. After late or corrected samples, try the rule on a mirror"
        " with --each-sample.",
        STATE,
    ),
    Code.NO_RELATED_TWIN: Entry(
        "A rule acts on a related twin, but there is none or more than one",
        "The change that caused it stands. Give the twin exactly one relationship of that name. To"
        " act on several, a rule of edition 2 says 'on each'.",
        STATE,
    ),
    Code.RULE_NOT_DUE: Entry(
        "The rule has nothing to do for this twin now",
        "Nothing was changed. Its time has not come, another member has triggered it already, or"
        f" it does not bind the twin. See {Step.LIST_TWIN_RULES}.",
        STATE,
    ),
    Code.RULE_NOT_FOLLOWING: Entry(
        "This rule has not followed the twin from an earlier owner or model",
        f"See {Step.LIST_TWIN_RULES}. If it binds the twin because your member accepted it, disable"
        " it for your member.",
        STATE,
    ),
    Code.RULES_NOT_AGREED: Entry(
        "The transfer does not list exactly the rules that follow the twin",
        "The new owner must agree to them. Put their versions into the transfer's rules. The SDK's"
        f" access.transfer does that by itself, and so does {Step.ASK_TO_TRANSFER}.",
        STATE,
    ),
    Code.PARTY_MISSING: Entry(
        "This needs the consent of the parties of a rule",
        "Repeat it with --ask --reason TEXT, which puts it up for their approval. Or have an admin"
        " or a delegate of each of them sign it too, as they must for a private value or sample."
        " The twin's owner can always retire the twin.",
        STATE,
    ),
    Code.WRITES_NOT_GRANTED: Entry(
        "The rule writes without a grant, and the twin's owner has not agreed to that",
        "Read the rule first: no denial stops those writes. Then accept it with --grant-writes,"
        " or with grant_writes in the SDK and in REST. A transfer that it follows needs the field"
        " grants_writes, which the command line and the SDK set by themselves.",
        STATE,
    ),
}
