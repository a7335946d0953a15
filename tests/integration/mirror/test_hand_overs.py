"""Operators of two companies hand twins over, in a browser and through REST."""

# ruff: noqa: F811 - imported fixtures

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count
from typing import Any

import pytest
import requests
from playwright.sync_api import Page, expect

from tests.support.cli.user import User
from tests.support.execution.ruling import adopted
from tests.support.mirror.acting import (
    PNG,
    as_admin,
    aside,
    browser_of,
    companies,
    dialog,
    press,
    sign,
    write,
)
from tests.support.mirror.browser import (  # noqa: F401 - a fixture
    LAPTOP,
    PHONE,
    chromium,
    scrolls_sideways,
    settle,
    visit,
    watched,
)
from tests.support.mirror.signing import PASSWORD, SigningMirror
from twinledger.client import Identity, Permission, Role, connect_sync
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.core.twins.access_rules import Effect

MARKUP = "<img src=x onerror=hit()>"
COLD = (
    'rule cold for model "Box" edition 2 when telemetry.temperature > 8 for 30m'
    ' then raise excursion(telemetry.temperature) set reported.quality = "quarantined"'
)
WORN = (
    'rule worn for model "Crate" edition 2 when telemetry.temperature > 8 for 30m in total'
    " then raise worn(1)"
)
FOLLOWING = COLD.replace(
    'cold for model "Box" edition 2',
    'chain for model "Cooler" edition 2 follows the twin ends only with utility',
)
NINE_US = 1_772_442_000_000_000
_NUMBERS = count(1)


@dataclass
class Company:
    """A mirror, with an operator's token, and the login `driver` of another operator."""

    mirror: SigningMirror
    headers: dict[str, str]
    driver: Identity

    def send(self, line: str, body: Any = None) -> requests.Response:
        method, path = line.split()
        content = {"data" if isinstance(body, bytes) else "json": body}
        url = f"{self.mirror.url}/api/v1{path}"
        return requests.request(method, url, headers=self.headers, timeout=120, **content)

    def ok(self, line: str, body: Any = None) -> Any:
        answer = self.send(line, body)
        assert answer.ok, answer.text
        return answer.json()

    def refusal(self, line: str, body: Any = None) -> str:
        answer = self.send(line, body)
        assert 400 <= answer.status_code < 500, answer.text
        return f"{answer.json()['code']}: {answer.text}"


@dataclass
class Scene:
    maker: Company
    carrier: Company

    def write(self, *operations: op.Operation) -> None:
        self.carrier.mirror.wait_for(write(self.maker.mirror, *operations).height)

    def box(self, model: str = "Box") -> str:
        twin_id = f"box-{next(_NUMBERS)}"
        self.write(op.create_twin(twin_id, model=model, set={"quality": "good"}))
        return twin_id

    def warm(self, twin_id: str, **private: Any) -> None:
        values = enumerate([5.0, *[22.0] * 10, 5.0])
        samples = [(NINE_US + step * 300_000_000, value) for step, value in values]
        as_admin(
            self.maker.mirror,
            lambda ledger: ledger.twins.record(twin_id, {"temperature": samples}, **private),
        )
        self.carrier.mirror.wait_for(as_admin(self.maker.mirror, lambda it: it.linearize()))

    def offer(self, twin_id: str, route: str = "hand-over", **body: Any) -> str:
        body = body or {"receiver": "maintenance"}
        written = self.maker.ok(f"POST /twins/{twin_id}/{route}", body)
        self.carrier.mirror.wait_for(written["receipt"]["height"])
        return f"/approvals/{written['approval']}"

    def legs(self, twin_id: str) -> list[Any]:
        self.maker.mirror.wait_for(as_admin(self.carrier.mirror, lambda it: it.linearize()))
        return self.maker.ok(f"GET /twins/{twin_id}/custody")["items"]


