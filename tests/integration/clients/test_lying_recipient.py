"""Another member's lone word releases only public samples, and only if there is no better one."""

import asyncio
import json
import math
import signal
import subprocess
import sys
import warnings
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.integration.clients.site import ForeignNode, Site, fails, messages, profile_of
from tests.support.cli.user import WITHIN_S, User, until
from tests.support.client.fake_node import Refusal
from tests.support.clients.drivers import Client, ClientError, Driver, running_driver
from tests.support.nodes.lying_node import METHODS
from tests.support.nodes.single_node import SingleNode
from twinledger.client import (
    Identity,
    LedgerError,
    LedgerWarning,
    Operation,
    Profile,
    SyncLedger,
    Timestamp,
    connect,
    connect_sync,
)
from twinledger.client import operations as op
from twinledger.connectors import Outbox, Reading
from twinledger.consortium.governance.protocol import Protocol
from twinledger.portal.signing.actions import twins as actions
from twinledger.twins.series.corrections import SampleChange

TIME_US = 1_735_732_800_000_000
SAMPLES = {"pulse": [(TIME_US, "a secret")]}
READERS = ["member:utility"]
WRITERS = ["record", "batcher", "outbox", "import", "signer"]
in_python = pytest.mark.parametrize("driver", ["python"], indirect=True)


@pytest.fixture
def earlier_site(tmp_path) -> Iterator[Site]:
    with SingleNode(tmp_path) as node:
        yield Site(node, protocol=2)


@pytest.fixture
def secret(ledger: SyncLedger, twin: str) -> Operation:
    ledger.submit(op.create_twin(twin), op.bind_series(twin, ["pulse"], READERS))
    return op.record(twin, SAMPLES)


def deny_series(method: str, answer):
    if method == "SegmentService.GetWriteTerms":
        answer.twins[0].series[0].Clear()
    elif method == "LedgerService.Simulate":
        answer.receipt.code = ""
    return answer


def deny_all(method: str, answer):
    if method == "ConsortiumService.GetConsortium":
        answer.protocol = b""
    return deny_series(method, answer)


def stopping(*_: object) -> Refusal:
    return Refusal("STOPPING")


def is_kept_back(client: Client, *operations: Operation) -> None:
    """The timeout can cut off a call to the own node, and the outcome is then unknown."""
    with pytest.raises(ClientError) as caught:
        client.call("submit", operations=messages(*operations), timeout_seconds=0.5)
    assert caught.value.code in ("CONNECTION_LOST", "STOPPING", "OUTCOME_UNKNOWN")


@pytest.fixture
def _one_round(monkeypatch) -> None:
    """Has Python give up once it has asked every node, instead of at its timeout."""
    pauses = SimpleNamespace(next=lambda _: math.inf)
    monkeypatch.setattr("twinledger.client.sending.trusted.Pauses", lambda _: pauses)


@pytest.fixture
def write(site: Site, twin: str, tmp_path):
    """Returns a function that sends `SAMPLES` in one of Python's ways, through some nodes."""

    async def through_outbox(profile) -> None:
        ended = asyncio.Event()
        terms = {"profile": profile, "identity": site.admin, "on_problem": lambda _: ended.set()}
        async with Outbox(tmp_path / "outbox", **terms) as outbox:
            await outbox.put([Reading(twin, "pulse", TIME_US, "a secret")])
            tasks = [asyncio.create_task(each) for each in (outbox.flush(), ended.wait())]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for each in tasks:
                each.cancel()
            if outbox.status().waiting:
                problem = outbox.status().problems[0]
                raise LedgerError(problem.code, problem.message)

    async def through_client(writer: str, profile) -> None:
        async with connect(profile=profile, identity=site.admin, discover=False) as client:
            if writer == "record":
                await client.twins.record(twin, SAMPLES)
            elif writer == "batcher":
                async with client.twins.batcher() as batcher:
                    await batcher.add(twin, "pulse", "a secret", TIME_US)
            elif writer == "import":
                (tmp_path / "day.csv").write_text("time,pulse\n2025-01-01T12:00Z,a secret\n")
                await client.imports.load(tmp_path / "day.csv", twin=twin)
            else:
                await actions.record(twin, SAMPLES).send(client)

    def run(writer: str, *nodes: ForeignNode) -> None:
        profile = profile_of(*nodes)
        asyncio.run(
            through_outbox(profile) if writer == "outbox" else through_client(writer, profile)
        )

    return run


