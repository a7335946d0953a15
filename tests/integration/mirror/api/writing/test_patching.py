"""PATCH is RFC 7396, whichever form the twin has, and keeps private values private."""

import json
import logging
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests

from tests.support.mirror.rig import restricted
from tests.support.mirror.writing import Application
from twinledger.client import operations as op
from twinledger.client.plans import rereading
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.mirror.reading.concurrency_limiter import ConcurrencyLimiter
from twinledger.portal.signing import lookups
from twinledger.portal.signing.actions.merging import document_of

APPENDIX_A = [
    ({"a": "b"}, {"a": "c"}, {"a": "c"}),
    ({"a": "b"}, {"b": "c"}, {"a": "b", "b": "c"}),
    ({"a": "b"}, {"a": None}, {}),
    ({"a": "b", "b": "c"}, {"a": None}, {"b": "c"}),
    ({"a": ["b"]}, {"a": "c"}, {"a": "c"}),
    ({"a": "c"}, {"a": ["b"]}, {"a": ["b"]}),
    ({"a": {"b": "c"}}, {"a": {"b": "d", "c": None}}, {"a": {"b": "d"}}),
    ({"a": [{"b": "c"}]}, {"a": [1]}, {"a": [1]}),
    (["a", "b"], ["c", "d"], ["c", "d"]),
    ({"a": "b"}, ["c"], ["c"]),
    ({"a": "foo"}, None, None),
    ({"a": "foo"}, "bar", "bar"),
    ({"e": None}, {"a": 1}, {"e": None, "a": 1}),
    ([1, 2], {"a": "b", "c": None}, {"a": "b"}),
    ({}, {"a": {"bb": {"ccc": None}}}, {"a": {"bb": {}}}),
]
MODEL = {
    "@context": "dtmi:dtdl:context;3",
    "@id": "dtmi:utility:Pump;1",
    "@type": "Interface",
    "contents": [
        {"@type": "Property", "name": "flow", "schema": "double"},
        {"@type": "Property", "name": "due", "schema": "dateTime"},
        {
            "@type": "Property",
            "name": "mode",
            "schema": {
                "@type": "Enum",
                "valueSchema": "integer",
                "enumValues": [{"name": "Eco", "enumValue": 2}],
            },
        },
        {
            "@type": "Relationship",
            "name": "feeds",
            "properties": [{"@type": "Property", "name": "length", "schema": "double"}],
        },
        {
            "@type": "Component",
            "name": "motor",
            "schema": {
                "@id": "dtmi:utility:Motor;1",
                "@type": "Interface",
                "contents": [{"@type": "Property", "name": "speed", "schema": "integer"}],
            },
        },
    ],
}


def by_fields(path, value):
    if not (isinstance(value, dict) and value):
        return {path: value}
    return {k: v for name, it in value.items() for k, v in by_fields(f"{path}/{name}", it).items()}


@pytest.mark.parametrize("stored", [lambda path, value: {path: value}, by_fields])
def test_the_examples_of_the_rfc_hold_for_whole_objects_and_for_fields(rig, erp, stored):
    twin_id, cases = erp.twin(), {f"p{n}": case for n, case in enumerate(APPENDIX_A)}
    values = {k: v for name, case in cases.items() for k, v in stored(name, case[0]).items()}
    rig.write(op.update_twin(twin_id, set=values))
    assert erp.reported(twin_id) == {name: case[0] for name, case in cases.items()}
    erp.patch(twin_id, {name: case[1] for name, case in cases.items()})
    assert erp.reported(twin_id) == {n: it[2] for n, it in cases.items() if it[2] is not None}


def test_a_plain_value_replaces_an_object_that_is_stored_by_fields(rig, erp):
    twin_id = erp.twin()
    rig.write(op.update_twin(twin_id, set={"site/town": "Aalen", "site/hall": 2}))
    erp.patch(twin_id, {"site": "unknown"})
    assert erp.reported(twin_id) == {"site": "unknown"}


def test_what_get_gives_can_be_sent_back_with_own_names_and_typed_values(rig, erp):
    values = {"Flow [l/s]": 1.0, "a\\/b": {"$bytes": "aGk="}, "links": {"https://x/": {"a b": 1}}}
    created = erp.send("POST /twins", {"id": "AHU 1/2", "reported": values, "desired": {"n": 1}})
    assert (created.status_code, created.headers["ETag"]) == (201, '"1"')
    twin = rig.get(rig.url + created.headers["Location"])
    assert (twin["name"], twin["reported"], twin["desired"]) == ("AHU 1/2", values, {"n": 1})
    body = json.dumps({"reported": twin["reported"], "desired": {"n": None}}).encode()
    erp.write("PATCH /twins/AHU%201%2F2", body, Content_Type="application/merge-patch+json")
    twin = rig.get("/twins/AHU%201%2F2")
    assert (twin["reported"], twin["desired"], twin["version"]) == (values, {}, 2)