@pytest.fixture(scope="module")
def scene(tmp_path_factory) -> Iterator[Scene]:
    with companies(tmp_path_factory.mktemp("hand-overs"), 2, protocol=3) as mirrors:
        made = Scene(
            *(
                Company(it, aside(it.application, "erp"), aside(it.person, "driver"))
                for it in mirrors
            )
        )
        made.write(*adopted(parse_rule(COLD)), *adopted(parse_rule(WORN)))
        yield made


def test_a_receiver_that_cannot_read_a_twin_sees_its_alarm_and_must_say_so(scene):
    box, part, carrier = scene.box(), scene.box(), scene.carrier
    scene.write(op.relate(box, "contains", part))
    handing = f"POST /twins/{box}/hand-over"
    assert "with_parts" in scene.maker.refusal(handing, {"receiver": "maintenance"})
    scene.maker.ok(f"PUT /twins/{box}/files/custody/lid.png", PNG)
    terms = {"with_parts": True, "note": "dock 3", "photo": "custody/lid.png"}
    path = scene.offer(box, receiver="maintenance", **terms)
    before = carrier.ok(f"GET {path}")
    scene.warm(part)
    answer = {"hash": before["hash"], "seen": before["condition"]["seen"]}
    for body in (answer, {"hash": before["hash"]}):
        assert "ALARM_UNSEEN" in (text := carrier.refusal(f"POST {path}/approve", body))
        assert "excursion" in text
    assert "TWIN_NOT_FOUND" in carrier.refusal(f"GET /twins/{box}")
    condition = carrier.ok(f"GET {path}")["condition"]
    whole, inside = condition["twins"]
    assert [(it["key"], it["value"]) for it in whole["values"]] == [("reported/quality", "good")]
    assert inside["alarms"][0]["newest"]["episode"]["peak"] == 22
    carrier.ok(f"POST {path}/approve", answer | {"seen": condition["seen"], "reservation": "warm"})
    leg = scene.legs(box)[0]
    assert (leg["member"], leg["reservation"], leg["note"]) == ("maintenance", "warm", "dock 3")
    assert (leg["photo"], scene.legs(part)[0]["container"]) == ("custody/lid.png", box)


def test_an_alarm_that_only_the_mirror_knows_stops_a_signed_transaction_too(scene):
    box, carrier = scene.box("Crate"), scene.carrier
    path = scene.offer(box)
    before = carrier.ok(f"GET {path}")
    scene.warm(box)
    answer = {"hash": before["hash"], "seen": before["condition"]["seen"]}
    assert "worn" in carrier.refusal(f"POST {path}/approve", answer)

    def signed() -> bytes:
        with connect_sync(profile=carrier.mirror.layout.profile, identity=carrier.driver) as ledger:
            return ledger.sign(op.approve(before["number"], bytes.fromhex(before["hash"]))).raw

    raw = aside(signed)

    def post(**query: str) -> requests.Response:
        headers = carrier.headers | {"Content-Type": "application/octet-stream"}
        url = f"{carrier.mirror.url}/api/v1/transactions"
        return requests.post(url, raw, headers=headers, params=query, timeout=120)

    assert post().json()["code"] == post(seen=answer["seen"]).json()["code"] == "ALARM_UNSEEN"
    assert post(seen=carrier.ok(f"GET {path}")["condition"]["seen"]).ok
    assert post().ok, "a repetition gets its receipt"
    assert scene.legs(box)[0]["member"] == "maintenance"


def test_a_command_accepts_no_alarm_that_the_mirror_found_after_it_was_shown(scene):
    box, mirror = scene.box("Crate"), scene.carrier.mirror
    number = scene.offer(box).rpartition("/")[2]
    scene.warm(box)
    scene.write(op.raise_event(box, "dent", 1))
    who = "--devnet", mirror.layout.path, "--as", mirror.admin

    def seen(folder):
        shown = aside(User().type, "approval", "show", number, *who, "--dir", folder, "--json")
        return json.loads(shown)["seen"]

    approving = "approval", "approve", number, *who, "--dir", mirror.folder, "--seen"
    assert "worn" in aside(User().fail, "ALARM_UNSEEN", *approving, seen(mirror.keys))
    aside(User().type, *approving, seen(mirror.folder))
    assert scene.legs(box)[0]["member"] == "maintenance"


