"""A real mirror's webhooks, its status and its log of access."""

import asyncio
import json
import signal

import pytest

from tests.support.cli.commands import answer
from tests.support.cli.user import until
from tests.support.mirror.browser import launched, visit
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.mirror.receiving import Receiving, status, write_webhooks
from tests.support.nodes.devnets import running_devnet
from twinledger.client import connect
from twinledger.client import operations as op

KILLS = 5
WRITERS = 4


def test_a_running_mirror_takes_up_a_file_and_reports_a_receiver_that_refuses(served):
    file = served.folder / "webhooks.toml"
    with Receiving() as receiver:
        receiver.replies.append(status(503, retry_after="3600"))
        try:
            write_webhooks(file, {"url": receiver.url, "twins": ["hooked"]})
            height = submit(served.layout, op.create_twin("hooked")).height
            until(lambda: "answered 503" in (served.folder / "status.json").read_text(), "a report")
            report = answer("mirror", "status", *served.where)
            assert (
                f"Webhook erp: 127.0.0.1:{receiver.server_port} answered 503" in report["warnings"]
            )
            assert report["webhooks"][0]["height"] < height
            assert served.metric('mirror_webhook_problem{webhook="erp"}') == 1
            assert receiver.posted[0].event["height"] == height
        finally:
            file.unlink()


@pytest.mark.full
def test_a_running_mirror_reports_what_it_sets_aside_and_sends_it_again_on_command(served):
    def counted(number):
        return served.metric('mirror_webhook_set_aside_events{webhook="small"}') == number

    file = served.folder / "webhooks.toml"
    with Receiving() as receiver:
        receiver.decide = lambda it: 413 if int(it.headers["content-length"]) > 2_000 else 204
        try:
            write_webhooks(file, {"name": "small", "url": receiver.url, "twins": ["wordy"]})
            submit(served.layout, op.create_twin("wordy", set={"note": "x" * 3_000}))
            until(lambda: '"set_aside": 1' in (served.folder / "status.json").read_text(), "it")
            warnings = answer("mirror", "status", *served.where)["warnings"]
            assert "twinledger mirror webhook list" in " ".join(warnings)
            assert counted(1)
            receiver.decide = lambda _: 204
            answer("mirror", "webhook", "resend", "small", "--dir", served.folder)
            until(lambda: counted(0), "an empty list")
            assert [it.event["type"] for it in receiver.accepted] == ["too_large", "twins.updated"]
        finally:
            file.unlink()


@pytest.mark.full
def test_a_mirror_with_a_missing_file_of_webhooks_does_not_start(served, tmp_path):
    mirror = MirrorRun(served.layout, tmp_path / "mirror", "--webhooks", tmp_path / "none.toml")
    with pytest.raises(AssertionError, match=r"CONFIG_INVALID.*none\.toml"):
        mirror.start()


@pytest.mark.full
def test_after_kills_and_a_rebuild_under_load_every_event_was_delivered_in_order(tmp_path):
    async def write(ledger, twin_id):
        await ledger.submit(op.create_twin(twin_id))
        while is_loading:
            receipt = await ledger.submit(op.update_twin(twin_id, increment={"count": 1}))
            versions[twin_id] = receipt.events[0].version

    def kill_and_start(round_):
        before = len(receiver.first_copies())
        receiver.replies.append(status(500))
        until(lambda: len(receiver.first_copies()) > before + 100, "deliveries")
        assert mirror.stop(signal.SIGKILL) == -signal.SIGKILL
        for each in mirror.folder.glob("mirror.sqlite*") if round_ == 2 else ():
            each.unlink()
        mirror.start()

    async def storm():
        nonlocal is_loading
        async with connect(profile=net.layout.profile, identity=net.layout.identity()) as ledger:
            writers = asyncio.gather(*(write(ledger, f"pump-{n}") for n in range(WRITERS)))
            try:
                for each in range(KILLS):
                    await asyncio.to_thread(kill_and_start, each)
            finally:
                is_loading = False
                await writers

    is_loading, versions = True, {}
    with running_devnet(tmp_path / "D") as net, Receiving() as receiver:
        file = write_webhooks(tmp_path / "hooks.toml", {"url": receiver.url, "after": 0})
        options = ("--webhooks", file, "--access-log", tmp_path / "access.jsonl")
        with MirrorRun(net.layout, tmp_path / "mirror", *options) as mirror:
            until(lambda: mirror.metric('mirror_webhook_lag_blocks{webhook="erp"}') == 0, "a start")
            asyncio.run(storm())
            until(lambda: len(receiver.first_copies()) >= sum(versions.values()), "every event")
            assert mirror.stop() == 0
    updates = [each["data"]["updates"][0] for each in receiver.first_copies()]
    for twin_id, version in versions.items():
        delivered = [each["version"] for each in updates if each["twin"] == twin_id]
        assert delivered == [*range(1, version + 1)]
    positions = [(each["origin"]["height"], each["origin"]["index"]) for each in updates]
    assert positions == sorted(positions)
    last = json.loads((tmp_path / "access.jsonl").read_text().splitlines()[-1])
    assert (last["action"], last["webhook"], last["height"]) == (
        "notified",
        "erp",
        positions[-1][0],
    )


@pytest.mark.full
def test_a_signing_mirror_logs_a_page_and_the_proof_that_is_saved_from_it(served, tmp_path):
    height = submit(served.layout, op.create_twin("logged", set={"flow": 1.5})).height
    with MirrorRun(served.layout, tmp_path / "mirror", "--sign") as mirror, launched() as browser:
        mirror.wait_for(height)
        visit(page := browser.new_page(), f"{mirror.url}/twins/logged")
        page.get_by_role("button", name="Verify").first.click()
        with page.expect_download() as download:
            page.get_by_role("button", name="Save as file").click()
        name = download.value.suggested_filename
    lines = [*map(json.loads, (mirror.folder / "access.jsonl").read_text().splitlines())]
    expected = [("read", None), ("read", name), ("export", name)]
    assert [(each["action"], each.get("file")) for each in lines] == expected
    assert {(each["path"], each["address"]) for each in lines} == {("/twins/logged", "127.0.0.1")}
