"""Two companies, each at its own mirror, agree and work in a browser alone.

Set TWINLEDGER_TEST_SCREENSHOTS to a folder to get a picture of every step.
"""

# ruff: noqa: F811 - imported fixtures

import os
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.support.execution.ruling import adopted, definition
from tests.support.mirror.accessibility import axe  # noqa: F401 - a fixture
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
from tests.support.mirror.browser import (  # noqa: F401 - fixtures
    LAPTOP,
    PHONE,
    chromium,
    scrolls_sideways,
    settle,
    tab,
    visit,
)
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.mirror.signing import SigningMirror
from tests.support.twins.build import model
from twinledger.client import Permission, Role, proofs
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import (
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
)

pytestmark = [
    pytest.mark.full,
    pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning"),
]

MARKUP = "<img src=x onerror=hit()>"
WARRANTY = "follows the twin ends only with utility require health <= 100"


@pytest.fixture(scope="module")
def mirrors(tmp_path_factory) -> Iterator[list[SigningMirror]]:
    with companies(tmp_path_factory.mktemp("companies"), 2) as (utility, maintenance):
        aside(utility.person, "ana", Role.DELEGATE)
        aside(maintenance.person, "ben", Role.DELEGATE)
        aside(maintenance.person, "tom")
        write(utility, *adopted(definition(WARRANTY, "warranty", 'model "Pack"')))
        yield [utility, maintenance]


@dataclass
class Scene:
    """The two mirrors, and a browser of one size for whoever logs in."""

    utility: SigningMirror
    maintenance: SigningMirror
    size: str
    browser_of: Callable
    axe: Callable[[Page], list[str]]

    def check(self, page: Page, name: str) -> None:
        assert self.axe(page) == [], name
        assert not scrolls_sideways(page), name
        assert not page.locator("img[src=x]").count(), name
        if folder := os.environ.get("TWINLEDGER_TEST_SCREENSHOTS"):
            page.screenshot(path=f"{folder}/{name}-{self.size}.png")

    def confirm(self, page: Page, verb: str, *texts: str, outcome: str = "Done") -> str:
        """Confirms a dialog that has some texts, and returns the transaction's verified proof."""
        for each in ("You sign as", *texts):
            expect(dialog(page)).to_contain_text(each)
        self.check(page, verb)
        question = proofs.transaction(sign(page, verb, outcome))
        return " ".join(as_admin(self.utility, lambda it: it.prove(question)).proven.summary)


@pytest.fixture(params=["laptop", "phone"])
def scene(request, mirrors, chromium, axe) -> Scene:
    size = LAPTOP if request.param == "laptop" else PHONE
    return Scene(*mirrors, request.param, partial(browser_of, chromium, size=size), axe)


def item(page: Page, text: str) -> Locator:
    return page.get_by_role("article").filter(has_text=text)


def propose(mirror: SigningMirror, change) -> str:
    ground = as_admin(mirror, lambda ledger: ledger.consortium().plan(change).ground)
    return write(mirror, op.propose(ground, change, reason=MARKUP)).events[0].subject


def test_a_twin_is_sold_with_the_rule_that_follows_it(scene):
    pack = f"pack-{scene.size}"
    write(scene.utility, op.create_twin(pack, model="Pack", set={"health": 81}))
    with scene.browser_of(scene.utility, "ana") as ana:
        visit(ana, f"{scene.utility.url}/twins/{pack}")
        press(ana, "Change the owner")
        dialog(ana).get_by_label("New owner").select_option("maintenance")
        dialog(ana).get_by_label("Reason").fill(f"Order 4711 {MARKUP}")
        press(dialog(ana), "Review")
        assert "utility/ana" in scene.confirm(ana, "Offer it", "utility/warranty")
    with scene.browser_of(scene.maintenance, "ben") as ben:
        sale = item(ben, f"Accept {pack} from Utility, as its new owner?")
        expect(sale).to_contain_text(f"“Order 4711 {MARKUP}”")
        scene.check(ben, "inbox")
        press(sale, "Accept…")
        proof = scene.confirm(ben, "Accept", "health is at most 100", outcome="changes are made")
        expect(sale).to_have_count(0)
    assert "maintenance/ben" in proof
    assert as_admin(scene.maintenance, lambda ledger: ledger.twins.get(pack)).owner == "maintenance"