def test_a_hidden_alarm_is_only_said_to_exist_and_an_asker_learns_nothing(scene):
    box, carrier = scene.box(), scene.carrier
    paths = ("event", "reported/price")
    hiding = (
        op.rule("custodian", [Permission.READ], path=it, effect=Effect.REVOKE) for it in paths
    )
    scene.write(
        op.update_twin(box, set={"price": 4711}),
        op.raise_event(box, "tampered"),
        *(op.put_rule(box, each) for each in hiding),
    )
    asking = op.ask_approval(
        [op.hand_over(box, "utility", "maintenance")], ["member:maintenance"], "x"
    )
    number = write(carrier.mirror, asking).events[0].subject
    assert carrier.ok(f"GET /approvals/{number}")["condition"] is None
    as_admin(carrier.mirror, lambda ledger: ledger.approvals.withdraw(int(number)))
    scene.legs(box)
    (twin,) = carrier.ok(f"GET {scene.offer(box)}")["condition"]["twins"]
    assert (twin["alarms"], twin["has_hidden_alarms"]) == ([], True)
    assert [each["key"] for each in twin["values"]] == ["reported/quality"]


def test_a_program_that_knows_nothing_of_conditions_still_approves_a_sale(scene):
    box = scene.box("Plain")
    scene.write(op.raise_event(box, "leak"))
    path = scene.offer(box, "transfer", new_owner="maintenance", reason="sold", keep_custody=True)
    approval = scene.carrier.ok(f"GET {path}")
    assert approval["condition"]["twins"][0]["stays_with"] == "utility"
    written = scene.carrier.ok(f"POST {path}/approve", {"hash": approval["hash"]})
    assert "ALARM_OPEN" in [each["code"] for each in written["findings"]]
    scene.carrier.ok(f"POST /twins/{box}/custody-reports", {"lost": False, "reason": "silent"})
    taken = scene.carrier.send(f"POST /twins/{box}/hand-over", {"receiver": "maintenance"})
    assert taken.status_code == 200, taken.text
    assert scene.carrier.ok(f"GET /twins/{box}/custody")["items"][0]["kind"] == "take-over"


@pytest.mark.full
@pytest.mark.filterwarnings("ignore:the policy of")
def test_an_alarm_of_a_private_series_stops_its_reader(scene):
    box, carrier = scene.box(), scene.carrier
    path = scene.offer(box)
    before = carrier.ok(f"GET {path}")
    scene.warm(box, readers=["member:maintenance"], ignore_rules=True)
    answer = {"hash": before["hash"], "seen": before["condition"]["seen"]}
    assert "excursion" in carrier.refusal(f"POST {path}/approve", answer)


def test_a_sale_with_one_rule_is_one_question_of_80_words_with_its_button_in_view(scene, chromium):
    scene.write(*adopted(parse_rule(FOLLOWING)))
    scene.warm(box := scene.box("Cooler"))
    aside(scene.carrier.mirror.person, "manager", Role.DELEGATE)
    sale = op.transfer_twin(box, "maintenance", rules=["utility/chain@1"])
    scene.write(op.put_rule(box, op.rule("member:maintenance", [Permission.READ])))
    scene.write(op.ask_approval([sale], ["member:maintenance"], "hand-over at dock"))
    with browser_of(chromium, scene.carrier.mirror, "manager", PHONE) as page:
        press(page.get_by_role("article").filter(has_text=f"Accept {box} "), "Accept…")
        accept = dialog(page).get_by_role("button", name="Accept", exact=True)
        expect(accept).to_be_in_viewport(ratio=1)
        text = dialog(page).inner_text()
        assert text.startswith(f"Accept {box} from Utility, as its new owner?")
        assert len(text.split()) <= 80, text
        facts = (
            "quarantined",
            "above 8 for 50 minutes",
            "“chain” stays with it",
            "Utility's consent",
        )
        assert [each for each in facts if each not in text] == [], text
        assert not re.search(r"@\d|dtmi:|approval \d|block|twinledger ", text), text
        dialog(page).get_by_text("Details", exact=True).click()
        expect(dialog(page).get_by_text("utility/chain@1 comes with")).to_be_visible()
        expect(accept).to_be_in_viewport(ratio=1)
        sign(page, "Accept", "changes are made")


