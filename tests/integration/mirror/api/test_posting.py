"""Transactions that the client signed, posted as bytes or JSON."""

import pytest

from tests.support.execution.ruling import adopted
from tests.support.mirror.rig import BYTES, Rig, post, restricted
from tests.support.twins.build import model
from twinledger.client import allow_implausible
from twinledger.client import operations as op
from twinledger.client.connection.shared_streams import TRANSACTION_BYTES_MAX
from twinledger.client.rule_text import parse_rule
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.roles import Role
from twinledger.v1.operation_pb2 import MigrateTwin
from twinledger.v1.transaction_pb2 import SignedTransaction


def test_a_certified_transaction_can_be_read_at_once_and_takes_effect_once(rig: Rig):
    signed = rig.ledger.sign(op.create_twin("s-once"))
    first = post(rig, signed.raw, wait="certified").json()
    assert (first["stage"], first["transaction_id"]) == ("CERTIFIED", signed.id.hex())
    assert rig.get("/twins/s-once")["version"] == 1
    as_json = to_json(SignedTransaction.FromString(signed.raw))
    again = rig.request("/transactions", method="POST", json=as_json)
    assert (again.status_code, again.json()["receipt"]) == (200, first["receipt"])


def test_late_and_repeated_values_warn_only_those_who_may_read_the_earlier_ones(rig: Rig):
    blind, time_us = rig.admit("s-unseeing"), 1_700_000_000 * 10**6
    sample = op.record("s-twice", {"flow": [(time_us, 1)]})
    creation = op.create_twin("s-twice", set={"n": 1})
    first = rig.ledger.sign(creation, sample, *restricted("s-twice", blind, "reported/other"))
    for _ in range(2):
        assert post(rig, first.raw, wait="certified").json()["warnings"] == []
    for earlier_us, (name, count) in enumerate([(blind, 0), (None, 2)]):
        late = op.update_twin("s-twice", set={"n": 2}, observed_at=time_us - earlier_us)
        assert len(post(rig, rig.ledger.sign(late, sample).raw, name).json()["warnings"]) == count


def test_a_signed_twin_with_the_short_name_of_a_model_is_refused(rig: Rig):
    urn = model("dtmi:utility:SUrn;1")
    rig.write(op.register_model(urn))
    answer = post(rig, rig.ledger.sign(op.create_twin("s-urn", model="SUrn")).raw)
    assert (answer.status_code, answer.json()["code"]) == (400, "BAD_MODEL")
    assert urn.id in answer.json()["message"]
    rig.write(op.create_twin("s-urn", model="label:SUrn"), op.create_twin("s-urn-2", model=urn.id))
    assert post(
        rig, rig.ledger.sign(op.create_twin("s-urn-3", model="SUrn")).raw, wait="certified"
    ).ok
    for name, ids in (
        ("SUrn", ["s-urn", "s-urn-2", "s-urn-3"]),
        ("label:SUrn", ["s-urn", "s-urn-3"]),
    ):
        assert [each["id"] for each in rig.get(f"/twins?model={name}")["items"]] == ids
    assert urn.id in str(rig.get("/models/SUrn"))


def test_a_migration_names_the_rule_that_it_ends_only_to_those_who_see_the_twin(rig: Rig):
    blind, rule = rig.admit("s-outsider"), 'rule s-cap for model "SKettle" require true'
    boiler = model("dtmi:utility:SBoiler;1")
    rig.write(op.register_model(boiler), *adopted(parse_rule(rule)))
    for twin_id, name in (("s-boiler-1", None), ("s-boiler-2", blind)):
        rig.write(op.create_twin(twin_id, model="SKettle"), *restricted(twin_id, blind))
        migration = op.Operation(migrate_twin=MigrateTwin(twin_id=twin_id, model=boiler.id))
        answer = post(rig, rig.ledger.sign(migration).raw, name).json()
        ending = f"The migration ends the rule utility/s-cap@1 (require) for {twin_id}"
        assert [each.startswith(ending) for each in answer["warnings"]] == ([] if name else [True])


def test_what_the_sdk_would_not_sign_is_refused_unless_it_is_in_a_block(rig: Rig):
    creation = op.create_twin("s-seconds")
    for time_us, code in ((10**18, "BAD_SAMPLE_TIME"), (1_700_000_000, "BAD_REQUEST")):
        creation.create_twin.observed_at_us = time_us
        assert post(rig, rig.node.transaction(creation)).json()["code"] == code
    with allow_implausible():
        rig.ledger.send(signed := rig.ledger.sign(creation))
    assert post(rig, signed.raw).status_code == 200


def test_a_signed_latitude_that_is_out_of_range_is_sent_only_if_it_is_meant(rig: Rig):
    signed = rig.node.transaction(op.create_twin("s-swapped", set={"lat": 151}))
    assert post(rig, signed).json()["code"] == "BAD_VALUE"
    assert post(rig, signed, allow_implausible="true").status_code == 200


