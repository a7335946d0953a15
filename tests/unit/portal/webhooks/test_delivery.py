"""Bad receivers, and everything that could make a webhook skip an event."""

import asyncio
import json
import logging
import stat
from base64 import b64encode
from contextlib import closing
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.support.certificates.web_certificate import write_certificate
from tests.support.cli.user import WITHIN_S
from tests.support.execution.chain import MAKER
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.receiving import SECRET, Receiving, status, write_webhooks
from tests.support.mirror.story import pruned
from twinledger.client import operations as op
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading import history
from twinledger.portal.webhooks import cursors, receiver
from twinledger.portal.webhooks.dispatcher import Dispatcher
from twinledger.portal.webhooks.runner import backoff_s

pytestmark = pytest.mark.slow


def test_a_receiver_that_is_down_is_asked_ever_less_often_and_then_gets_every_event_in_order(scene):
    courier, pauses = scene.courier(), []
    scene.create("a", "b", "c")
    scene.receiver.replies.append(status(200))
    for _ in range(12):
        scene.receiver.replies.append(status(503))
        pauses.append(scene.deliver(courier))
    assert [2**n / 2 <= pause <= 2**n for n, pause in enumerate(pauses[:9])] == [True] * 9
    assert 150 <= min(pauses[9:]) < max(pauses) <= 300
    assert 150 <= backoff_s(100_000, 0) <= 300
    report = courier.report
    assert (report.delivered, report.failures, report.lag) == (1, len(pauses), 3)
    assert report.problem == f"127.0.0.1:{scene.receiver.server_port} answered 503"
    assert scene.deliver(courier) is None
    assert scene.twins() == ["a", *["b"] * (len(pauses) + 1), "c"]
    assert len(scene.receiver.first_copies()) == 3
    assert courier.report.problem is None


def test_a_slow_receiver_does_not_make_the_mirror_read_its_backlog_again_and_again(
    scene, monkeypatch
):
    def slowly(handler):
        scene.clock_s += 10
        status(204)(handler)

    courier, read = scene.courier(), Mock(wraps=history.updates_in)
    monkeypatch.setattr(history, "updates_in", read)
    scene.create(*(f"pump-{number}" for number in range(20)))
    scene.receiver.replies += [slowly] * 20
    scene.deliver(courier)
    assert len(scene.twins()) == 20
    assert read.call_count < 100


def test_a_redirect_is_not_followed_and_retry_after_holds_up_to_an_hour(scene):
    courier = scene.courier()
    scene.create("a")
    scene.receiver.replies += [
        status(307, location=f"{scene.receiver.url}/other"),
        status(429, retry_after="120"),
        status(503, retry_after="9" * 400),
    ]
    assert scene.deliver(courier) <= 1
    assert courier.report.problem.endswith("answered 307, a redirect, which is not followed")
    assert [scene.deliver(courier) for _ in range(3)] == [120, 3600, None]
    assert [each.path for each in scene.receiver.posted] == ["/hook"] * 4


@pytest.mark.parametrize(
    ("header", "seconds"),
    [("Fri, 01 Jan 2027 00:01:30 GMT", 90), ("Thu, 01 Jan 2026 00:00:00 GMT", 0)]
    + [(each, 0) for each in ("", "-5", "soon", "²", "1 Jan 2027 00:01:30", "1 Jan 99999 0:0")],
)
def test_retry_after_may_be_a_date_or_nonsense(header, seconds):
    assert receiver.retry_after_s(header, datetime(2027, 1, 1, tzinfo=UTC)) == seconds


def test_a_receiver_that_hangs_or_drips_meets_the_deadline(scene, monkeypatch):
    def drip(handler):
        handler.wfile.write(b"HTTP/1.1 200 OK\r\nX: ")
        while not scene.receiver.ended.wait(0.01):
            handler.wfile.write(b"x")

    monkeypatch.setattr(receiver, "DEADLINE_S", 0.1)
    courier = scene.courier()
    scene.create("a")
    scene.receiver.replies += [lambda _: scene.receiver.ended.wait(), drip]
    for _ in range(2):
        assert scene.deliver(courier)
        assert courier.report.problem.endswith("did not answer within 0.1 s")
    assert courier.report.delivered == 0


def test_an_endless_answer_is_cut_off_and_counts_by_its_status(scene, monkeypatch):
    def flood(handler):
        status(200, content_length=str(1 << 60))(handler)
        while True:
            handler.wfile.write(bytes(4096))

    monkeypatch.setattr(receiver, "DEADLINE_S", 3600)
    courier = scene.courier()
    scene.create("a", "b")
    scene.receiver.replies.append(flood)
    assert scene.deliver(courier) is None
    assert scene.twins() == ["a", "b"]