def test_a_receiver_sees_a_quarantine_whose_alarm_is_closed_and_each_note(scene, chromium):
    boxes = scene.box(), scene.box()
    scene.warm(boxes[0])
    version = scene.maker.ok(f"GET /twins/{boxes[0]}")["version"]
    scene.write(op.close_alarm(boxes[0], "excursion", version))
    notes = "all fine", "this one was dropped"
    overs = [
        op.hand_over(box, "utility", "maintenance", note=note)
        for box, note in zip(boxes, notes, strict=True)
    ]
    scene.write(op.ask_approval(overs, ["member:maintenance"], "two boxes"))
    with browser_of(chromium, scene.carrier.mirror, "driver", PHONE) as page:
        press(page.get_by_role("article").filter(has_text=f"{boxes[0]} and"), "Accept…")
        expect(dialog(page).get_by_role("button", name="Accept", exact=True)).to_be_visible()
        text = dialog(page).inner_text()
    assert [it for it in (f"of {boxes[0]}: quarantined", *notes) if it not in text] == [], text


def test_a_closing_and_a_hand_over_are_in_plain_words_and_a_party_is_one_admin(scene, chromium):
    scene.warm(box := scene.box())
    over = op.hand_over(box, "utility", "maintenance", note="dock 4")
    scene.write(op.ask_approval([over], ["member:maintenance:admin"], "pickup"))
    (offer,) = scene.carrier.ok(f"GET /approvals?twin={box}")["items"]
    signed = bytes.fromhex(scene.carrier.ok(f"GET /approvals/{offer['number']}")["hash"])
    write(scene.carrier.mirror, op.approve(offer["number"], signed, "lid bent"))
    scene.legs(box)
    url = scene.maker.mirror.url
    with browser_of(chromium, scene.maker.mirror, "driver", LAPTOP) as page:
        visit(page, f"{url}/approvals/{offer['number']}")
        expect(page.get_by_role("main")).to_contain_text("An admin of maintenance approved")
        visit(page, f"{url}/alarms?twin={box}")
        press(page, f"Close excursion of {box}")
        expect(dialog(page)).to_contain_text(re.compile("closes the alarm of .*09:05"))
        version = scene.maker.ok(f"GET /twins/{box}")["version"]
        scene.write(op.close_alarm(box, "excursion", version, "aired"))
        visit(page, f"{url}/twins/{box}")
        rows = page.locator(".entry.update")
        expect(rows.first).to_contain_text("alarm closed: excursionNote: “aired”by ")
        expect(rows.nth(1)).to_contain_text(
            "handed over from utility to maintenanceNote: “dock 4”Reservation: “lid bent”by "
        )


def look(page: Page, name: str) -> None:
    assert not scrolls_sideways(page), name