@pytest.mark.parametrize("patch", [{}, {"reported": {}}, {"desired": {"absent": None}}])
def test_a_patch_without_a_change_succeeds_and_signs_nothing(erp, patch):
    twin_id = erp.twin()
    written = erp.write(f"PATCH /twins/{twin_id}", patch)
    assert (written["receipt"], written["version"]) == (None, 1)
    assert erp.refusal(f"PATCH /twins/{twin_id}", patch, If_Match='"2"')[0] == 412
    assert erp.refusal("PATCH /twins/none", patch) == (404, "TWIN_NOT_FOUND")


def test_a_keyed_patch_that_changed_nothing_changes_nothing_when_it_is_repeated(erp):
    twin_id = erp.twin({"flow": 1})
    assert not erp.patch(twin_id, {"hold": None}, Idempotency_Key="release")["repeated"]
    erp.patch(twin_id, {"hold": True})
    again = erp.patch(twin_id, {"hold": None}, Idempotency_Key="release")
    assert (again["repeated"], again["version"], again["receipt"]) == (True, 1, None)
    assert erp.reported(twin_id) == {"flow": 1, "hold": True}


def test_values_that_are_only_sent_back_with_their_version_keep_their_authors(rig, erp):
    values = {"flow": 1.0, "on": True, "site": {"town": "Aalen"}, "tags": [1]}
    twin_id = erp.twin(values)
    assert erp.patch(twin_id, values, If_Match='"1"')["receipt"] is None
    changed = erp.patch(twin_id, values | {"flow": 1, "tags": [True]}, If_Match='"1"')
    properties, height = rig.get(f"/twins/{twin_id}")["properties"], changed["receipt"]["height"]
    written = [it["key"] for it in properties if it["origin"]["height"] == height]
    assert written == ["reported/flow", "reported/tags"]


def test_concurrent_patches_of_one_object_lose_no_member(rig, erp):
    twin_id = erp.twin({"o": {}})

    def add(number):
        url, body = f"{rig.url}/api/v1/twins/{twin_id}", {"reported": {"o": {f"k{number}": 1}}}
        with requests.Session() as session:
            session.trust_env = False
            return session.patch(url, json=body, headers=erp.headers, timeout=60).status_code

    with ThreadPoolExecutor(6) as pool:
        assert set(pool.map(add, range(6))) == {200}
    assert erp.reported(twin_id) == {"o": {f"k{number}": 1 for number in range(6)}}


def test_a_write_between_reading_and_signing_is_not_undone(rig, erp, monkeypatch):
    twin_id, read = erp.twin({"o": {}}), PlainReads.twin

    async def overtaken(self, *arguments):
        twin = await read(self, *arguments)
        if twin.version == 1:
            ledger = await rig.mirror.follower.ledger()
            await ledger.send(ledger.sign(op.update_twin(twin_id, set={"o": {"a": 1, "b": 2}})))
        return twin

    monkeypatch.setattr(PlainReads, "twin", overtaken)
    erp.patch(twin_id, {"o": {"c": 3}})
    assert erp.reported(twin_id) == {"o": {"a": 1, "b": 2, "c": 3}}


def test_a_new_object_needs_no_version_and_a_whole_one_says_why_it_does(rig, erp, monkeypatch):
    twin_id, read = erp.twin({"site": {"a": 0}, "whole": {}}), PlainReads.twin

    async def overtaken(self, *arguments):
        twin = await read(self, *arguments)
        ledger = await rig.mirror.follower.ledger()
        await ledger.submit(op.update_twin(twin_id, set={"t": 1}))
        return twin

    monkeypatch.setattr(rereading, "ATTEMPTS_MAX", 1)
    monkeypatch.setattr(PlainReads, "twin", overtaken)
    erp.patch(twin_id, {"site": {"a": 1}, "new": {"b": {"c": 2}}})
    assert erp.reported(twin_id) == {"site": {"a": 1}, "new": {"b": {"c": 2}}, "whole": {}, "t": 1}
    refused = erp.send(f"PATCH /twins/{twin_id}", {"reported": {"whole": {"a": 1}}})
    assert (refused.status_code, "patch it anew" in refused.json()["message"]) == (409, True)


def test_an_object_that_does_not_fit_into_paths_is_stored_whole(rig, erp):
    deep = {"a": {"b": {"c": {"d": {"e": {"f": {"g": {"h": 1}}}}}}}}
    values = {"deep": deep, "long": {"x" * 100: 1}}
    assert erp.reported(erp.twin(values)) == values
    large = rig.get(f"/twins/{erp.twin({'map': {f'k{n}': n for n in range(300)}})}")
    assert [each["key"] for each in large["properties"]] == ["reported/map"]


