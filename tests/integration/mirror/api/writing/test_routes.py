"""Each plain write, and the parameters and headers that they share."""

import json
import logging

import pytest

from tests.support.execution.ruling import adopted
from tests.support.mirror.rig import DAY_US, post
from tests.support.mirror.writing import Application
from twinledger.client import Code, Role
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.client.sending.sender import Sender
from twinledger.client.sending.transactions import OutcomeUnknown
from twinledger.core.consortium.governance.changes import ChangeRules
from twinledger.core.twins.access_rules import Permission
from twinledger.portal.signing import signer
from twinledger.system.rpc import NotAccepted

ONE = {"reported": {"n": 1}}


def values(rig, twin_id):
    return [each["value"] for each in rig.get(f"/twins/{twin_id}/samples/flow")["items"]]


def test_the_history_names_the_application_and_a_read_sees_the_write_at_once(rig, erp):
    twin_id = erp.twin()
    written = erp.write(f"PATCH /twins/{twin_id}?observed_at=2025-01-01T00:00Z", ONE)
    origin = rig.get(f"/twins/{twin_id}/values/n")["origin"]
    assert (origin["authors"], origin["observed_at_us"]) == (["utility/erp"], DAY_US)
    assert (origin["transaction_id"], written["stage"]) == (written["transaction_id"], "CERTIFIED")
    assert erp.write(f"PATCH /twins/{twin_id}?wait=committed", ONE)["stage"] == "COMMITTED"


def test_a_write_that_the_mirror_does_not_show_in_time_succeeds_with_a_warning(erp, monkeypatch):
    async def late(*_):
        return False

    twin_id = erp.twin()
    monkeypatch.setattr(signer, "wait_for_block", late)
    written = erp.write(f"PATCH /twins/{twin_id}", ONE)
    assert written["stage"] == "COMMITTED"
    assert written["warnings"] == ["It took effect, but this mirror does not show it yet."]


def test_twins_are_related_and_unrelated(rig, erp):
    twin_id = erp.twin()
    erp.write("POST /twins", {"id": "tank 1/2"})
    erp.write(f"POST /twins/{twin_id}/relationships", {"name": "is in", "target": "tank 1/2"})
    assert "tank 1/2" in rig.get(f"/twins/{twin_id}")["names"].values()
    erp.write(f"DELETE /twins/{twin_id}/relationships/is in/tank 1%2F2", If_Match='"2"')
    assert rig.get(f"/twins/{twin_id}")["outgoing"] == []


def test_samples_are_recorded_corrected_and_withdrawn(rig, erp):
    twin_id = erp.twin()
    samples = [{"time": "2025-01-01T00:00Z", "value": 125.0}, {"time_us": DAY_US + 1, "value": 9.0}]
    erp.write(f"POST /twins/{twin_id}/samples/flow", samples)
    correct, slip = f"POST /twins/{twin_id}/corrections", {"series": "flow", "reason": "slip"}
    tried = erp.write(f"{correct}?dry_run=true", slip | {"time_us": DAY_US + 1, "value": 1.0})
    assert tried["differences"][twin_id][0]["after"]["value"] == 1.0
    erp.write(correct, slip | {"time": "2025-01-01T00:00Z", "value": 12.5})
    erp.write(correct, slip | {"time_us": DAY_US + 1, "withdrawn": True})
    assert values(rig, twin_id) == [12.5]
    (warning,) = erp.write(f"POST /twins/{twin_id}/samples/flow", samples[0])["warnings"]
    assert "already has" in warning


def test_a_sample_under_a_private_name_needs_public(rig, erp):
    twin_id = erp.twin()
    erp.write(f"PATCH /twins/{twin_id}?readers=member:utility", {"reported": {"flow": 1}})
    record = f"POST /twins/{twin_id}/samples/flow"
    for query in ("", "?dry_run=true"):
        answer = erp.send(record + query, {"value": 2.5})
        assert (answer.status_code, answer.json()["code"]) == (409, Code.PROPERTY_IS_PRIVATE)
    erp.write(f"{record}?public=true&dry_run=true", {"value": 3.5})
    erp.write(f"{record}?public=true", {"value": 3.5})
    assert values(rig, twin_id) == [3.5]