@pytest.mark.full
@pytest.mark.parametrize("size", [PHONE, LAPTOP], ids=["phone", "laptop"])
def test_a_driver_scans_a_label_and_accepts_with_a_reservation(scene, chromium, size):
    box, part, url = scene.box(), scene.box(), scene.carrier.mirror.url
    scene.write(op.relate(box, "contains", part))
    context = chromium.new_context(viewport=size, reduced_motion="reduce")
    with (
        browser_of(chromium, scene.maker.mirror, "driver", size) as ana,
        context,
        watched(context.new_page()) as ben,
    ):
        ben.goto(f"{url}/scan?twin={box}")
        ben.get_by_label("Name").fill("driver")
        ben.get_by_label("Password").fill(PASSWORD)
        press(ben, "Log in")
        expect(ben.get_by_role("main")).to_contain_text(f"Nobody offers {box} to Maintenance.")
        look(ben, "scan")
        visit(ana, f"{scene.maker.mirror.url}/twins/{box}")
        offer_with_photo(ana)
        ben.wait_for_url("**/approvals/*")
        settle(ben)
        expect(ben.get_by_role("heading", level=1)).to_contain_text(
            f"{box} with 1 part from Utility"
        )
        press(ben, "Accept…")
        expect(dialog(ben)).to_contain_text("No open alarm.")
        scene.warm(box, public=True)  # the photo is private data
        press(dialog(ben), "Accept")
        expect(dialog(ben)).to_contain_text("excursion")
        expect(dialog(ben)).to_contain_text("Nothing was changed.")
        look(ben, "stopped")
        visit(ben, f"{url}/scan")
        ben.get_by_label("address on its label").fill(f"https://a.example/p/{part}/{'A' * 16}")
        press(ben, "Open")
        expect(ben.get_by_role("main")).to_contain_text("at worst 22")
        look(ben, "offer")
        visit(ben, f"{url}/inbox")
        offer = ben.get_by_role("article").filter(has_text=f"Accept {box} ")
        expect(offer).to_contain_text("quarantined")
        look(ben, "inbox")
        press(offer, "Accept with a reservation…")
        dialog(ben).get_by_label("What is wrong").fill("warm on arrival")
        press(dialog(ben), "Review")
        expect(dialog(ben)).to_contain_text('"warm on arrival"')
        look(ben, "accepting")
        sign(ben, "Accept", "changes are made")
        visit(ben, f"{url}/twins/{box}")
        expect(ben.get_by_role("main")).to_contain_text("Maintenance has it since")
        expect(ben.get_by_role("main")).to_contain_text(f"“warm on arrival”“{MARKUP}”")
        look(ben, "custodian")
        visit(ana, f"{scene.maker.mirror.url}/twins/{box}")
        take_back(ana)


def offer_with_photo(giver: Page) -> None:
    press(giver, "Hand over")
    dialog(giver).get_by_label("Who takes it").select_option("maintenance")
    dialog(giver).get_by_label("Note").fill(MARKUP)
    photo = {"name": "lid.png", "mimeType": "image/png", "buffer": PNG}
    dialog(giver).get_by_label("Photo").set_input_files(photo)
    look(giver, "form")
    press(dialog(giver), "Review")
    press(dialog(giver), "Attach it")
    expect(dialog(giver).get_by_role("button", name="Offer it")).to_be_visible()
    look(giver, "offering")
    sign(giver, "Offer it")
    expect(giver.get_by_role("main")).to_contain_text("Offered to Maintenance.")
    look(giver, "pending")


def take_back(owner: Page) -> None:
    press(owner, "Report lost or no answer")
    dialog(owner).get_by_label("What happened").select_option("unanswered")
    dialog(owner).get_by_label("Reason").fill("three calls")
    press(dialog(owner), "Review")
    sign(owner, "Report it")
    press(owner, "Take it over")
    dialog(owner).get_by_label("Its 1 part").select_option("without")
    press(dialog(owner), "Review")
    expect(owner.get_by_role("dialog")).to_have_count(2)
    sign(owner, "Take it over")
    expect(owner.get_by_role("main")).to_contain_text("Maintenance did not sign.")
    look(owner, "taken-back")


@pytest.mark.full
def test_an_offer_is_refused_or_withdrawn(scene, chromium):
    box = scene.box()
    with (
        browser_of(chromium, scene.maker.mirror, "driver", PHONE) as ana,
        browser_of(chromium, scene.carrier.mirror, "driver", PHONE) as ben,
    ):
        visit(ben, scene.carrier.mirror.url + scene.offer(box))
        press(ben, "Refuse…")
        press(dialog(ben), "Review")
        sign(ben, "Refuse", "nothing of it happens")
        visit(ana, f"{scene.maker.mirror.url}/twins/{box}")
        press(ana, "Hand over")
        dialog(ana).get_by_label("Who takes it").select_option("maintenance")
        press(dialog(ana), "Review")
        sign(ana, "Offer it")
        press(ana, "Withdraw…")
        sign(ana, "Withdraw")
        expect(ana.get_by_role("button", name="Hand over")).to_be_visible()