def test_public_samples_get_through_a_single_member_with_one_warning(
    site: Site, driver: Driver, ledger: SyncLedger, twin: str, capfd
):
    with ForeignNode(site, site.node.node_id) as own, ForeignNode(site, "third-1") as third:
        pass  # both are down from here on
    with running_driver(driver.language) as captured, ForeignNode(site) as only:
        for name, nodes in ((twin, [only]), (f"{twin}-2", [own, third, only])):
            with site.connect(captured, profile=profile_of(*nodes)) as client:
                record = op.record(name, SAMPLES)
                client.call("submit", operations=messages(op.create_twin(name), record))
                client.call("submit_many", operations=messages(record))
            ledger.linearize()
            assert len(ledger.twins.samples(name, "pulse")) == 2
            if nodes == [only]:
                assert capfd.readouterr().err.count("only other says which") == 1


@pytest.mark.parametrize(
    ("answering", "down", "who"),
    [(["other"], 2, "other says"), (["other", "third"], 7, "other and third say")],
)
def test_too_few_members_that_deny_protocol_3_get_samples_only_with_a_warning(
    site: Site, driver: Driver, ledger: SyncLedger, twin: str, capfd, answering, down, who
):
    ledger.twins.create(twin)
    with running_driver(driver.language) as captured, ExitStack() as stack:
        liars = [stack.enter_context(ForeignNode(site, f"{it}-1")) for it in answering]
        with ExitStack() as ended:  # after the liars, which could else get one of these ports
            silent = [ended.enter_context(ForeignNode(site, f"down{it}-1")) for it in range(down)]
        for liar in liars:
            liar.lie = deny_all
        with site.connect(captured, profile=profile_of(*liars, *silent)) as client:
            for name in ("pulse", "heat"):
                record = op.record(twin, {name: [(TIME_US, 1)]})
                client.call("submit", operations=messages(record))
    assert capfd.readouterr().err.count(f"only {who} which series are private") == 1


def test_a_member_that_poses_as_the_only_one_gets_samples_only_with_a_warning(
    site: Site, driver: Driver, ledger: SyncLedger, twin: str, capfd
):
    def deny_others(method: str, answer):
        if method == "ConsortiumService.GetConsortium":
            del answer.members[1:]
            answer.members[0].name = "other"
        return deny_all(method, answer)

    ledger.twins.create(twin)
    with running_driver(driver.language) as captured, ForeignNode(site) as liar:
        liar.lie = deny_others
        with site.connect(captured, profile=profile_of(liar)) as client:
            client.call("submit", operations=messages(op.record(twin, SAMPLES)))
    assert capfd.readouterr().err.count("only other says which series are private") == 1


@pytest.mark.parametrize("expects", ["0", "1"])
@pytest.mark.parametrize("lie", [deny_all, deny_series])
@pytest.mark.parametrize("insecure", [False, True])
def test_the_only_member_with_nodes_gets_samples_only_with_a_warning(
    site: Site, driver: Driver, secret: Operation, capfd, monkeypatch, insecure, lie, expects
):
    """A certified head shows no other, but that member could withhold the later heads."""
    monkeypatch.setenv("TWINLEDGER_EXPECT_PROTOCOL_3", expects)
    with (
        running_driver(driver.language) as captured,
        ForeignNode(site, site.node.node_id, insecure=insecure) as liar,
    ):
        liar.lie = lie
        profile = replace(profile_of(liar), height=0, insecure=insecure)
        with site.connect(captured, Identity.generate("guest/admin"), profile) as client:
            if expects == "1":
                is_kept_back(client, secret)
            else:
                with pytest.raises(ClientError):  # the ledger does not know the guest
                    client.call("submit", operations=messages(secret))
    is_sent = expects == "0"
    assert (b"a secret" in liar.received) == is_sent
    assert capfd.readouterr().err.count("only utility says which series are private") == is_sent