def test_old_samples_and_corrections_that_would_command_need_allow_commands(rig, erp):
    twin_id = erp.twin()
    rule = f'rule stop for twin "{twin_id}" when telemetry.flow > 90 then send stop within 1m'
    rig.ledger.rules.add(rule, accept=True)
    record, correct = f"POST /twins/{twin_id}/samples/flow", f"POST /twins/{twin_id}/corrections"
    erp.write(record, [{"time_us": DAY_US + n * 10**10, "value": 1.0} for n in (0, 2)])
    for line, body in (
        (record, {"time_us": DAY_US + 10**10, "value": 95.0}),
        (correct, {"time_us": DAY_US, "value": 95.0, "series": "flow", "reason": "slip"}),
    ):
        answer = erp.send(line, body)
        assert (answer.status_code, answer.json()["code"]) == (409, Code.OLD_SAMPLES_WOULD_COMMAND)
        erp.write(f"{line}?allow_commands=true", body)
    assert len(rig.get(f"/twins/{twin_id}")["commands"]) == 2


def test_a_command_has_the_number_of_its_version(rig, erp):
    twin_id = erp.twin()
    written = erp.write(f"POST /twins/{twin_id}/commands", {"name": "motor/start", "value": 3})
    (command,) = rig.get(f"/twins/{twin_id}")["commands"]
    assert (command["number"], command["value"]) == (written["version"], 3)


def test_a_file_is_attached_with_its_type(rig, erp):
    put = f"PUT /twins/{erp.twin()}/files/my photo"
    answer = erp.send(put, b"\x89PNG", Content_Type="image/png")
    file = rig.request(rig.url + answer.headers["Location"])
    assert (answer.status_code, file.content) == (201, b"\x89PNG")
    assert file.headers["Content-Type"] == "image/png"
    assert erp.refusal(put, b"--x", Content_Type="multipart/form-data; boundary=x")[0] == 415


def test_a_write_that_needs_a_sign_off_is_asked_for_and_then_approved_or_declined(rig, erp):
    twin_id, clerk = erp.twin(), Application(rig, "clerk")
    sign_off = op.sign_off(1, ["identity:utility/clerk"], [Permission.WRITE], path="reported/n")
    rig.write(op.put_sign_off(twin_id, sign_off))
    refused = erp.send(f"PATCH /twins/{twin_id}", ONE)
    assert (refused.status_code, "ask=REASON" in refused.json()["next_step"]) == (403, True)
    asking = f"PATCH /twins/{twin_id}?ask=worn"
    assert erp.write(f"{asking}&dry_run=true", ONE)["operations"][0]["operation"] == "ask"
    first, second = erp.write(asking, ONE)["approval"], erp.send(asking, ONE)
    assert (second.status_code, second.json()["version"]) == (202, None)
    clerk.write(f"POST /approvals/{first}/decline", {"reason": "twice"})
    assert rig.get(f"/approvals/{first}")["status"] == "declined"
    approval = rig.get(rig.url + second.headers["Location"])
    approve = f"POST /approvals/{approval['number']}/approve"
    assert clerk.refusal(approve, {"hash": "0" * 64})[1] == "APPROVAL_DIFFERS"
    assert clerk.write(f"{approve}?dry_run=true", {"hash": approval["hash"]})["differences"]
    assert erp.reported(twin_id) == {}
    clerk.write(approve, {"hash": approval["hash"]})
    assert erp.reported(twin_id) == {"n": 1}