def test_a_change_that_needs_a_sign_off_is_asked_for_and_approved(scene):
    meter, parties = f"meter-{scene.size}", ["member:utility", "member:maintenance"]
    write(
        scene.utility,
        op.create_twin(meter, set={"factor": 1.5}),
        op.put_rule(meter, op.rule("member:maintenance", [Permission.READ])),
        op.put_sign_off(meter, op.sign_off(2, parties, [Permission.WRITE], path="reported/factor")),
    )
    with scene.browser_of(scene.utility, "ana") as ana:
        visit(ana, f"{scene.utility.url}/twins/{meter}")
        press(ana, "Change factor")
        dialog(ana).get_by_role("textbox", name="factor").fill("1.75")
        press(dialog(ana), "Review")
        dialog(ana).get_by_label("Your reason").fill("Calibrated")
        scene.check(ana, "asking")
        press(dialog(ana), "Ask for approval")
        assert "utility/ana" in scene.confirm(ana, "Ask for approval", "“Calibrated”", "1.75")
    with scene.browser_of(scene.maintenance, "ben") as ben:
        expect(item(ben, meter)).to_contain_text("1.75 (now 1.5)")
        item(ben, meter).get_by_role("link").click()
        ben.wait_for_url("**/approvals/*")
        settle(ben)
        scene.check(ben, "approval")
        press(ben, "Approve…")
        assert "maintenance/ben" in scene.confirm(
            ben, "Approve", "1.75", outcome="changes are made"
        )
    history = as_admin(scene.maintenance, lambda ledger: list(ledger.twins.history(meter)))
    assert set(history[-1].origin.authors) == {"utility/ana", "maintenance/ben"}


def test_a_vote_passes_a_proposal_after_the_warnings_of_the_command_line(scene):
    propose(scene.utility, GrantNamespaces((f"dtmi:maintenance:{scene.size}",), "utility"))
    with scene.browser_of(scene.maintenance, "ben") as ben:
        expect(item(ben, "Utility proposes")).to_contain_text(f"“{MARKUP}”")
        visit(ben, scene.maintenance.url)
        scene.check(ben, "overview")
        ben.get_by_role("link", name=re.compile("Waiting for you: .*1 vote")).click()
        settle(ben)
        scene.check(ben, "votes")
        press(item(ben, "Utility proposes"), "Vote for…")
        warning = "maintenance could no longer register models under"
        proof = scene.confirm(ben, "Vote for it", warning, outcome="proposal has passed")
    assert "maintenance/ben" in proof


def test_a_vote_that_would_stop_the_ledger_is_refused_after_asking_every_node(mirrors, chromium):
    utility, maintenance = mirrors
    number = propose(utility, ChangeProtocol(4, 5_000))
    with browser_of(chromium, maintenance, "ben", LAPTOP) as ben:
        press(item(ben, "protocol version 4"), "Vote for…")
        expect(dialog(ben)).to_contain_text("utility-1 executes up to protocol 3")
        expect(dialog(ben).get_by_role("button")).to_have_text(["Back", ""])
        press(dialog(ben), "Back")
        press(item(ben, "protocol version 4"), "Vote against…")
        expect(dialog(ben)).to_contain_text("You sign as")
        write(utility, op.withdraw(int(number)))
        press(dialog(ben), "Vote against it")
        expect(dialog(ben)).to_contain_text("Nothing was changed")


def test_a_vote_against_and_an_acceptance_on_their_own_pages_show_there_at_once(scene):
    number = propose(scene.utility, ChangeRules((("proposal_lifetime_us", 10**12),), ()))
    order = definition('when worn then create "Order" related by concerns', scene.size)
    scene.maintenance.wait_for(
        write(scene.utility, op.add_rule(order, offer_to=["maintenance"])).height
    )
    with scene.browser_of(scene.maintenance, "ben") as ben:
        offer = item(ben, f"Accept Utility's rule “{scene.size}”?")
        expect(offer.get_by_role("button")).to_have_text(["Accept…"])
        offer.scroll_into_view_if_needed()
        scene.check(ben, "offer")
        visit(ben, f"{scene.maintenance.url}/proposals/{number}")
        scene.check(ben, "proposal")
        press(ben, "Vote against…")
        scene.confirm(ben, "Vote against it", outcome="is rejected")
        expect(ben.get_by_role("main")).to_contain_text("maintenanceagainst")
        visit(ben, f"{scene.maintenance.url}/rules/utility/{scene.size}")
        press(ben, "Accept…")
        assert "maintenance/ben" in scene.confirm(ben, "Accept", "when reported.worn")
        expect(ben.get_by_role("main")).to_contain_text("accepted bymaintenance")
        expect(ben.get_by_role("button", name="Accept…")).to_have_count(0)