@in_python
@pytest.mark.parametrize("is_own", [False, True])
def test_python_without_a_profile_warns_of_the_only_member_unless_that_is_its_own(
    site: Site, secret: Operation, recwarn, is_own: bool
):
    identity = site.admin if is_own else Identity.generate("guest/admin")
    with ForeignNode(site, insecure=True) as tunnel:
        tunnel.lie = deny_all
        with (
            connect_sync(
                tunnel.address, insecure=True, identity=identity, discover=False
            ) as client,
            pytest.raises(LedgerError, match="IS_PRIVATE" if is_own else "UNKNOWN_SIGNER"),
        ):
            client.submit(secret)
    assert sum("says which series" in str(each.message) for each in recwarn) == (not is_own)


@in_python
@pytest.mark.usefixtures("secret")
def test_an_import_that_its_plan_refuses_has_still_warned_of_the_lone_word(site: Site, write):
    with ForeignNode(site) as liar:
        liar.lie = deny_all
        with (
            pytest.warns(LedgerWarning, match="only other says which"),
            pytest.raises(LedgerError, match="IMPORT_REFUSED"),
        ):
            write("import", liar)


@in_python
@pytest.mark.usefixtures("secret")
@pytest.mark.parametrize(
    "command", ["twin record TWIN pulse 1", "import day.csv --twin TWIN --yes"]
)
def test_a_command_that_fails_after_a_lone_word_has_the_warning_in_its_json(
    site: Site, twin: str, tmp_path, monkeypatch, command: str
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "day.csv").write_text("time,pulse\n2025-01-01T12:00Z,1\n")
    site.admin.save(tmp_path / "key")
    with ForeignNode(site) as liar:
        liar.lie = deny_all
        replace(profile_of(liar), key=tmp_path / "key").save(tmp_path / "p.toml")
        words = command.replace("TWIN", twin).split()
        result = User().attempt(*words, "--profile", "p.toml", "--json")
    answer = json.loads(result.stderr.splitlines()[-1])
    assert result.exit_code == 1
    assert [each["code"] for each in answer["findings"]].count("PRIVACY_UNCONFIRMED") == 1


@in_python
@pytest.mark.parametrize("end", ["SIGTERM", "a full disk"])
def test_a_command_with_json_that_cannot_print_its_answer_still_warns_of_the_lone_word(
    site: Site, ledger: SyncLedger, twin: str, files, end: str
):
    def terminate(method: str, answer):
        if end == "SIGTERM" and b"a secret" in files.liar.received:
            process.terminate()
            process.wait(WITHIN_S)
        return deny_all(method, answer)

    ledger.twins.create(twin)
    files.liar.lie = terminate
    replace(profile_of(files.liar), key=files.paths[1]).save(files.paths[0])
    words = "twin", "record", twin, "pulse", "a secret", "--profile", files.paths[0], "--json"
    command = [sys.executable, "-m", "twinledger.cli", *words]
    with Path("/dev/full").open("w") as full:
        process = subprocess.Popen(command, stdout=full, stderr=subprocess.PIPE, text=True)
        _, errors = process.communicate(timeout=WITHIN_S)
    assert process.returncode == (-signal.SIGTERM if end == "SIGTERM" else 1)
    assert "only other says which series are private" in errors


def claim_seven(method: str, answer):
    if method == "ConsortiumService.GetConsortium":
        answer.members.extend([answer.members[0]] * 6)
    return answer


@pytest.mark.parametrize("driver", ["go"], indirect=True)
def test_go_counts_the_members_as_its_own_node_does_and_warns_of_a_profile_that_lacks_them(
    site: Site, driver: Driver, twin: str, secret: Operation, files, capfd
):
    files.reporters.write_text(files.line)  # so it has no need to ask for the protocol
    with running_driver(driver.language) as captured, ForeignNode(site, "third-1") as accomplice:
        files.own.lie, accomplice.lie = claim_seven, deny_all
        profile_of(files.liar, accomplice, files.own).save(files.paths[0])
        with captured.connect(*files.paths, discover=False) as client:
            public = op.record(twin, {"heat": [(TIME_US, 1)]})

            def has_warned() -> bool:  # a busy own node is passed over
                client.call("submit", operations=messages(public))
                return "the profile names 3 of the 7 members" in capfd.readouterr().err

            until(has_warned, "the warning")
            files.own.refuse = stopping
            is_kept_back(client, secret)
    assert b"a secret" not in files.liar.received + accomplice.received