def test_a_vote_names_the_plan_that_was_read(rig):
    delegate = Application(rig, "voter", Role.DELEGATE)
    plan = rig.ledger.consortium().plan(ChangeRules((), (("max_operations", 999),)))
    number = rig.write(op.propose(plan.ground, plan.change)).events[0].subject
    assert rig.get(f"/proposals/{number}")["plan_hash"] == plan.hash.hex()
    vote = {"plan": plan.hash.hex(), "approve": True}
    # The only member's proposal has passed at once. `test_real_mirror` votes among several.
    assert delegate.refusal(f"POST /proposals/{number}/vote", vote) == (409, "PROPOSAL_CLOSED")


def test_a_rule_is_accepted_and_its_alarm_closed(rig, erp):
    twin_id, delegate = erp.twin(), Application(rig, "accepter", Role.DELEGATE)
    text = f'rule high for twin "{twin_id}" when telemetry.flow > 2 then raise high(1)'
    rig.write(adopted(parse_rule(text))[0])
    delegate.write("POST /rules/utility/high/accept", {"version": 1})
    written = erp.write(f"POST /twins/{twin_id}/samples/flow", {"value": 3})
    assert written["version"] == rig.get("/alarms", twin=twin_id)["items"][0]["version"] == 3
    erp.write(f"POST /twins/{twin_id}/alarms/close", {"name": "high", "through_version": 3})
    assert rig.get("/alarms", twin=twin_id)["items"] == []


def test_if_match_takes_the_etag_of_the_twin(rig, erp):
    twin_id = erp.twin()
    patch, tag = f"PATCH /twins/{twin_id}", rig.request(f"/twins/{twin_id}").headers["ETag"]
    assert erp.send(patch, ONE, If_Match=tag).headers["ETag"] == '"2"'
    stale = erp.send(patch, ONE, If_Match=tag)
    assert (stale.status_code, stale.json()["code"]) == (412, "VERSION_MISMATCH")
    statuses = {'W/"1"': 412, '"02"': 412, '"0"': 412, "2": 400, '"2" "3"': 400, "": 400, "*": 200}
    assert {tag: erp.send(patch, ONE, If_Match=tag).status_code for tag in statuses} == statuses
    sample = f"POST /twins/{twin_id}/samples/flow"
    assert erp.refusal(sample, {"value": 1}, If_Match='"2"')[0] == 412
    assert erp.refusal(f"PUT /twins/{twin_id}/files/f", b"x", If_Match='"2"')[0] == 412
    assert erp.refusal(f"POST /twins/{twin_id}/commands", {"name": "go"}, If_Match='"3"')[0] == 400
    assert erp.refusal(patch, ONE, If_None_Match="*")[0] == 400
    assert "If-Match" in erp.send("POST /transactions", {}, If_Match='"3"').json()["message"]
    assert rig.get(f"/twins/{twin_id}")["version"] == 3


def test_a_tag_that_a_proxy_has_marked_or_that_is_in_a_list_matches_only_while_fresh(erp):
    sample = f"POST /twins/{erp.twin()}/samples/flow"
    forms = ('W/"{}"', '"{}-gzip"', 'W/"{}-br"', '"other", W/"1","{}-zstd"', '"{}", "99"')
    for version, form in enumerate(forms, 1):
        statuses = [erp.send(sample, {"value": 1}, If_Match=form.format(version)) for _ in "ab"]
        assert [each.status_code for each in statuses] == [200, 412], form