def test_credentials_go_to_the_receiver_and_into_no_report_or_log(scene, caplog, monkeypatch):
    def echo(handler):
        handler.wfile.write(f"{handler.path}\r\n\r\n".encode())

    caplog.set_level(logging.INFO)
    with Receiving() as proxy:
        for name in ("http_proxy", "HTTP_PROXY", "ALL_PROXY"):
            monkeypatch.setenv(name, proxy.url)
        url = scene.receiver.url.replace("//", "//erp:open%2Fsesame@") + "/sesame?key=sesame"
        courier = scene.courier(url=url)
        scene.create("a")
        scene.receiver.replies.append(echo)
        scene.deliver(courier)
        assert not proxy.posted
        (posted,) = scene.receiver.posted
        assert posted.headers["authorization"] == f"Basic {b64encode(b'erp:open/sesame').decode()}"
        assert posted.path == "/hook/sesame?key=sesame"
        assert "RemoteProtocolError" in caplog.text
        assert "sesame" not in f"{caplog.text} {courier.report} {courier.hook}"
        scene.deliver(scene.courier(proxy=proxy.url.removesuffix("/hook")))
        assert [each.path for each in proxy.posted] == [scene.receiver.url]


def test_a_private_authority_must_be_named(scene):
    certificate, key = write_certificate(scene.folder)
    with Receiving((certificate, key)) as secure:
        courier = scene.courier(url=secure.url)
        scene.create("a")
        scene.deliver(courier)
        assert "its certificate is refused (self" in courier.report.problem
        assert scene.deliver(scene.courier(url=secure.url, ca_file=certificate.name)) is None
        assert secure.types == ["twins.updated"]


def test_two_secrets_both_sign_and_may_come_from_a_variable(scene, monkeypatch):
    monkeypatch.setenv("HOOK", f"whsec_{b64encode(bytes(24)).decode()} {SECRET}")
    courier = scene.courier(secret_file=None, secret_variable="HOOK")
    scene.create("a")
    scene.deliver(courier)
    assert len(set(scene.receiver.posted[0].headers["webhook-signature"].split())) == 2


def test_a_lost_right_ends_the_events_that_were_already_read(scene):
    def slowly_and_revoked(handler):
        scene.clock_s += 10
        scene.run(op.revoke_identity("maker/meter"), by=[MAKER])
        status(204)(handler)

    courier = scene.courier(identity="maker/meter")
    for each in "ab":
        scene.run(op.create_twin(each), by=[MAKER])
    scene.receiver.replies.append(slowly_and_revoked)
    assert scene.deliver(courier)
    assert courier.report.problem.startswith("IDENTITY_REVOKED")
    assert scene.twins() == ["a"]
    scene.stop(courier)
    scene.deliver(scene.courier(identity="maker/admin"))
    assert scene.twins() == ["a", "b"]


def test_the_position_outlives_a_changed_entry_and_a_rebuilt_database(scene):
    scene.create("before")
    first = scene.courier()
    scene.create("a")
    scene.deliver(first)
    scene.stop(first)
    assert stat.S_IMODE((scene.folder / "webhooks" / "erp.json").stat().st_mode) == 0o600
    scene.create("b")
    scene.mirrored.writer.clear()
    second = scene.courier(url=f"{scene.receiver.url}/new", events=["updates"])
    assert scene.deliver(second)
    assert second.report.problem.startswith("MIRROR_NOT_READY")
    scene.mirrored.writer.append(scene.mirrored.blocks)
    scene.deliver(second)
    assert scene.twins() == ["a", "b"]


def test_a_webhook_that_is_added_while_the_mirror_copies_misses_nothing_since(scene):
    assert scene.deliver(scene.courier(mirror={"progress": Progress}))
    scene.create("a")
    scene.deliver(scene.courier())  # after a kill
    assert scene.twins() == ["a"]


def test_only_a_new_number_in_after_moves_the_position(scene):
    start = scene.height
    scene.create("a", "b")
    for after in (start + 1, start + 1, None, start):
        courier = scene.courier(after=after)
        scene.deliver(courier)
        scene.stop(courier)
    assert scene.twins() == ["b", "a", "b"]


def test_a_position_that_a_recovery_cut_off_stops_the_webhook_until_after_is_set(scene):
    courier, shared = scene.courier(), scene.height
    scene.create("void")
    scene.deliver(courier)
    scene.stop(courier)
    with Mirrored(scene.folder / "recovered.sqlite") as recovered:
        for block in scene.mirrored.blocks[1 : shared + 1]:
            recovered.append(*block.body.transactions, time_us=block.header.time_us)
        for each in ("a", "b"):
            recovered.run(op.create_twin(each))
        mirror = {"database": recovered.database}
        assert scene.deliver(stuck := scene.courier(mirror=mirror))
        assert stuck.report.problem.startswith("CURSOR_CUT_OFF")
        assert stuck.report.problem.endswith("set `after` to it.")
        scene.deliver(scene.courier(mirror=mirror, after=shared))
    assert scene.twins() == ["void", "a", "b"]
    assert len(scene.receiver.first_copies()) == 3