def test_a_patch_of_plain_values_does_not_read_its_twin(erp, monkeypatch):
    twin_id = erp.twin()
    monkeypatch.setattr(lookups, "FOLLOWING_S", 60)
    monkeypatch.delattr(PlainReads, "twin")
    monkeypatch.setattr(lookups, "RECENT_S", 60)
    assert erp.patch(twin_id, {"flow": 1, "tags": [None]})["version"] == 2
    monkeypatch.setattr(lookups, "FOLLOWING_S", 0)  # a public value needs no wait either
    assert erp.patch(twin_id, {"flow": 2})["version"] == 3


def test_values_get_the_types_of_the_model(rig, erp):
    rig.ledger.models.add(MODEL)
    twin_id = erp.twin({"flow": 5, "motor": {"speed": 1}}, model=MODEL["@id"])
    erp.patch(twin_id, {"due": "2027-03-01T09:00+01:00", "mode": "Eco", "motor": {"speed": 2}})
    assert json.dumps(erp.reported(twin_id), sort_keys=True) == (
        '{"due": "2027-03-01T08:00:00Z", "flow": 5.0, "mode": 2, "motor": {"speed": 2}}'
    )
    link = {"name": "feeds", "target": erp.twin(), "properties": {"length": 3}}
    erp.write(f"POST /twins/{twin_id}/relationships", link)
    assert str(rig.get(f"/twins/{twin_id}")["outgoing"][0]["properties"]) == "{'length': 3.0}"
    back = {"flow": 5, "motor": {"speed": 2}}
    assert erp.patch(twin_id, back, If_Match='"3"')["receipt"] is None
    private = f"PATCH /twins/{erp.twin({}, model=MODEL['@id'])}?readers=member:utility"
    assert erp.refusal(private, {"reported": {"flow": "abc"}})[1] == "MODEL_VIOLATION"
    answer = erp.send(f"PATCH /twins/{twin_id}", {"reported": {"due": "2027-03-01T09:00"}})
    assert (answer.json()["code"], answer.json()["receipt"]["outcome"]) == (
        "MODEL_VIOLATION",
        "REJECTED",
    )


def assert_private(rig, twin_id, secret, caplog):
    """Asserts that a text is in no block, no stored request and no log."""
    assert secret not in json.dumps(rig.get(f"/twins/{twin_id}"))
    files = [*rig.logins.parent.glob("idempotency.sqlite*"), *rig.logins.parent.glob("mirror.sql*")]
    assert len(files) > 2
    assert not any(secret.encode() in file.read_bytes() for file in files)
    assert secret not in str([vars(each) for each in caplog.records])


def test_private_values_are_made_by_readers_and_stay_private(rig, erp, caplog):
    caplog.set_level(logging.DEBUG, "twinledger")
    erp.write("POST /twins", {"id": "with-deal", "reported": {"flow": 1}})
    line = "PATCH /twins/with-deal?readers=member:utility"
    body = {"reported": {"deal": {"price": "hush-1", "days": 3}}}
    first, again = (erp.send(line, body, Idempotency_Key="deal") for _ in range(2))
    assert (first.status_code, again.status_code, again.json()["repeated"]) == (200, 200, True)
    assert again.json()["receipt"] == first.json()["receipt"]
    erp.write("PATCH /twins/with-deal?readers=member:utility", {"reported": {"cost": "hush-2"}})
    patch = {"flow": 2, "cost": "hush-3", "deal": {"price": "hush-4"}}
    erp.patch("with-deal", patch, Idempotency_Key="deal-2")
    assert erp.reported("with-deal") == {"flow": 2}
    assert rig.get("/twins/with-deal/values/cost")["value"] == "hush-3"
    assert rig.get("/twins/with-deal/values/deal")["value"] == {"price": "hush-4", "days": 3}
    removal = {"reported": {"cost": None}}
    assert erp.refusal("PATCH /twins/with-deal", removal) == (409, "PROPERTY_IS_PRIVATE")
    new = {"reported": {"kost": "hush-5"}}
    assert erp.refusal("PATCH /twins/with-deal", new) == (409, "PROPERTY_IS_PRIVATE")
    erp.write("PATCH /twins/with-deal?public=true", {"reported": {"site": "Ulm"}})
    assert erp.reported("with-deal") == {"flow": 2, "site": "Ulm"}
    assert_private(rig, "with-deal", "hush-", caplog)


