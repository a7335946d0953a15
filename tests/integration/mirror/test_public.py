"""The public pages of a real mirror: their process, their proofs, and a browser."""

# ruff: noqa: F811 - imported fixtures

import signal
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.certificates.web_certificate import write_certificate
from tests.support.cli.commands import answer
from tests.support.cli.user import WITHIN_S, until
from tests.support.mirror import products
from tests.support.mirror.browser import PHONE, chromium, scrolls_sideways, tab, watched  # noqa: F401
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.mirror.public_site import Site, get, status_at
from tests.support.nodes.devnets import running_devnet
from tests.support.nodes.single_node import free_address
from twinledger.client import connect_sync
from twinledger.client import operations as op
from twinledger.core.proofs.verify import verify
from twinledger.mirror.following.status_file import read_running
from twinledger.portal.public import settings


def problem_in(folder: Path) -> str:
    running = read_running(folder)
    return (running and running.outputs and running.outputs.public_problem) or ""


def status_of(mirror: MirrorRun) -> dict:
    """In a thread, because the browser's event loop runs in this one."""
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(answer, "mirror", "status", *mirror.where).result()


def server_of(mirror: MirrorRun) -> psutil.Process:
    (child,) = psutil.Process(read_running(mirror.folder).pid).children()
    return child


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("public")
    with running_devnet(folder / "D") as net, MirrorRun(net.layout, folder / "mirror") as mirror:
        layout = net.layout
        with connect_sync(profile=layout.profile, identity=layout.identity(None)) as ledger:
            site = Site(mirror, ledger, products.settings_of(ledger.chain_id, free_address()))
            site.write(*products.models(), *products.pack("pack-7"), *products.pack("pack-8"))
            site.publish()
            until(lambda: status_at(site.url("pack-7")) == 200, f"a page; see {mirror.log}")
            yield site


def test_settings_that_appear_start_a_server_whose_proof_verifies_and_leaks_nothing(site: Site):
    page, document = (get(site.url("pack-7") + suffix) for suffix in ("", ".json"))
    proof = get(document.json()["proof"]).content
    twins = verify(proof, site.ledger.chain_id).as_json()["facts"]["twins"]
    assert [twin["id"] for twin in twins] == ["pack-7", "pack-7-fuse", "pack-7-m1"]
    markup = page.content.partition(b"</style>")[2].partition(b"<script")[0]
    assert b"hidden" not in markup.replace(b'hidden=""', b"").lower()
    assert b"hidden" not in (document.content + proof).lower()
    assert document.json()["stale"] is False
    until(lambda: status_of(site.mirror)["public_url"] == site.settings.base_url, "the status")
    assert "twinledger verifier" in get(f"{site.settings.base_url}/verifier.html").text


@pytest.mark.full
def test_verify_proves_what_a_page_shows_although_the_twin_has_changed_since(site: Site, tab: Page):
    tab.set_viewport_size(PHONE)
    tab.goto(site.url("pack-8"))
    expect(tab.locator("dl").first).to_contain_text(products.MARKUP)
    assert not scrolls_sideways(tab)
    site.write(op.update_twin("pack-8", set={"soh": 12.0}))
    until(lambda: "health 12 %" in get(site.url("pack-8")).text, "the new value")
    tab.get_by_role("button", name="Verify").click()
    expect(tab.locator("#verify-result:not([data-state=working]) h3")).to_be_visible()
    result = tab.locator("#verify-result")
    assert result.get_attribute("data-state") == "proven", result.inner_text()
    assert tab.context.cookies() == []


@pytest.mark.full
def test_verify_proves_every_type_of_value_and_a_retirement(site: Site, tab: Page):
    values = {"none": None, "empty": "", "year": 2019.0, "tiny": -1.234567891e-9, "huge": 1e300}
    values |= {"lines": " a\r\nb\u202e\t ", "long": "x" * 99, "raw": b"\0", "nothing": []}
    values |= {"list": [1, [2], "x"], "map": {"\u202e": None}, "many": [*range(13)]}
    odd = settings.Publication(model="Odd", values=tuple(f"reported/{it}" for it in values))
    site.publish(publications=(*products.PUBLICATIONS, odd))
    site.write(
        op.create_twin("odd 1/2", model="Odd", set=values, observed_at=products.SAMPLED_US),
        op.retire_twin("odd 1/2", successor="pack-7"),
    )
    until(lambda: status_at(site.url("odd_.201_.2F2")) == 200, "its page")
    tab.goto(site.url("odd_.201_.2F2"))
    tab.get_by_role("button", name="Verify").click()
    expect(tab.locator("#verify-result:not([data-state=working]) h3")).to_be_visible()
    result = tab.locator("#verify-result")
    assert result.get_attribute("data-state") == "proven", result.inner_text()
    tab.eval_on_selector("header .warning", "banner => banner.remove()")
    tab.get_by_role("button", name="Verify").click()
    expect(result).to_contain_text("is retired, which the proof shows", timeout=WITHIN_S * 1_000)


