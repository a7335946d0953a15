"""Approvals, fleet rules, relationship properties and proposals, in a real browser."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

import pytest
import requests
from playwright.sync_api import Page, expect

from tests.support.execution.ruling import adopted
from tests.support.mirror.browser import (  # noqa: F401 - fixtures
    LAPTOP,
    PHONE,
    chromium,
    scrolls_sideways,
    tab,
    visit,
)
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.nodes.devnets import running_devnet
from twinledger.client import connect_sync
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.core.consortium.governance.changes import ChangeRules
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission

# The SDK warns the seller of the rules that its sales would end.
pytestmark = [
    pytest.mark.full,
    pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning"),
]

MARKUP = "<img src=x onerror=hit()> end of life"
PAGES = {
    "/": "Waiting for you: ",
    "/approvals": "Transfer the twin pack-7 to utility",
    "/approvals?show=waiting": MARKUP,
    "/approvals/1": "would no longer bind pack-7",
    "/approvals/1?from=0": "Others keep the rights that they have to it",
    "/approvals/1?from=1": "This mirror signs for nobody",
    "/approvals/2": "executed",
    "/approvals/3": "The node gives the reason VERSION_MISMATCH",
    "/approvals/4": "It can no longer be executed",
    "/twins/pack-7": "Waiting for approval",
    "/twins/pack-8": "That holds for all twins of this kind that {other} owns",
    "/transactions/{executing}": "Approval 2 was executed.linked: pack-8",
    "/blocks/{deferring}": "Approval 3 was tried, and changed nothing",
    "/members": "under protocol 3",
    "/proposals": MARKUP,
    "/proposals/1": "The limit of signers of a transaction changes from",
}


def fill(mirror: MirrorRun) -> dict[str, Any]:
    """The other member asks the mirror's own, `utility`, for four approvals."""
    layout = mirror.layout
    (other,) = set(layout.members) - {"utility"}
    with (
        connect_sync(profile=layout.profile, identity=layout.identity("utility/admin")) as own,
        connect_sync(profile=layout.profile, identity=layout.identity(f"{other}/admin")) as seller,
    ):

        def ask(*operations: op.Operation) -> None:
            seller.submit(op.ask_approval(operations, ["member:utility"], MARKUP))

        def approve(number: int) -> Any:
            mirror.wait_for(own.linearize())
            approval = requests.get(f"{mirror.url}/api/v1/approvals/{number}", timeout=60).json()
            return own.submit(op.approve(number, bytes.fromhex(approval["hash"])))

        ids = ("pack-7", "pack-8", "pack-9", "cell-1")
        seller.submit(
            *(op.create_twin(each, model=each[:4].title(), set={"soh": 80}) for each in ids),
        )
        seller.submit(
            *adopted(parse_rule('rule floor for model "Pack" require soh > 0'), other),
            op.put_fleet_rule("Pack", op.rule("everyone", [Permission.READ], path="reported/soh")),
            op.admit_identity(f"{other}/dora", SigningKey.generate().public_key, Role.DELEGATE),
        )
        ask(op.transfer_twin("pack-7", "utility"), op.update_twin("pack-7", set={"sold": True}))
        ask(op.relate("pack-8", "contains", "cell-1", properties={"slot": 3, "note": MARKUP}))
        ask(op.retire_twin("cell-1", expected_version=9))
        ask(op.transfer_twin("pack-9", "utility"))
        late = op.update_twin(
            "pack-8", set={"soh": 79}, observed_at=time.time_ns() // 1000, unless_late=True
        )
        seller.submit(op.retire_twin("pack-9"), late)
        plan = own.consortium().plan(ChangeRules((), (("max_authors", 9),)))
        own.submit(op.propose(plan.ground, plan.change, reason=MARKUP))
        executing, deferring = approve(2), approve(3)
    mirror.wait_for(deferring.height)
    return {
        "other": other,
        "executing": executing.transaction_id.hex(),
        "deferring": deferring.height,
    }


@pytest.fixture(scope="module")
def site(tmp_path_factory) -> Iterator[tuple[MirrorRun, dict[str, Any]]]:
    folder = tmp_path_factory.mktemp("agreements")
    # Playwright may already run an event loop in this thread.
    with ThreadPoolExecutor(1) as aside, ExitStack() as stack:
        devnet = ExitStack()
        stack.callback(lambda: aside.submit(devnet.close).result())
        running = running_devnet(folder / "D", 2)
        layout = aside.submit(devnet.enter_context, running).result().layout
        mirror = stack.enter_context(MirrorRun(layout, folder / "mirror"))
        yield mirror, aside.submit(fill, mirror).result()
    assert [line for line in mirror.logged() if line["level"] == "error"] == []


def test_every_page_says_what_happened_shows_reasons_as_text_and_fits_a_phone(site, tab: Page):  # noqa: F811
    mirror, names = site
    for path, text in PAGES.items():
        tab.set_viewport_size(PHONE)
        visit(tab, mirror.url + path.format(**names))
        expect(tab.get_by_role("main")).to_contain_text(text.format(**names))
        assert not tab.locator("main img").count(), path
        assert not scrolls_sideways(tab), path


def test_an_approval_its_update_and_a_relationship_with_properties_are_proven(site, tab: Page):  # noqa: F811
    mirror, _ = site
    visit(tab, f"{mirror.url}/twins/pack-8")
    expect(tab.get_by_role("main")).to_contain_text("with approval")
    expect(tab.get_by_role("main")).to_contain_text("only if not late")
    buttons = tab.get_by_role("button", name=f"cell-1 (note: {MARKUP}, slot: 3)")
    expect(buttons).to_have_count(2)  # in the history, and among the connections
    for button in (*buttons.all(), tab.get_by_role("button", name="Verify the whole twin")):
        button.click()
        expect(tab.get_by_role("dialog").get_by_role("heading")).to_have_text("Proven")
        tab.get_by_role("button", name="Close").click()
    visit(tab, f"{mirror.url}/approvals/2")
    tab.get_by_role("button", name="Verify").click()
    expect(tab.get_by_role("dialog").get_by_role("heading")).to_have_text("Proven")
    expect(tab.get_by_role("dialog")).to_contain_text("holds the signature of each of them")