def test_a_repetition_gets_the_first_answer_and_another_request_is_refused(rig, erp):
    twin_id, key = erp.twin(), {"Idempotency_Key": "k-1"}
    line, sample = f"POST /twins/{twin_id}/samples/flow", {"value": 1, "time": "now"}
    first = erp.write(line, sample, If_Match='"1"', **key)
    again = erp.write(f"{line}?wait=committed", sample, If_Match='"1"', **key)
    assert (first["repeated"], again["repeated"], values(rig, twin_id)) == (False, True, [1])
    assert again["receipt"] == first["receipt"]
    others = [
        erp.refusal(line, {"value": 2, "time": "now"}, If_Match='"1"', **key),
        erp.refusal(line, sample, **key),
        erp.refusal(f"{line}2", sample, If_Match='"1"', **key),
        erp.refusal(f"{line}?ask=please", sample, If_Match='"1"', **key),
    ]
    assert others == [(422, "IDEMPOTENCY_KEY_REUSED")] * 4
    for text in ("", "a b", "k" * 256, "ä"):
        assert erp.refusal(line, sample, Idempotency_Key=text) == (400, "BAD_REQUEST")


def test_a_dry_run_lists_differences_and_uses_up_nothing(rig, erp):
    twin_id, key = erp.twin({"n": 0}), {"Idempotency_Key": "k-2"}
    height = rig.ledger.linearize()
    route, swapped = f"PATCH /twins/{twin_id}?dry_run=true", {"reported": {"lat": 99}}
    assert erp.send(route, swapped).json()["code"] == "BAD_VALUE"
    tried = erp.write(f"{route}&allow_implausible=true", swapped, **key)
    assert tried["differences"] == {
        twin_id: [{"key": "reported/lat", "kind": "added", "before": None, "after": 99}]
    }
    assert tried["receipt"] is None
    new = erp.send("POST /twins?dry_run=true", {"id": "tried", "reported": {"p": 1}})
    assert [each["operation"] for each in new.json()["operations"]] == ["create"]
    assert (new.status_code, "Location" in new.headers) == (200, False)
    assert erp.write(f"PUT /twins/{twin_id}/files/f?dry_run=true", b"x")["differences"]
    refused = erp.send("POST /twins?dry_run=true", {"id": twin_id})
    assert (refused.status_code, "receipt" in refused.json()) == (409, False)
    assert rig.ledger.linearize() == height
    assert not erp.write(f"PATCH /twins/{twin_id}", ONE, **key)["repeated"]


def test_an_unknown_outcome_says_how_to_repeat_safely(rig, erp, monkeypatch):
    twin_id, submit = erp.twin(), Sender.submit
    line = f"POST /twins/{twin_id}/samples/flow"

    async def lost(self, transaction, *arguments, **options):
        await submit(self, transaction, *arguments, **options)
        raise OutcomeUnknown(transaction)

    with monkeypatch.context() as patch:
        patch.setattr(Sender, "submit", lost)
        bare, keyed = (
            erp.send(line, {"value": 1}),
            erp.send(line, {"value": 2}, Idempotency_Key="u"),
        )
    assert (bare.status_code, bare.json()["code"]) == (504, "OUTCOME_UNKNOWN")
    assert bare.json()["next_step"].startswith("Do not repeat it")
    assert ("Retry-After" in bare.headers, "Retry-After" in keyed.headers) == (False, True)
    again = erp.write(line, {"value": 2}, Idempotency_Key="u")
    assert again["transaction_id"] == keyed.json()["transaction_id"]
    assert sorted(values(rig, twin_id)) == [1, 2]


def test_the_nodes_refusal_of_an_identity_does_not_ask_for_a_password(erp, monkeypatch):
    async def refuse(*_, **__):
        raise NotAccepted(Code.TOKEN_REFUSED)

    twin_id = erp.twin()
    monkeypatch.setattr(Sender, "submit", refuse)
    assert erp.refusal(f"PATCH /twins/{twin_id}", ONE) == (403, "TOKEN_REFUSED")


