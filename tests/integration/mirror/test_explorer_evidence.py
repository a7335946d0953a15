"""Download evidence in a real browser, and the same file by REST."""

# ruff: noqa: F811 - imported fixtures

import json
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.support.execution.ruling import adopted, definition
from tests.support.mirror.acting import aside, companies, dialog, log_in, press, write
from tests.support.mirror.browser import PHONE, chromium, scrolls_sideways, tab  # noqa: F401
from tests.support.mirror.signing import SigningMirror
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.proofs.verify import verify

pytestmark = pytest.mark.full

MARCH_US = 1_772_323_200_000_000


@pytest.fixture(scope="module")
def mirror(tmp_path_factory) -> Iterator[SigningMirror]:
    with companies(tmp_path_factory.mktemp("evidence"), 1, protocol=1) as (mirror,):
        aside(mirror.person, "clerk")
        pack = op.create_twin("pack-7", set={"soh": 100, "co2": 4107, "price": 9})
        cell = op.create_twin("cell-1", set={"soh": 99})
        write(mirror, pack, cell, op.relate("pack-7", "contains", "cell-1"))
        write(mirror, op.update_twin("pack-7", set={"soh": 83}))
        write(mirror, op.raise_event("pack-7", "hot", 61))
        rule = definition("when telemetry.heat > 8 then raise warm", "cold", 'twin "box-5"')
        write(
            mirror,
            op.create_twin("box-5"),
            *adopted(rule, mirror.member),
        )
        for minute, heat in enumerate((5.0, 12.5, 5.0)):
            write(mirror, op.record("box-5", {"heat": [(MARCH_US + minute * MINUTE_US, heat)]}))
        yield mirror


def test_the_file_comes_only_after_what_it_discloses(mirror, tab: Page):
    log_in(tab, mirror, "clerk", "/twins/pack-7")
    press(tab, "Download evidence")
    for name in ("soh", "co2", "price"):
        dialog(tab).get_by_role("checkbox", name=name).uncheck()
    press(dialog(tab), "Show what it discloses")
    expect(dialog(tab).get_by_role("alert")).to_contain_text("choose at least one value")
    for name in ("soh", "With its parts"):
        dialog(tab).get_by_role("checkbox", name=name).check()
    dialog(tab).get_by_label("From").fill("2020-01-01T00:00")
    press(dialog(tab), "Show what it discloses")
    expect(dialog(tab)).to_contain_text("2 twins: cell-1 and pack-7")
    expect(dialog(tab)).to_contain_text("The creation: the same transaction has values")
    tab.set_viewport_size(PHONE)
    assert not scrolls_sideways(tab)
    link = dialog(tab).get_by_role("link", name="the verifier")
    expect(link).to_have_attribute("href", "/verifier.html")
    with tab.expect_download() as download:
        dialog(tab).get_by_role("button", name="Download").click()
    assert download.value.suggested_filename == "pack-7-evidence.proof"
    chain_id = bytes.fromhex(dialog(tab).locator("pre").inner_text())
    facts = verify(download.value.path().read_bytes(), chain_id).claim.facts
    courses = [[point["value"] for point in each["points"]] for each in facts["values"]]
    assert courses == [[99], [100, 83]]
    press(dialog(tab), "Back")
    expect(dialog(tab).get_by_role("checkbox", name="price")).not_to_be_checked()


def test_a_route_gives_the_notes_or_the_file_with_what_is_left_out(mirror, tab: Page):
    log_in(tab, mirror, "clerk")
    address = f"{mirror.url}/api/v1/twins/pack-7/evidence?values=soh,co2&to=now%2B1h"
    notes = tab.request.get(address).json()
    assert sorted(notes) == ["choices", "discloses", "left_out"]
    answer = tab.request.get(f"{address}&format=proof")
    assert json.loads(answer.headers["twinledger-warnings"]) == notes["left_out"] != []
    chain_id = bytes.fromhex(tab.request.get(f"{address}&proof=true").json()["proof"]["chain_id"])
    assert verify(answer.body(), chain_id).claim.facts["discloses"] == notes["discloses"]
    assert tab.request.get(f"{address}&values=sho").status == 404


def test_the_dialog_and_the_route_offer_the_evidence_for_an_alarm(mirror, tab: Page):
    log_in(tab, mirror, "clerk", "/twins/box-5")
    press(tab, "Download evidence")
    press(dialog(tab), "Show who had it")
    expect(dialog(tab)).to_contain_text("1 minute, peak 12.5")
    with tab.expect_download() as download:
        dialog(tab).get_by_role("button", name="Download").click()
    chain_id = bytes.fromhex(dialog(tab).locator("pre").inner_text())
    answer = tab.request.get(f"{mirror.url}/api/v1/twins/box-5/evidence?alarm=warm&format=proof")
    one, other = (
        verify(it, chain_id) for it in (download.value.path().read_bytes(), answer.body())
    )
    assert one.summary[0] == other.summary[0]