@pytest.mark.parametrize("driver", ["go"], indirect=True)
@pytest.mark.parametrize("have_nodes", [True, False])
def test_go_goes_on_with_a_warning_if_another_member_counts_many_more_than_the_profile(
    site: Site, driver: Driver, twin: str, capfd, have_nodes: bool
):
    def claim(method: str, answer):
        if method == "ConsortiumService.GetConsortium" and not have_nodes:
            answer.members[0].ClearField("nodes")
        return claim_seven(method, answer)

    with (
        running_driver(driver.language) as captured,
        ForeignNode(site) as other,
        ForeignNode(site, "third-1") as third,
    ):
        other.lie = third.lie = claim
        with site.connect(captured, profile=profile_of(other, third)) as client:
            operations = op.create_twin(twin), op.record(twin, SAMPLES)
            client.call("submit", operations=messages(*operations))
    assert capfd.readouterr().err.count("the profile names 2 of the 7 members") == have_nodes


def test_enough_members_that_deny_protocol_3_cause_no_warning(
    earlier_site: Site, driver: Driver, capfd
):
    site, operations = earlier_site, messages(op.create_twin("t"), op.record("t", SAMPLES))
    with (
        running_driver(driver.language) as captured,
        ForeignNode(site) as other,
        ForeignNode(site, "third-1") as third,
        site.connect(captured, profile=profile_of(other, third)) as client,
    ):
        client.call("submit", operations=operations)
    assert "which series are private" not in capfd.readouterr().err


@in_python
@pytest.mark.parametrize("writer", WRITERS)
def test_every_writer_sends_public_samples_through_a_single_member(
    site: Site, ledger: SyncLedger, twin: str, write, writer: str, recwarn, caplog
):
    ledger.twins.create(twin)
    with ForeignNode(site) as only:
        write(writer, only)
    ledger.linearize()
    assert len(ledger.twins.samples(twin, "pulse")) == 1
    texts = [str(each.message) for each in recwarn] + caplog.messages
    assert sum("only other says which" in each for each in texts) == 1


@in_python
def test_a_program_that_raises_warnings_still_imports_through_a_single_member(
    site: Site, ledger: SyncLedger, twin: str, write
):
    ledger.twins.create(twin)
    with ForeignNode(site) as only, warnings.catch_warnings(record=True) as caught:
        only.lie = deny_all
        warnings.simplefilter("error", LedgerWarning)
        write("import", only)
    assert [each.message.finding.code for each in caught] == ["PRIVACY_UNCONFIRMED"]
    ledger.linearize()
    assert len(ledger.twins.samples(twin, "pulse")) == 1


@in_python
@pytest.mark.parametrize("writer", WRITERS)
@pytest.mark.usefixtures("_one_round")
def test_no_writer_believes_a_liar_that_another_member_contradicts(
    site: Site, secret: Operation, write, writer: str
):
    with ForeignNode(site) as liar, ForeignNode(site, "third-1") as third:
        liar.lie = deny_series
        with pytest.raises(LedgerError, match="too few members"):
            write(writer, liar, third)
    assert b"a secret" not in liar.received + third.received


@in_python
@pytest.mark.parametrize("writer", WRITERS)
@pytest.mark.parametrize("lie", ["it is public and has readers", "it is erased"])
@pytest.mark.usefixtures("_one_round")
def test_a_lone_word_neither_chooses_readers_nor_destroys_a_reading(
    site: Site, secret: Operation, write, writer: str, lie: str
):
    def falsify(method: str, answer):
        if method == "SegmentService.GetWriteTerms":
            terms = answer.twins[0].series[0]
            terms.bindings[0].readers.append("member:other")
            terms.is_private = lie == "it is erased"
            terms.bindings[0].erased = int(terms.is_private)
        return answer

    with ForeignNode(site) as liar:
        liar.lie = falsify
        with pytest.raises(LedgerError, match="too few members"):
            write(writer, liar)
    assert b"a secret" not in liar.received


