"""The explorer's forms and pages with private series, over their sockets instead of a browser."""

import asyncio
import json
import time
from contextlib import ExitStack

import pytest
import requests

from tests.integration.inputs.forms import Page, _is_answer, _is_field, opened
from tests.support.mirror.rig import Rig, rig_in
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.segments.files import pack
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.private.collections import collection_id
from twinledger.core.twins.private.keys import KeyParts
from twinledger.mirror.following.private_samples import PrivateSamples
from twinledger.portal import explorer
from twinledger.portal.aas.routes import router
from twinledger.portal.explorer import visit
from twinledger.portal.explorer.editing.import_options import choices_of
from twinledger.portal.web import server
from twinledger.system.rpc import cancel_and_wait

DAY = time.time_ns() // 1_000 // DAY_US - 2
T0 = DAY * DAY_US
NURSE = ["identity:utility/nurse"]
MAP = "/map?colour=telemetry/pulse&q={0}&twin={0}"
ERASED = {
    "listed": "/twins?q=",
    "ranked": "/compare?of=pulse&q=",
    "mapped": "/map?colour=telemetry/pulse&q=",
    "opened": "/twins/",
}


def follow(rig: Rig) -> None:
    rig.run(rig.mirror.follower.lake.wait_for_height(rig.ledger.linearize()))


@pytest.fixture(scope="module")
def rig(tmp_path_factory):
    """Each twin has a pulse for the nurse. Only that of `ann` began in public."""
    folder, serve = tmp_path_factory.mktemp("rig"), server.serve
    with ExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(server, "serve", lambda app, port: explorer.mount(app) or serve(app, port))
        patch.setattr(visit, "_TICK_S", 0.1)
        patch.setattr(visit, "_REST", 0)
        rig = stack.enter_context(rig_in(folder, f"sqlite:///{folder}/mirror.sqlite", signs=True))

        async def start():
            samples = PrivateSamples(rig.mirror.database, rig.database_url, rig.mirror.follower)
            return asyncio.create_task(samples.run())

        task = rig.run(start())
        rig.upgrade(3)
        rig.sessions = {it: stack.enter_context(requests.Session()) for it in ("nurse", "porter")}
        for name, session in rig.sessions.items():
            session.trust_env, session.headers = False, rig.token(name)
        twins = "dan", "ann", "eve", *ERASED
        rig.write(*map(op.create_twin, twins), op.record("ann", {"pulse": [(T0, 60.5)]}))
        rig.write(*(op.bind_series(it, ["pulse"], NURSE) for it in twins))
        with rig.ledger.twins.batcher() as batcher:
            for each in twins:
                batcher.add(each, "pulse", 72.5, T0 + 1)
        follow(rig)
        yield rig
        rig.run(cancel_and_wait(task))
        rig.mirror.close()  # before its lake, which a closed page may still be reading


def page_of(rig: Rig, name: str, path: str):
    return opened(rig.sessions[name], rig.url, path, "")


def read(page: Page, *awaited: str) -> str:
    for text in awaited:
        page.wait_for(lambda it, text=text: text in it["text"])
    return " ".join(each["text"] for each in page.elements.values())


def press(page: Page, label: str) -> int:
    def is_it(it):
        return it["tag"] == "button" and it.get("aria-label", it["text"]).startswith(label)

    return page.fire(page.wait_for(is_it))


def review(page: Page, value: str, **fields: str):
    field, form = page.wait_for(_is_field), page.wait_for(lambda it: it["tag"] == "form")
    after = page.fire(form, json.dumps({field["name"]: value} | fields))
    return page.wait_for(lambda it: _is_answer(it) or it["text"] == "Correct", after)


def test_a_new_series_beside_a_private_one_is_public_only_by_choice(rig: Rig):
    with page_of(rig, "porter", "/twins/eve") as page:
        press(page, "Add a value")
        assert "It stays private." in read(page, "Review")
        page.choose("Value", "telemetry")
        assert "As already set" not in read(page, "Choose…")
        review(page, "61", name="pluse", readers="")
        read(page, "choose who can read it")
        review(page, "61", name="steps", readers="Public: every member, for ever")
        assert "reaches every member" in read(page, "You sign")
        button = review(page, "36.5", name="heat", readers="Private, like pulse")
        assert "for good" not in read(page, "You sign")
        page.fire(button)
        read(page, "Done")
    follow(rig)
    heat = rig.get("/twins/eve/values/heat", "nurse")
    assert (heat["value"], "segment_height" in heat) == (36.5, True)


