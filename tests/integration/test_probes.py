"""Real nodes say whether they are ready and reachable: by HTTP, gRPC health, status and check."""

import asyncio
import errno
import http.client
import json
import shlex
import time
import tomllib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from unittest.mock import Mock

import pytest
import tomli_w
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub
from prometheus_client.parser import text_string_to_metric_families

from tests.support.cli.commands import answer, invoke, refusal, run
from tests.support.cli.user import until
from tests.support.nodes.accounts import WITHIN_S
from tests.support.nodes.devnets import new_devnet
from tests.support.nodes.single_node import channel, free_address
from twinledger.client import Code, LedgerError, OperatedNode
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import NodeEntry
from twinledger.devnet.process import PROGRAM, child_environment
from twinledger.server.maintenance.node_check import check_node
from twinledger.server.storage.content import copying


@dataclass
class Probed:
    """A devnet whose last node has the HTTP port."""

    devnet: Devnet
    node: NodeEntry
    http: str

    def get(self, path: str) -> tuple[int, str]:
        try:
            with closing(http.client.HTTPConnection(self.http, timeout=WITHIN_S)) as connection:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, response.read().decode()
        except ConnectionError:
            return 0, ""

    def metrics(self) -> dict[str, float]:
        families = text_string_to_metric_families(self.get("/metrics")[1])
        return {
            " ".join(
                [each.name.removeprefix("twinledger_node_"), *each.labels.values()]
            ): each.value
            for family in families
            for each in family.samples
        }

    def is_serving(self) -> bool:
        (record,) = (it for it in self.devnet.layout.profile.nodes if it.node_id == self.node.name)
        with channel(self.node.client_address, record.certificates[-1]) as opened:
            health = HealthStub(opened).Check(HealthCheckRequest(), timeout=WITHIN_S)
        return health.status == HealthCheckResponse.SERVING

    def command(self, *words: object):
        options = "--node", self.node.name, "--devnet", self.devnet.layout.path
        return answer("node", *words, *options)

    def stop(self) -> None:
        process = self.devnet.process(self.node)
        process.ask_to_stop()
        assert not process.end(time.monotonic() + WITHIN_S)

    def start(self, peer: str = "") -> None:
        self.listen(peer or self.node.peer_address)
        self.devnet.process(self.node).start(PROGRAM)

    def listen(self, peer: str) -> None:
        config = self.devnet.process(self.node).config
        settings = tomllib.loads(config.read_text())
        settings["listen"] |= {"http": self.http, "peer": peer}
        config.write_text(tomli_w.dumps(settings))

    def check(self, *options: object) -> tuple[int, dict[str, tuple[str, str]]]:
        done = run("node", "check", "--config", self.devnet.process(self.node).config, *options)
        findings = json.loads(done.stdout)["findings"]
        return done.exit_code, {it["subject"]: (it["verdict"], it["text"]) for it in findings}


@pytest.fixture(scope="module")
def world(tmp_path_factory) -> Iterator[Probed]:
    with new_devnet(tmp_path_factory.mktemp("probes") / "devnet", 3) as devnet:
        probed = Probed(devnet, devnet.layout.nodes[-1], free_address())
        probed.start()
        until(lambda: probed.get("/livez")[0], "the HTTP port")
        assert (probed.get("/livez"), probed.get("/readyz")[0]) == ((200, "ok\n"), 503)
        asyncio.run(devnet.up())
        yield probed


@pytest.fixture
def probed(world: Probed) -> Probed:
    if world.devnet.process(world.node).pid is None:
        world.start()
    until(lambda: world.get("/readyz") == (200, "ok\n"), "readiness")
    return world


def test_readiness_and_grpc_health_agree_through_a_drain(probed: Probed, monkeypatch):
    until(probed.is_serving, "gRPC health")
    config, layout = probed.devnet.process(probed.node).config, probed.devnet.layout
    key = layout.path / "keys" / f"{probed.node.member}.admin.key"
    assert answer("node", "drain", "--config", config, "--key", key)["safe_to_stop"]
    until(lambda: "taken out of service" in probed.get("/readyz")[1], "the drain in /readyz")
    assert (probed.is_serving(), probed.get("/livez")[0]) == (False, 200)
    assert probed.command("status")["ready"] is False
    with monkeypatch.context() as patch:
        patch.setattr(OperatedNode, "drain", Mock(side_effect=LedgerError(Code.NOT_DRAINED)))
        failed = run("node", "drain", "--config", config, "--key", key)
    _, *undoing = shlex.split(json.loads(failed.stderr)["next_step"].split("`")[1])
    assert answer(*undoing)["draining"] is False
    until(
        lambda: probed.get("/readyz")[0] == 200 and probed.is_serving(), "readiness after the drain"
    )


def test_metrics_tell_of_backups_and_open_proposals_but_of_no_twin(probed: Probed, tmp_path):
    devnet = "--devnet", probed.devnet.layout.path
    answer("twin", "create", "secret-pump", "flow=1", *devnet)
    assert probed.metrics()["backup_timestamp_seconds"] == 0
    assert "proposal_expiry_timestamp_seconds" not in probed.metrics()

    began_s = time.time()
    probed.command("backup", tmp_path / "backup")
    answer("consortium", "propose", "remove", "maintenance", *devnet)
    until(
        lambda: probed.metrics().get("proposal_expiry_timestamp_seconds", 0) > time.time(),
        "the proposal in the metrics",
    )
    answer("consortium", "withdraw", "1", *devnet)
    until(
        lambda: "proposal_expiry_timestamp_seconds" not in probed.metrics(),
        "the end of the proposal",
    )
    assert "secret" not in probed.get("/metrics")[1]

    probed.stop()
    probed.start()
    until(lambda: probed.metrics().get("ready"), "readiness in the metrics")
    assert began_s <= probed.metrics()["backup_timestamp_seconds"] <= time.time()