def test_a_document_has_a_whole_value_and_fields_below_it_without_changing_the_value():
    whole = {"x": 1}
    values = [("desired/a", 5), ("desired/a/b", 1), ("reported/o", whole), ("reported/o/y", 2)]
    assert document_of(values) == {"reported": {"o": {"x": 1, "y": 2}}, "desired": {"a": {"b": 1}}}
    assert whole == {"x": 1}


@pytest.mark.parametrize("following_s", [60, 0], ids=["current", "lagging"])
def test_a_path_that_was_erased_a_moment_ago_stays_private(
    rig, erp, caplog, monkeypatch, following_s
):
    twin_id = erp.twin()
    monkeypatch.setattr(lookups, "FOLLOWING_S", following_s)
    if not following_s:
        monkeypatch.setattr(lookups, "_known_paths", lambda *_: {twin_id: lookups.KnownPaths()})
    monkeypatch.setattr(lookups, "RECENT_S", 60)
    erp.patch(twin_id, {"flow": 1})
    rig.ledger.content.set(twin_id, {"price": 1})
    rig.ledger.submit(op.erase_content(twin_id, "reported/price"))
    erp.patch(twin_id, {"price": "mum-1"}, Idempotency_Key=twin_id)
    assert rig.get(f"/twins/{twin_id}/values/price")["value"] == "mum-1"
    assert_private(rig, twin_id, "mum-1", caplog)


def test_a_writer_neither_discloses_nor_overwrites_what_it_cannot_see(rig, erp, caplog):
    twin_id, blind = erp.twin({"old": 1}), Application(rig, "blind", Role.DEVICE)
    rig.write(op.update_twin(twin_id, set={"o": {"a": 1}}))
    erp.write(f"PATCH /twins/{twin_id}?readers=member:utility", {"reported": {"price": 1}})
    grant = op.rule("identity:utility/blind", [Permission.WRITE], path="reported")
    hiding = op.rule(grant.subject, [Permission.READ], path="reported", effect=Effect.REVOKE)
    rig.write(op.put_rule(twin_id, grant), op.put_rule(twin_id, hiding))
    for twin_is in ("visible", "hidden"):
        blind.patch(twin_id, {"price": "unseen-1"}, Idempotency_Key=twin_is)
        assert rig.get(f"/twins/{twin_id}/values/price")["value"] == "unseen-1"
        assert blind.refusal(f"PATCH /twins/{twin_id}", {"reported": {"o": {"b": 2}}})[0] == 409
        rig.write(*restricted(twin_id, "blind"))
    blind.patch(twin_id, {"old": None})
    assert erp.reported(twin_id) == {"o": {"a": 1}}
    assert_private(rig, twin_id, "unseen-1", caplog)


def test_an_answer_shows_nothing_that_only_the_mirror_knows(rig, erp, caplog, monkeypatch):
    stranger, plain, secret = Application(rig, "stranger", Role.DEVICE), erp.twin(), erp.twin()
    rig.ledger.content.set(secret, {"patient/illness": "x"})
    rights = [Permission.READ, Permission.WRITE]
    revoke = op.rule("identity:utility/stranger", rights, effect=Effect.REVOKE)
    rig.write(op.put_rule(plain, revoke), op.put_rule(secret, revoke))

    def answer(twin_id, value, query="?dry_run=true"):
        sent = stranger.send(f"PATCH /twins/{twin_id}{query}", {"reported": {"patient": value}})
        return sent.status_code, sent.text.replace(twin_id, "ID")

    with monkeypatch.context() as patch:
        patch.delattr(lookups.Lookups, "turn")  # neither a stranger nor a dry run takes it
        for value in (1, None, {"illness": "mute-1"}, {"illness": None}, {"illness": {"a": 1}}):
            assert answer(secret, value) == answer(plain, value) == answer("none", value)
            status, text = answer(secret, value, "")
            assert (status, "ACCESS_DENIED" in text) == (403, True)
        erp.write(f"PATCH /twins/{secret}?dry_run=true&public=true", {"reported": {"o": {"a": 1}}})
    assert_private(rig, secret, "mute-1", caplog)
    rig.write(op.put_rule(secret, op.rule(revoke.subject, [Permission.WRITE], path="reported")))
    for value in (1, None):
        status, text = answer(secret, value)
        assert (status, "reported/patient" in text, "illness" in text) == (409, True, False)


def test_only_large_bodies_wait_for_their_identitys_turn(rig, erp, monkeypatch):
    turns = ConcurrencyLimiter("large writes", 4, 0, waiting_s=0, own_member="utility")
    monkeypatch.setattr(rig.mirror, "large_writes", turns)
    line = f"PATCH /twins/{erp.twin()}?dry_run=true"
    assert erp.refusal(line, {"reported": {"a": "x" * 9000}}) == (503, "OVERLOADED")
    assert erp.send(line, {"reported": {"a": "x" * 8000}}).ok