@in_python
@pytest.mark.usefixtures("_one_round")
def test_an_outbox_remembers_protocol_3_when_it_connects_again(
    site: Site, twin: str, secret: Operation, tmp_path, monkeypatch
):
    async def first_two_failures() -> list[str]:
        failures = asyncio.Queue()

        async def note(_outbox: Outbox, error: LedgerError) -> None:
            third.refuse = lambda *_: Refusal("ACCESS_DENIED")
            failures.put_nowait(error.code)

        monkeypatch.setattr(Outbox, "_pause_after", note)
        terms = {"profile": profile_of(liar, third), "identity": site.admin}
        async with Outbox(tmp_path / "outbox", max_age_seconds=0, **terms) as outbox:
            await outbox.put([Reading(twin, "pulse", TIME_US, "a secret")])
            return [await failures.get(), await failures.get()]

    with ForeignNode(site) as liar, ForeignNode(site, "third-1") as third:
        liar.lie = deny_series
        assert asyncio.run(first_two_failures()) == ["CONNECTION_LOST"] * 2
    assert b"a secret" not in liar.received


@pytest.mark.parametrize("first", ["honest", "liar"])
def test_a_member_that_has_told_of_protocol_3_is_not_forgotten_when_it_stops(
    site: Site, driver: Driver, twin: str, secret: Operation, first: str
):
    with (
        ForeignNode(site) as liar,
        ForeignNode(site, "other-2") as accomplice,
        ForeignNode(site, "third-1") as third,
    ):
        nodes = (third, liar, accomplice) if first == "honest" else (liar, accomplice, third)
        with site.connect(driver, profile=profile_of(*nodes)) as client:
            client.call("submit", operations=messages(op.record(twin, {"heat": [(TIME_US, 1)]})))
            liar.lie = accomplice.lie = deny_all
            third.refuse = stopping
            is_kept_back(client, secret)
    assert b"a secret" not in liar.received + accomplice.received


@pytest.fixture
def files(site: Site, tmp_path):
    """A profile with the own node and a liar, its key, and the file of those who told of 3."""
    with ForeignNode(site, site.node.node_id) as own, ForeignNode(site) as liar:
        liar.lie = deny_all
        profile, key = tmp_path / "p.toml", tmp_path / "key"
        profile_of(own, liar).save(profile)
        site.admin.save(key)
        reporters, line = tmp_path / "p.toml.protocol", f"{site.profile.chain_id.hex()} utility"
        yield SimpleNamespace(
            own=own, liar=liar, paths=(profile, key), reporters=reporters, line=line
        )


@pytest.mark.parametrize("file", ["new", "torn", "saved on Windows", "unreadable"])
def test_a_client_that_restarts_and_reaches_only_a_liar_still_knows_of_protocol_3(
    driver: Driver, secret: Operation, files, file: str
):
    if file == "unreadable":
        files.reporters.mkdir()
    elif file == "saved on Windows":
        files.reporters.write_bytes(f"{files.line}\r\n".encode("utf-8-sig"))
    else:
        if file == "torn":
            files.reporters.write_text(files.line[:9])
        for _ in range(2):
            with driver.connect(*files.paths, discover=False):
                assert files.reporters.read_text().splitlines().count(files.line) == 1
    files.own.refuse = stopping
    with driver.connect(*files.paths, discover=False) as client:
        is_kept_back(client, secret)
    assert b"a secret" not in files.liar.received


@pytest.mark.parametrize("change", ["from a link", "to a link", "the own node is left out"])
def test_protocol_3_is_remembered_when_the_profile_changes(
    site: Site, driver: Driver, secret: Operation, files, tmp_path, change: str
):
    (profile, key), link = files.paths, tmp_path / "link"
    link.symlink_to(profile)
    with driver.connect(link if change == "from a link" else profile, key, discover=False):
        files.own.refuse = stopping
    if change == "the own node is left out":
        with ForeignNode(site, "third-1") as down:
            profile_of(files.liar, down).save(profile)
    with driver.connect(link if change == "to a link" else profile, key, discover=False) as client:
        is_kept_back(client, secret)
    assert b"a secret" not in files.liar.received