@pytest.mark.full
def test_verify_proves_a_decimal_comma_and_alone_loads_the_script(site: Site, chromium: Browser):
    with chromium.new_context(locale="de-DE") as context, watched(context.new_page()) as page:
        addresses: list[str] = []
        page.on("request", lambda each: addresses.append(each.url))
        page.goto(site.url("pack-7"))
        assert page.title().startswith("Batterie, Gesundheitszustand 83,3 %")
        assert addresses == [site.url("pack-7")]
        page.get_by_role("button", name="Verify").click()
        expect(page.locator("#verify-result h3")).to_have_text(
            "The record is genuine", timeout=WITHIN_S * 1_000
        )


@pytest.mark.full
def test_labels_get_a_notice_after_the_last_model_is_withdrawn(site: Site):
    site.publish(publications=(), has_old_labels=True)
    until(lambda: status_at(site.url("pack-7")) == 404, "the notice")
    site.publish(has_old_labels=False)
    until(lambda: status_at(site.url("pack-7")) is None, "the port to close")
    site.publish(publications=products.PUBLICATIONS)
    until(lambda: status_at(site.url("pack-7")) == 200, "the page to return")


@pytest.mark.full
def test_without_javascript_only_verify_is_missing(site: Site, chromium: Browser):
    with (
        chromium.new_context(java_script_enabled=False, locale="de-CH") as context,
        watched(context.new_page()) as page,
    ):
        page.goto(site.url("pack-7"))
        assert page.title().startswith("Batterie, Gesundheitszustand 83.3 %, Rückruf: no")
        expect(page.get_by_role("button")).to_have_count(0)
        page.get_by_text("Check it without this site").click()
        with page.expect_download() as download:
            page.get_by_role("link", name="the proof").click()
        assert download.value.suggested_filename == "pack-7.proof"
        page.get_by_role("link", name="Module pack-7-m1").click()
        assert page.url == site.url("pack-7-m1")


@pytest.mark.full
def test_a_withdrawn_page_goes_and_a_damaged_file_publishes_nothing(site: Site):
    site.publish(withdrawn={"pack-8"})
    until(lambda: status_at(site.url("pack-8")) == 404, "the page to go")
    path = site.mirror.folder / settings.FILE_NAME
    whole = path.read_bytes()
    path.write_bytes(whole[:-9])
    until(lambda: "public.json" in problem_in(site.mirror.folder), "the report")
    assert status_at(site.url("pack-7")) is None
    path.write_bytes(whole)
    until(lambda: status_at(site.url("pack-7")) == 200, "the page to return")


@pytest.mark.full
def test_a_port_that_cannot_be_used_is_reported_and_the_mirror_goes_on(site: Site):
    folder, original = site.mirror.folder, site.settings
    with socket.create_server(("127.0.0.1", 0)) as taken:
        site.publish(listen=f"127.0.0.1:{taken.getsockname()[1]}")
        until(lambda: site.settings.listen in problem_in(folder), "the report")
        assert problem_in(folder) in " ".join(status_of(site.mirror)["warnings"])
        assert problem_in(folder) in [line["message"] for line in site.mirror.logged()]
    until(lambda: status_at(site.url("pack-7")) == 200, "the port that is free now")
    site.publish(listen=original.listen.replace("127.0.0.1", "0.0.0.0"))
    until(lambda: "need a TLS certificate" in problem_in(folder), "the refusal of plain HTTP")
    site.publish(listen=original.listen, company="maker")
    until(lambda: "for the company maker" in problem_in(folder), "the refusal of the settings")
    assert site.mirror.get("/readyz")[0] == 200
    site.publish(company="utility")
    until(lambda: status_at(site.url("pack-7")) == 200, "the page to return")


@pytest.mark.full
def test_pages_are_served_with_tls_once_there_is_a_certificate(site: Site, tmp_path: Path):
    certificate, key = write_certificate(tmp_path)
    site.publish(tls_certificate=certificate, tls_key=key)
    until(lambda: status_of(site.mirror)["public_url"] == site.settings.base_url, "the new address")
    assert site.url("pack-7").startswith("https://")
    assert get(site.url("pack-7"), str(certificate)).status_code == 200
    site.publish(tls_certificate=None, tls_key=None)
    until(lambda: status_at(site.url("pack-7")) == 200, "the page to return")


@pytest.mark.full
def test_the_server_is_restarted_and_ends_with_a_killed_mirror(site: Site):
    first = server_of(site.mirror)
    first.kill()
    until(lambda: "ended with status -9" in site.mirror.log.read_text(), "the report")
    until(lambda: status_at(site.url("pack-7")) == 200, "a new server")
    second = server_of(site.mirror)
    assert "mirror.sqlite" not in " ".join(second.cmdline())
    site.mirror.stop(signal.SIGKILL)
    until(lambda: status_at(site.url("pack-7")) is None, "the server to end")
    site.mirror.start()
    until(lambda: status_at(site.url("pack-7")) == 200, "a server that starts with its mirror")
    third = server_of(site.mirror)
    assert site.mirror.stop() == 0
    assert not third.is_running()
    site.mirror.start()