def test_a_technician_closes_another_companys_work_order_with_a_photo_for_its_owner(scene):
    lift, rights = f"lift-{scene.size}", [Permission.READ, Permission.WRITE]
    grant = op.put_rule(lift, op.rule("identity:maintenance/tom", rights))
    write(scene.utility, op.create_twin(lift), grant, op.raise_event(lift, "service", "door"))
    with scene.browser_of(scene.maintenance, "tom") as tom:
        expect(tom.get_by_role("main")).to_contain_text(f"{lift}: service (door)")
        scene.check(tom, "work")
        press(tom, f"Close service of {lift}")
        dialog(tom).get_by_label("Note").fill("New door seal")
        photo = {"name": "IMG_1.png", "mimeType": "image/png", "buffer": PNG}
        dialog(tom).get_by_label("Photo (optional)").set_input_files(photo)
        scene.check(tom, "closing")
        write(scene.utility, op.raise_event(lift, "service", "later"))
        press(dialog(tom), "Review")
        expect(dialog(tom).get_by_role("img", name="The photo")).to_have_js_property("width", 1)
        readers = "for the company maintenance and the company utility"
        proof = scene.confirm(tom, "Close the alarm", "“New door seal”", "IMG_1.png", readers)
        expect(tom.get_by_role("main")).to_contain_text(f"{lift}: service (later)")
    assert all(each in proof for each in ("maintenance/tom", "alarm-3.png", "New door seal")), proof
    with scene.browser_of(scene.utility, "ana") as ana:
        visit(ana, f"{scene.utility.url}/alarms?show=closed&twin={lift}")
        expect(ana.get_by_role("main")).to_contain_text("“New door seal”")
        expect(ana.get_by_role("img", name="alarm-3.png")).to_have_js_property("naturalWidth", 1)
        scene.check(ana, "closed")
    write(scene.utility, op.close_alarm(lift, "service", 4))


def test_axe_finds_nothing_serious_on_any_kind_of_page(scene):
    tank, kind = f"tank-{scene.size}", f"dtmi:utility:Tank{scene.size};1"
    receipt = write(
        scene.utility,
        op.register_model(model(kind)),
        op.create_twin(tank, model="Tank", set={"x": 1.0, "y": 2.0}),
        op.create_twin(f"{tank}-2", model="Tank", set={"x": 2.0, "y": 3.0}),
        op.relate(tank, "feeds", f"{tank}-2"),
        op.record(tank, {"level": [(1_700_000_000_000_000 + n * 10**9, n / 2) for n in range(5)]}),
        op.raise_event(tank, "full"),
    )
    asking = op.ask_approval([op.retire_twin(tank)], ["member:maintenance"], "old")
    number = write(scene.utility, asking).events[0].subject
    paths = (
        f"/ /inbox /search?q=tank /twins /twins/{tank} /compare /compare?model=Tank&value=level"
        f" /map /graph /graph?twin={tank} /models /models/{kind} /rules /rules/utility/warranty"
        f" /alarms /approvals /approvals/{number} /blocks /blocks/{receipt.height} /members"
        f" /transactions/{receipt.transaction_id.hex()} /proposals /proposals/1 /no-such-page"
    )
    faults = {}
    with scene.browser_of(scene.utility, "ana") as ana:
        for path in paths.split():
            visit(ana, scene.utility.url + path)
            faults[path] = scene.axe(ana)
        visit(ana, f"{scene.utility.url}/twins/{tank}-2")
        ana.get_by_role("button", name="Verify").first.click()
        expect(dialog(ana)).to_contain_text("Check it yourself")
        faults["verification"] = scene.axe(ana)
        ana.keyboard.press("Escape")
        press(ana, "Log out")
        ana.wait_for_url("**/login")
        faults["login"] = scene.axe(ana)
    assert {path: each for path, each in faults.items() if each} == {}


def test_on_a_devnet_one_switches_to_the_other_member_and_votes(mirrors, tab: Page, tmp_path):
    number = propose(mirrors[0], GrantNamespaces(("dtmi:shared",), "utility"))
    with MirrorRun(mirrors[0].layout, tmp_path / "mirror", "--sign") as trial:
        trial.wait_for(as_admin(mirrors[0], lambda ledger: ledger.linearize()))
        visit(tab, f"{trial.url}/proposals/{number}")
        expect(tab.get_by_role("main")).to_contain_text("It has voted for this proposal")
        with tab.expect_navigation():
            tab.get_by_label("Signing as").select_option("maintenance/admin")
        settle(tab)
        if folder := os.environ.get("TWINLEDGER_TEST_SCREENSHOTS"):
            tab.screenshot(path=f"{folder}/switch.png")
        press(tab, "Vote for…")
        expect(dialog(tab)).to_contain_text("You sign as admin (maintenance)")
        sign(tab, "Vote for it", "has passed")