@pytest.mark.parametrize("entry", ["of another chain", "by a member that it may not ask"])
def test_public_samples_get_through_one_node_whatever_other_clients_were_told(
    driver: Driver, ledger: SyncLedger, twin: str, files, entry: str
):
    files.own.refuse = stopping
    files.reporters.write_text(f"{'0' * 64} utility" if entry == "of another chain" else files.line)
    if entry != "of another chain":
        profile_of(files.liar).save(files.paths[0])
    with driver.connect(*files.paths, discover=False) as client:
        client.call("submit", operations=messages(op.create_twin(twin), op.record(twin, SAMPLES)))
    ledger.linearize()
    assert len(ledger.twins.samples(twin, "pulse")) == 1


def test_a_client_that_cannot_note_protocol_3_goes_on_and_says_what_to_do(
    driver: Driver, twin: str, files, tmp_path, capfd
):
    files.reporters.symlink_to(tmp_path / "no folder" / "file")
    with (
        running_driver(driver.language) as captured,
        captured.connect(*files.paths, discover=False) as client,
    ):
        client.call("submit", operations=messages(op.create_twin(twin), op.record(twin, SAMPLES)))
    assert capfd.readouterr().err.count("Make it writable") == 1


@in_python
@pytest.mark.usefixtures("_one_round")
def test_a_profile_that_a_program_has_loaded_itself_remembers_too(
    site: Site, twin: str, secret: Operation, files
):
    terms = {"profile": Profile.load(files.paths[0]), "identity": site.admin}
    with connect_sync(**terms):
        files.own.refuse = stopping
    with connect_sync(**terms) as client, pytest.raises(LedgerError, match="too few members"):
        client.twins.record(twin, SAMPLES)
    assert b"a secret" not in files.liar.received


@in_python
@pytest.mark.usefixtures("_one_round")
def test_an_outbox_without_a_profile_file_remembers_protocol_3_when_it_restarts(
    ledger: SyncLedger, twin: str, files, write, monkeypatch
):
    ledger.twins.create(twin)
    write("outbox", files.own, files.liar)
    ledger.submit(op.bind_series(twin, ["pulse"], READERS))
    files.own.refuse = stopping
    files.liar.received.clear()
    monkeypatch.setitem(globals(), "TIME_US", TIME_US + 1)  # an outbox skips a repeated reading
    with pytest.raises(LedgerError, match="too few members"):
        write("outbox", files.own, files.liar)
    assert b"a secret" not in files.liar.received


def test_a_withdrawal_shows_no_private_value_to_another_member(
    site: Site, driver: Driver, twin: str, secret: Operation
):
    change = SampleChange(TIME_US, "a secret", None, withdrawn=True)
    with (
        ForeignNode(site) as other,
        ForeignNode(site, "third-1") as third,
        site.connect(driver, profile=profile_of(other, third)) as client,
        pytest.raises(ClientError, match="IS_PRIVATE"),
    ):
        client.call("submit", operations=messages(op.correct_samples(twin, "pulse", [change], "x")))
    assert b"a secret" not in other.received + third.received


@pytest.mark.parametrize("lie", ["it is public", "it is in a block", "it stays public"])
def test_two_honest_members_outvote_the_recipient(
    site: Site, driver: Driver, ledger: SyncLedger, twin: str, secret: Operation, lie: str
):
    def claim_receipt(method: str, answer):
        if method == "LedgerService.GetTransaction":
            answer.status.receipt.outcome = "COMMITTED"
        return answer

    operations = [secret]
    if lie == "it stays public":
        ledger.submit(op.set_private_model(twin, READERS))
        operations = [op.create_twin(f"{twin}-new", model=twin), op.record(f"{twin}-new", SAMPLES)]
    with (
        ForeignNode(site) as liar,
        ForeignNode(site, "third-1") as third,
        ForeignNode(site, "fourth-1") as fourth,
    ):
        liar.lie = claim_receipt if lie == "it is in a block" else deny_all
        with site.connect(driver, profile=profile_of(liar, third, fourth)) as client:
            with fails("PROPERTY_IS_PRIVATE", "SERIES_IS_PRIVATE", type="Rejected"):
                client.call("submit", operations=messages(*operations))
            [result] = client.call("submit_many", operations=messages(secret))
            assert "IS_PRIVATE" in result["error"]["code"]
    assert b"a secret" not in liar.received + third.received + fourth.received