@pytest.mark.parametrize(
    ("line", "body", "words"),
    [
        ("PATCH /twins/t", b'{"flow": 1}', "flow: no such field; there is reported, desired"),
        ("PATCH /twins/t", b'{"desired": null}', "desired: expected an object"),
        ("PATCH /twins/t", b"[]", "expected an object"),
        ("PATCH /twins/t", b"", "not JSON"),
        ("PATCH /twins/t", b'{"reported": {"a": 1, "a": 2}}', "twice"),
        ("PATCH /twins/t", b'{"reported": {"a": NaN}}', "NaN"),
        ("PATCH /twins/t", b'{"reported": {"a": 1e999}}', "reported.a: inf"),
        ("PATCH /twins/t", b'{"reported": {"a": %d}}' % 2**64, "64 bits"),
        ("PATCH /twins/t", b'{"reported": {"a": %s}}' % (b"[" * 20 + b"]" * 20), "nest"),
        ("PATCH /twins/t", b"[" * 100_000, "nests too deeply"),
        ("PATCH /twins/t", b" " * 2**20 + b"{}", "at most 1048576 bytes"),
        ("PATCH /twins/t", b'{"reported": {"a": "\\ud800"}}', "surrogate"),
        ("PATCH /twins/t", b'{"reported": {"a": "\xff"}}', "UTF-8"),
        ("PATCH /twins/t", b'{"reported": {"site/town": 1}}', "nested object"),
        (
            "PATCH /twins/t",
            json.dumps({"desired": dict.fromkeys(range(10_001))}).encode(),
            "10,000",
        ),
        ("PATCH /twins/t?dryrun=true", b"{}", "no parameter"),
        ("PATCH /twins/t?dry_run=maybe", b"{}", "expected false or true"),
        ("PATCH /twins/t?dry_run=true&dry_run=false", b"{}", "twice"),
        ("PATCH /twins/t?approvers=member:utility", b"{}", "needs ask"),
        ("PATCH /twins/t?readers=", b'{"reported": {"a": 1}}', "whom it is for"),
        ("POST /twins", b"{}", "id: it is missing"),
        ("POST /twins", b'{"id": 5}', "id: expected a text"),
        ("POST /twins", b'{"id": "t", "private": {"reported": {"a": 1}}}', "no such field"),
        ("POST /twins/t/samples/f", b'{"value": 1, "time": "2025-01-01T08:00"}', "zone"),
        ("POST /twins/t/samples/f", b'{"value": 1, "time": "20251201083000"}', "not a time"),
        ("PATCH /twins/t?observed_at=20251201", b"{}", "not a time"),
        ("POST /twins/t/samples/f", b'{"value": 1, "time_us": 1735689600}', "1970"),
        ("POST /twins/t/samples/f", b'[{"value": 1}, {"value": 2}]', "needs its time"),
        ("POST /twins/t/corrections", b'{"series": "f", "reason": "r", "time": "now"}', "either"),
        ("POST /approvals/1/approve", b"{}", "hash: it is missing"),
        ("POST /approvals/x/decline", b"{}", "not a number"),
        ("POST /proposals/1/vote", b'{"plan": "ab", "approve": true}', "64 hex digits"),
        ("DELETE /twins/t/relationships/a/b", b"{}", "no body"),
    ],
    ids=lambda each: repr(each)[:40],
)
def test_bad_input_is_refused_with_its_reason(erp, line, body, words):
    answer = erp.send(line, body, Content_Type="application/json")
    assert (answer.status_code in (400, 413), words in answer.json()["message"]) == (True, True)


def test_the_log_of_access_names_a_dry_run_and_a_posted_transaction(rig, erp, caplog):
    twin_id = erp.twin()
    signed = rig.ledger.sign(op.update_twin(twin_id, set={"n": 2}))
    with caplog.at_level(logging.INFO, "twinledger.access"):
        erp.write(f"PATCH /twins/{twin_id}?dry_run=true", ONE)
        post(rig, signed.raw)
    logged = [each for each in caplog.records if each.name == "twinledger.access"]
    assert [(it.msg, it.access["twins"], it.access.get("transaction")) for it in logged] == [
        ("dry_run", [twin_id], None),
        ("write", [twin_id], signed.id.hex()),
    ]