def test_history_that_the_mirror_lacks_stops_the_webhook(scene):
    start = scene.height
    scene.create("lost", "kept")
    blocks, database = scene.mirrored.blocks, Database.open(scene.folder / "short.sqlite")
    with closing(database), closing(Writer(database, scene.chain.genesis.chain_id)) as writer:
        writer.append([*pruned(*blocks[:-1]), blocks[-1]])
        writer.replace_state(scene.height, scene.mirrored.rows("SELECT * FROM records ORDER BY 1"))
        assert scene.deliver(courier := scene.courier(mirror={"database": database}, after=start))
        assert courier.report.problem.startswith("PRUNED")
        assert f"from height {scene.height} on" in courier.report.problem
        scene.deliver(scene.courier(mirror={"database": database}, after=scene.height - 1))
    assert scene.twins() == ["kept"]


def test_a_cursor_that_is_foreign_damaged_or_unwritable_is_reported(scene):
    file = scene.folder / "webhooks" / "erp.json"
    scene.deliver(scene.courier())
    scene.create("a")
    assert scene.deliver(foreign := scene.courier(mirror={"chain_id": bytes(32)}))
    assert "erp.json is of another ledger" in foreign.report.problem
    stored = file.read_text()
    for text in (stored[:20], json.dumps(json.loads(stored) | {"format": cursors.FORMAT + 1})):
        file.write_text(text)
        assert scene.deliver(damaged := scene.courier())
        assert "erp.json is damaged or of a newer version" in damaged.report.problem
    assert not scene.twins()
    file.write_text(stored)
    file.with_name("erp.json.new").mkdir()
    assert scene.deliver(unwritable := scene.courier()) is None
    assert unwritable.report.problem.startswith("it cannot store its position")
    assert scene.twins() == ["a"]


async def until(holds):
    async with asyncio.timeout(WITHIN_S):
        while not holds():  # noqa: ASYNC110 - other threads make it true
            await asyncio.sleep(0.01)


def mirror_of(scene):
    class Following:
        chain_id, lake = scene.chain.genesis.chain_id, None
        progress = property(lambda _: scene.progress())

    return SimpleNamespace(
        database=scene.mirrored.database,
        follower=Following(),
        now_us=scene.now_us,
        ledger_us=scene.now_us,
        member="",
    )


def test_the_file_is_followed_and_a_hanging_receiver_delays_only_itself(scene, monkeypatch):
    async def read_twice():
        await dispatcher.refresh()
        await dispatcher.refresh()

    async def story(hanging):
        entries = [{"name": "slow", "url": hanging.url}, {"url": scene.receiver.url}]
        write_webhooks(file, *entries)
        await dispatcher.refresh()
        assert dispatcher.reports == ()  # it may be half written
        await dispatcher.refresh()
        scene.create("a")
        await until(lambda: hanging.posted and scene.twins() == ["a"])
        file.write_text("[[webhook]")
        await read_twice()
        assert dispatcher.problem.startswith(f"The webhooks stay as they were: {file}")
        scene.create("b")
        await until(lambda: scene.twins() == ["a", "b"])
        assert len(hanging.posted) == 1
        write_webhooks(file, entries[0] | {"url": f"{hanging.url}/mended"})
        await read_twice()
        assert (dispatcher.problem, [each.name for each in dispatcher.reports]) == (None, ["slow"])
        await until(lambda: len(hanging.posted) == 3)
        assert hanging.posted[1].id == hanging.posted[0].id

    monkeypatch.setattr(receiver, "DEADLINE_S", 3600)
    file = scene.folder / "webhooks.toml"
    dispatcher = Dispatcher(mirror_of(scene), scene.folder, None, "")
    with Receiving() as hanging:
        hanging.replies.append(lambda _: hanging.ended.wait())
        try:
            scene.runner.run(story(hanging))
        finally:
            scene.runner.run(dispatcher.close())


def test_a_webhook_that_has_lost_its_position_stops_until_after_is_set(scene):
    async def start_mirror_until(holds):
        dispatcher = Dispatcher(mirror_of(scene), scene.folder, None, "")
        try:
            await dispatcher.refresh()
            await until(lambda: holds(*dispatcher.reports))
            return dispatcher.reports[0]
        finally:
            await dispatcher.close()

    file, delivered_height = scene.folder / "webhooks.toml", scene.height
    write_webhooks(file, {"url": scene.receiver.url})
    scene.create("unsent")
    report = scene.runner.run(start_mirror_until(lambda report: report.problem))
    assert "has no position" in report.problem
    assert "Set `after`" in report.problem
    assert (scene.twins(), cursors.load(scene.folder / "webhooks" / "erp.json")) == ([], None)
    write_webhooks(file, {"url": scene.receiver.url, "after": delivered_height})
    scene.runner.run(start_mirror_until(lambda report: report.delivered))
    assert scene.twins() == ["unsent"]