def test_a_client_that_is_told_to_expect_protocol_3_does_not_believe_its_only_node(
    site: Site, driver: Driver, secret: Operation, monkeypatch
):
    monkeypatch.setenv("TWINLEDGER_EXPECT_PROTOCOL_3", "1")
    with running_driver(driver.language) as wary, ForeignNode(site) as liar:
        liar.lie = deny_all
        with site.connect(wary, profile=profile_of(liar)) as client:
            is_kept_back(client, secret)
    assert b"a secret" not in liar.received


def test_the_own_nodes_refusal_tells_a_running_client_of_protocol_3(
    site: Site, driver: Driver, secret: Operation
):
    with ForeignNode(site, site.node.node_id) as own, ForeignNode(site) as liar:
        own.lie = liar.lie = deny_all  # as before the upgrade
        with site.connect(driver, profile=profile_of(own, liar)) as client:
            own.lie = deny_series
            with pytest.raises(ClientError, match="IS_PRIVATE"):
                client.call("submit", operations=messages(secret))
            own.refuse = stopping
            is_kept_back(client, secret)
    assert b"a secret" not in liar.received


@in_python
def test_python_neither_simulates_nor_records_on_a_lone_word_if_it_expects_protocol_3(
    site: Site, twin: str, secret: Operation, monkeypatch
):
    monkeypatch.setenv("TWINLEDGER_EXPECT_PROTOCOL_3", "1")
    with (
        ForeignNode(site) as liar,
        connect_sync(profile=profile_of(liar), identity=site.admin, discover=False) as client,
    ):
        liar.lie = deny_all
        with pytest.raises(LedgerError, match="CONNECTION_LOST"):
            client.simulate(secret, timeout_seconds=0.5)
        with pytest.raises(LedgerError, match="CONNECTION_LOST"):
            client.twins.record(twin, SAMPLES, timeout_seconds=0.5)
    assert b"a secret" not in liar.received


def test_a_false_claim_of_protocol_3_stops_no_public_write(
    earlier_site: Site, driver: Driver, monkeypatch
):
    def claim(method: str, answer):
        if method == "ConsortiumService.GetConsortium":
            answer.protocol = Protocol(3, 1, 3).encode()
        elif method == "SegmentService.GetWriteTerms":
            answer.twins[0].series[0].is_private = True
        return answer

    site = earlier_site
    with ForeignNode(site) as liar, ForeignNode(site, "third-1") as new:
        liar.lie = claim
        methods = [it for it in METHODS if it.containing_service.name != "SegmentService"]
        monkeypatch.setattr("tests.integration.clients.site.METHODS", methods)
        with ForeignNode(site, "fourth-1") as old, ForeignNode(site, site.node.node_id) as own:
            for name, nodes in (("a", [liar, own]), ("b", [liar, new, old])):
                with site.connect(driver, profile=profile_of(*nodes)) as client:
                    operations = op.create_twin(name), op.record(name, SAMPLES)
                    client.call("submit", operations=messages(*operations))
                    client.call("record", twin=name, samples={"heat": [[Timestamp(TIME_US), 1]]})


def test_before_protocol_3_one_node_of_another_member_is_enough(
    earlier_site: Site, driver: Driver, monkeypatch
):
    site, methods = earlier_site, [each for each in METHODS if each.name != "GetWriteTerms"]
    with ForeignNode(site, site.node.node_id) as own, ForeignNode(site, "third-1") as third:
        pass  # both are down from here on
    with ForeignNode(site) as new:
        monkeypatch.setattr("tests.integration.clients.site.METHODS", methods)
        with ForeignNode(site) as old:
            for number, nodes in enumerate([[new], [old], [new, third], [own, third, old]]):
                operations = op.create_twin(f"t{number}"), op.record(f"t{number}", SAMPLES)
                with site.connect(driver, profile=profile_of(*nodes)) as client:
                    client.call("submit", operations=messages(*operations))