def test_without_waiting_the_answer_says_only_that_the_node_has_it(rig: Rig):
    answer = post(rig, rig.ledger.sign(op.create_twin("s-none")).raw, wait="none")
    assert (answer.status_code, answer.json()["stage"]) == (202, "PENDING")


def test_the_detail_of_a_rejection_is_only_for_its_author_and_those_who_read_everything(rig: Rig):
    author, other = rig.admit("s-author", Role.OPERATOR), rig.admit("s-other")
    rig.write(op.create_twin("s-telltale"))
    signed = rig.ledger.sign(op.create_twin("s-telltale"), authors=[rig.identities[author]])
    answers = {name: post(rig, signed.raw, name) for name in (author, None, other)}
    assert {(each.status_code, each.json()["code"]) for each in answers.values()} == {
        (409, "TWIN_EXISTS")
    }
    assert ["s-telltale" in each.text for each in answers.values()] == [True, True, False]
    assert answers[other].json()["receipt"]["outcome"] == "REJECTED"


def test_a_plain_value_for_a_private_path_is_a_conflict_and_in_no_block(rig: Rig):
    first = rig.ledger.twins.create("s-private", set={"diagnosis": "none"}, readers=[]).height
    signed = rig.ledger.sign(op.update_twin("s-private", set={"diagnosis": "s-secret"}))
    for wait in ("none", "committed", "certified"):
        answer = post(rig, signed.raw, wait=wait)
        assert (answer.status_code, answer.json()["code"]) == (409, "PROPERTY_IS_PRIVATE")
        assert "receipt" not in answer.json()
    last = rig.write(op.create_twin("s-after")).height
    blocks = repr(list(rig.ledger.blocks(first, last)))
    assert ("s-after" in blocks, "s-secret" in blocks) == (True, False)


def test_a_transaction_that_the_node_refuses_has_the_nodes_reason(rig: Rig):
    elsewhere = rig.node.transaction(op.create_twin("s-elsewhere"), chain_id=bytes(32))
    assert post(rig, elsewhere).json()["code"] == "WRONG_CHAIN"
    expired = rig.node.transaction(op.create_twin("s-late"), lifetime_us=-600_000_000)
    assert post(rig, expired).json()["code"] == "EXPIRED"
    revoked = rig.admit("s-revoked")
    rig.write(op.revoke_identity(f"utility/{revoked}"))
    signed = rig.ledger.sign(op.create_twin("s-gone"), authors=[rig.identities[revoked]])
    answer = post(rig, signed.raw)
    assert (answer.status_code, answer.json()["code"]) == (403, "IDENTITY_REVOKED")


def test_an_operation_without_a_signature_is_told_to_get_one(rig: Rig):
    answer = post(rig, b'{"operation": "create", "twin": "s-bare"}', media="application/json")
    assert "must be signed" in answer.json()["message"]


def test_a_forged_transaction_never_reaches_the_node(rig: Rig, monkeypatch):
    monkeypatch.delattr(type(rig.mirror.follower), "ledger")
    forged = rig.ledger.sign(op.create_twin("s-forged")).raw.replace(b"s-forged", b"s-FORGED")
    assert post(rig, forged).json()["code"] == "BAD_SIGNATURE"


@pytest.mark.parametrize(
    ("body", "media", "status"),
    [
        (b"", BYTES, 400),
        (b"\xff\xff", BYTES, 400),
        (b"{}", "text/plain", 400),
        (b"\xff", "application/json", 400),
        (b'{"body": "zz"}', "application/json", 400),
        (b"[" * 100_000, "application/json", 400),
        (bytes(TRANSACTION_BYTES_MAX + 1), BYTES, 413),
    ],
    ids=range(7),
)
def test_a_body_that_is_no_transaction_is_refused(rig: Rig, body: bytes, media: str, status: int):
    answer = post(rig, body, media=media)
    assert answer.status_code == status, answer.text


def test_why_a_rule_failed_is_only_for_those_who_read_everything(rig: Rig):
    device = rig.admit("s-blind")
    rule = 'rule s-split for twin "s-vault" when asked == 1 then set share = 1 / reserve'
    rig.write(
        op.create_twin("s-vault"),
        op.update_twin("s-vault", set={"reserve": 0}),
        *restricted("s-vault", device),
        *adopted(parse_rule(rule)),
    )
    signed = rig.ledger.sign(
        op.update_twin("s-vault", set={"asked": 1}), authors=[rig.identities[device]]
    )
    for wait in ("committed", "none"):
        (own,), (admins,) = (
            post(rig, signed.raw, by, wait=wait).json()["receipt"]["firings"]
            for by in (device, None)
        )
        assert (own["code"], own["detail"]) == ("RULE_ERROR", "")
        assert "zero" in admins["detail"]


def test_a_mirror_that_does_not_sign_says_so_to_a_plain_write(rig: Rig):
    answer = rig.request("/twins", method="POST", json={"id": "unsigned"})
    assert (answer.status_code, answer.json()["code"]) == (403, "SIGNING_OFF")
