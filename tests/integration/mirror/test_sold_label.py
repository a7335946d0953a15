"""A sold twin's label in a browser, on a ledger that requires models."""

# ruff: noqa: F811 - imported fixtures

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.support.cli.commands import answer
from tests.support.cli.user import WITHIN_S, until
from tests.support.mirror import products
from tests.support.mirror.browser import PHONE, chromium, scrolls_sideways, tab  # noqa: F401
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.mirror.public_site import Site, get, status_at
from tests.support.nodes.devnets import running_devnet
from tests.support.nodes.single_node import free_address
from twinledger.client import connect_sync

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def sold(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Yields the label's address, once the buyer has chosen a value for it."""
    folder = tmp_path_factory.mktemp("sold")
    with (
        running_devnet(folder / "D", 2) as net,
        MirrorRun(net.layout, folder / "mirror") as mirror,
        connect_sync(profile=net.layout.profile, identity=net.layout.identity(None)) as ledger,
    ):
        site = Site(mirror, ledger, products.settings_of(ledger.chain_id, free_address()))
        site.write(*products.models(), *products.pack("pack"))
        site.publish()
        buyer, seller = net.layout.nodes[1].member, ("--devnet", net.layout.path)
        as_buyer, key = (*seller, "--as", f"{buyer}/admin"), net.layout.key_file(f"{buyer}/admin")
        answer("consortium", "propose", "rules", "require_models=1", *seller)
        answer("consortium", "vote", "1", "--approve", *as_buyer)
        answer("access", "transfer", "pack", buyer, "--also-sign", key, *seller)
        document = site.url("pack") + ".json"
        until(lambda: status_at(document) and not get(document).json()["published"], "the sale")
        answer("publish", "labels", "Pack", "--values", "recall", "--yes", *as_buyer)
        until(lambda: get(document).json()["owner"] == buyer, "the buyer's choice")
        assert ledger.twins.get(f"label-choice.{buyer}").model == f"dtmi:{buyer}:LabelChoice;1"
        yield site.url("pack")


def test_it_proves_the_buyers_choice_and_leads_to_the_visitors_explorer(sold: str, tab: Page):
    tab.set_viewport_size(PHONE)
    tab.goto(sold)
    assert tab.title() == "Battery pack, no recall"
    tab.get_by_role("button", name="Verify").click()
    expect(tab.locator("#verify-result h3")).to_have_text(
        "The record is genuine", timeout=WITHIN_S * 1_000
    )
    explorer = f"{sold.partition('/p/')[0]}/explorer"
    tab.route(f"{explorer}/*", lambda route: route.fulfill(body="an explorer"))
    tab.get_by_text("Take over this item").click()
    tab.get_by_label("explorer").fill(f"{explorer}/")
    assert not scrolls_sideways(tab)
    tab.get_by_role("button", name="Continue there").click()
    tab.wait_for_url(f"{explorer}/scan?twin=pack")
    tab.goto(sold)
    expect(tab.get_by_label("explorer")).to_have_value(explorer)
