"""Rules run only after the events in `CAUSES`, so a new kind could get past every `require`."""

from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.rules.deciding import CAUSES

NO_CAUSES = {
    *("RELATED", "UNRELATED", "TWIN_RETIRED", "TWIN_TRANSFERRED", "POLICY_CHANGED"),
    *("COMMAND_SENT", "COMMAND_ANSWERED", "EVENT_RAISED", "MODEL_REGISTERED"),
    *("CONTENT_PUT", "CONTENT_SHARED", "CONTENT_ERASED"),  # rules do not see content
    *("RULE_FIRED", "RULE_FAILED", "RULE_ADDED", "RULE_ACCEPTED", "RULE_DISABLED"),
    *("IDENTITY_ADMITTED", "IDENTITY_REVOKED", "KEY_ROTATED", "PROPOSED", "VOTED"),
    *("PROPOSAL_PASSED", "PROPOSAL_REJECTED", "PROPOSAL_WITHDRAWN"),
    *("NODE_UPDATED", "NODE_REPLACED", "WITNESS_DISQUALIFIED"),
    *("SAMPLES_RECOUNTED", "FLEET_RULES_CHANGED", "APPROVAL_ASKED", "APPROVED", "DECLINED"),
    *("APPROVAL_DECLINED", "APPROVAL_WITHDRAWN", "APPROVAL_DEFERRED"),
    "APPROVAL_EXECUTED",  # its effects have events of their own
    *("ALARM_CLOSED", "RULE_TRIGGERED", "RULE_ENDED"),
    # Rules see no private series. One with parties reports that at the next write or trigger.
    *("SERIES_BOUND", "SERIES_UNSHARED", "SERIES_ERASED", "PRIVATE_MODELS_CHANGED"),
    *("SEGMENT_COMMITTED", "DAY_SEALED", "SEAL_CONFIRMED", "SEAL_DISPUTED"),
    *("TWIN_HANDED_OVER", "CUSTODY_REPORTED"),
}
"""The kinds whose operations change no property and no series."""


def test_somebody_has_decided_for_each_kind_of_event_whether_rules_run_after_it():
    assert {kind.value for kind in EventKind if kind not in CAUSES} == NO_CAUSES