def test_only_a_backup_that_saved_the_content_counts_for_it(probed: Probed, tmp_path, monkeypatch):
    metric, member = "content_backup_timestamp_seconds", probed.node.member
    access = "--devnet", probed.devnet.layout.path, "--as", f"{member}/admin"
    assert metric not in probed.metrics()
    answer("twin", "create", "offer-1", *access)
    answer("twin", "set", "offer-1", "price=4217", "--for", f"member:{member}", *access)
    until(lambda: probed.metrics().get(metric) == 0, "content without a backup")

    monkeypatch.setenv("TWINLEDGER_PASSPHRASE", "open sesame")
    probed.command("backup", tmp_path / "backup", "--no-content")
    with monkeypatch.context() as patch:
        patch.setattr(copying, "_copy", Mock(side_effect=OSError(errno.ENOSPC, "disk full")))
        failed = run("node", "backup", "--node", probed.node.name, *access[:2], tmp_path / "a")
    assert "disk full" in failed.stderr
    assert probed.command("status")["content_backed_up_at_us"] == 0

    began_s = time.time()
    probed.command("backup", tmp_path / "backup")
    assert probed.command("status")["content_backed_up_at_us"] >= began_s * 1e6
    until(lambda: probed.metrics()[metric] >= began_s, "the backup in the metrics")


def test_a_node_that_no_peer_reaches_names_its_address_and_blames_nobody(probed: Probed):
    cause = f"No peer has reached me at {probed.node.peer_address}, although I reach"
    probed.stop()
    probed.start(hidden := free_address())
    until(lambda: cause in probed.get("/readyz")[1], "the cause in /readyz")
    until(
        lambda: all(each["connected"] for each in probed.command("status")["peers"]),
        "the streams to all peers",
    )
    status = probed.command("status")
    assert [each["reaches_node"] for each in status["peers"]] == [False, False]
    assert cause in str(status["warnings"])
    assert "quorum-loss" not in str(status["warnings"])
    assert (probed.is_serving(), probed.get("/livez")[0]) == (False, 200)
    log = probed.devnet.process(probed.node).log.read_text()
    assert cause in log
    assert f'"peers": ["{hidden}"]' in log
    probed.stop()


def test_a_check_tries_both_directions_and_changes_nothing(probed: Probed, monkeypatch):
    config = probed.devnet.process(probed.node).config
    assert refusal("node", "check", "--config", config) == "DATA_IN_USE"
    probed.stop()
    files = {each: each.stat().st_mtime_ns for each in config.parent.rglob("*")}
    code, findings = probed.check("--wait", WITHIN_S)
    findings.pop("clock")
    findings.pop("open files")
    assert (code, {verdict for verdict, _ in findings.values()}) == (0, {"ok"}), findings
    assert {"to utility-1", "from peers", "data and keys"} <= findings.keys()
    assert files == {each: each.stat().st_mtime_ns for each in config.parent.rglob("*")}

    with monkeypatch.context() as patch:
        nowhere = (f'{each.name} = "{free_address()}"' for each in probed.devnet.layout.nodes[:2])
        patch.setenv("TWINLEDGER_PEERS__", f"{{ {', '.join(nowhere)} }}")
        until(lambda: "to peers" in probed.check("--wait", 2)[1], "a peer to call")

    monkeypatch.setenv("TWINLEDGER_LISTEN__PEER", free_address())
    monkeypatch.setenv("TWINLEDGER_CONTENT__FOLDER", f"{config}/content")
    monkeypatch.setenv("TWINLEDGER_LISTEN__CLIENT", probed.devnet.layout.nodes[0].client_address)
    code, findings = probed.check("--wait", 0.2)
    failed = {subject for subject, (verdict, _) in findings.items() if verdict == "failed"}
    assert (code, failed) == (1, {"from peers", "content folders", "client port"})

    monkeypatch.setenv("TWINLEDGER_KEYS__FOLDER", "nowhere")
    done = invoke("node", "check", "--config", config)
    assert (done.exit_code, "failed   data and keys    KEY_MISSING" in done.stdout) == (1, True)


def test_two_founders_who_check_at_the_same_time_reach_each_other(tmp_path):
    with new_devnet(tmp_path / "devnet", 2) as devnet, ThreadPoolExecutor() as threads:

        def verdicts(node: NodeEntry) -> dict[str, str]:
            findings = check_node(devnet.process(node).config, None, bytes, WITHIN_S)
            return {each.subject: f"{each.verdict}: {each.text}" for each in findings}

        for each in threads.map(verdicts, devnet.layout.nodes):
            assert each["from peers"].startswith("ok")
            assert [text for text in each.values() if text.startswith("failed")] == []


def test_a_new_node_remembers_the_folders_that_the_environment_named(tmp_path, monkeypatch):
    with new_devnet(tmp_path / "devnet", 1) as devnet:
        (node,) = devnet.layout.nodes
        with monkeypatch.context() as patch:
            patch.setenv("TWINLEDGER_NODE__STATE_DIR", str(tmp_path / "volume"))
            patch.setenv("TWINLEDGER_KEYS__FOLDER", str(devnet.layout.node_folder(node) / "keys"))
            options = "--id", node.name, "--genesis", devnet.layout.genesis
            config = answer("node", "init", *options, "--dir", tmp_path / "new")["config"]
            assert not child_environment().keys() & {"TWINLEDGER_NODE__STATE_DIR"}
        assert answer("node", "check", "--config", config)["passed"]
    assert [each.name for each in (tmp_path / "volume").iterdir()] == ["data"]