def test_a_reading_of_a_private_model_needs_no_choice(rig: Rig):
    rig.write(op.set_private_model("Cot", NURSE), op.create_twin("cot", model="Cot"))
    follow(rig)
    with page_of(rig, "porter", "/twins/cot") as page:
        press(page, "Add a value")
        page.choose("Value", "telemetry")
        usual = "Private, as set for its model"
        assert "Public: every member" not in read(page, usual)
        assert review(page, "61", name="pulse", readers=usual)["tag"] == "button"


def test_a_new_field_of_an_object_is_not_taken_for_a_change_by_somebody_else(rig: Rig):
    rig.write(op.create_twin("ward", set={"site": {"town": "Ulm"}}))
    follow(rig)
    with page_of(rig, "porter", "/twins/ward") as page:
        press(page, "Add a value")
        page.choose("Type", "double")
        page.fire(review(page, "5", name="site/price", readers=""))
        read(page, "Done")
    assert rig.ledger.twins.get("ward").reported == {"site": {"town": "Ulm", "price": 5.0}}


def test_the_correction_of_a_reading_from_the_public_time_says_so(rig: Rig):
    with page_of(rig, "nurse", "/twins/ann") as page:
        press(page, "Correct pulse")
        press(page, "Correct 60.5")
        assert "Every member gets your correction" in read(page, "Withdraw it")
        assert review(page, "61.5", reason="misread")["tag"] == "button"


def test_the_readers_of_an_import_are_written_as_pages_write_them():
    readers = [choices_of({"for": it}).readers for it in ("a, b/c all member:d", ",", " ")]
    assert readers == [("member:a", "identity:b/c", "all", "member:d"), (), None]


@pytest.mark.parametrize(
    ("path", "awaited", "expected"),
    [
        ("/compare?of=pulse&q=dan", ["No value of"], ["is open to you"]),
        (
            MAP.format("dan"),
            ["no pulse", "It has"],
            ["It is private, and", "no number that you can see"],
        ),
    ],
)
def test_others_are_told_that_it_is_private(rig: Rig, path, awaited, expected):
    with page_of(rig, "porter", path) as page:
        text = read(page, *awaited)
    assert [each for each in ("72.5", *expected) if each in text] == expected


@pytest.mark.parametrize("twin", ERASED)
def test_an_erasure_ends_an_open_page_that_had_a_reading_and_its_dialog(rig: Rig, twin):
    with page_of(rig, "nurse", ERASED[twin] + twin) as page:
        read(page, "72.5")
        if twin == "listed":
            press(page, "Verify")
            assert "holds the private readings" in read(page, "Save as file")
        rig.ledger.content.erase(twin, "pulse")
        page.wait_for(lambda _: "location.reload()" in page.scripts)


def test_an_open_page_ends_when_its_readings_expire(rig: Rig, monkeypatch):
    rig.write(op.create_twin("brief"), op.bind_series("brief", ["pulse"], NURSE, keep_days=4))
    rig.ledger.twins.record("brief", {"pulse": [(T0, 72.5)]})
    follow(rig)
    with page_of(rig, "nurse", "/twins?q=brief") as page:
        read(page, "72.5")
        monkeypatch.setattr(rig.mirror, "ledger_us", lambda: T0 + 5 * DAY_US)
        page.wait_for(lambda _: "location.reload()" in page.scripts)


def test_a_missing_segment_casts_doubt_on_the_last_reading_and_names_its_author(rig: Rig):
    packed, _ = pack([Leaf(KeyParts(1, 0, 0).key, [T0 + 2], [99.0], [])])
    fields = packed._asdict() | {"as_of": rig.ledger.linearize()}
    rig.write(op.commit_segment(collection_id("utility", NURSE, 0), DAY, **fields))
    follow(rig)
    gap = "utility/admin sent is missing"
    with page_of(rig, "nurse", MAP.format("dan")) as page:
        assert read(page, "≥", "pulse at").count(gap) == 2
    with page_of(rig, "nurse", "/twins/dan") as page:
        press(page, "Verify:")
        text = read(page, "Save as file")
        assert f"may not be the latest reading. Data that {gap}" in text
        assert "Proven in part" in text
    submodels = str(rig.get(f"{rig.url}{router.prefix}/submodels", "nurse"))
    assert gap in submodels
