"""What load balancers and tools such as grpcurl need of a node: health, reflection, a token."""

import base64
import json
import shlex
import shutil
import subprocess
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import grpc
import pytest
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub
from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest
from grpc_reflection.v1alpha.reflection_pb2_grpc import ServerReflectionStub

from tests.support.cli.commands import answer, invoke, refusal
from tests.support.ledger.wire import create
from tests.support.nodes.single_node import SingleNode, code_of
from twinledger.client import Identity, Profile
from twinledger.core.ledger.read_token import METADATA_KEY, MIRROR_METHOD, make_token
from twinledger.v1.operator_service_pb2 import DrainRequest
from twinledger.v1.operator_service_pb2_grpc import OperatorServiceStub

SERVING, NOT_SERVING = HealthCheckResponse.SERVING, HealthCheckResponse.NOT_SERVING
Metadata = tuple[tuple[str, bytes], ...]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SingleNode]:
    with SingleNode(tmp_path_factory.mktemp("tools")) as node:
        Profile.of_genesis(node.genesis).save(node.folder / "profile.toml")
        Identity(node.admin.identity, node.key).save(node.folder / "admin.key")
        yield node


def test_health_is_not_serving_while_the_node_refuses_writes_and_ends_when_it_stops(tmp_path: Path):
    free = [1 << 40]
    with SingleNode(tmp_path, free=lambda _: free[0]) as node:
        assert node.outcome(node.transaction(create("pump-1")))  # it leads, and has caught up
        health = HealthStub(node.bare_channel)
        watch = health.Watch(HealthCheckRequest(), timeout=30)

        def next_status() -> tuple[int, int]:
            return next(watch).status, health.Check(HealthCheckRequest(), timeout=30).status

        assert next_status() == (SERVING, SERVING)
        OperatorServiceStub(node.channel).Drain(DrainRequest(), timeout=30)
        assert next_status() == (NOT_SERVING, NOT_SERVING)
        node.take_writes()
        assert next_status() == (SERVING, SERVING)
        free[0] = 0
        assert next_status() == (NOT_SERVING, NOT_SERVING)
        free[0] = 1 << 40
        assert next_status() == (SERVING, SERVING)
        node.loop.call_soon_threadsafe(node._stop.set)
        assert [each.status for each in watch] == [NOT_SERVING]


def options(node: SingleNode) -> tuple[object, ...]:
    return "--profile", node.folder / "profile.toml", "--key", node.folder / "admin.key"


def printed_header(node: SingleNode, *arguments: object) -> Metadata:
    done = invoke("node", "token", *arguments, "--node", node.client_address, *options(node))
    name, value = done.stdout.strip().split(": ")
    return ((name, base64.b64decode(value, validate=True)),)


def services(channel: grpc.Channel, metadata: Metadata) -> list[str]:
    request = ServerReflectionRequest(list_services="")
    reflection = ServerReflectionStub(channel).ServerReflectionInfo
    (response,) = reflection(iter([request]), metadata=metadata, timeout=30)
    return [each.name for each in response.list_services_response.service]


def test_the_command_gives_all_that_a_tool_needs_to_list_the_services(node: SingleNode):
    header = printed_header(node, "--save-certificate", node.folder / "node.pem")
    credentials = grpc.ssl_channel_credentials((node.folder / "node.pem").read_bytes())
    authority = [("grpc.ssl_target_name_override", "utility-1.twinledger")]
    with grpc.secure_channel(node.client_address, credentials, authority) as channel:
        assert "twinledger.v1.TwinService" in services(channel, header)


@pytest.mark.parametrize("spelling", ["{}/Drain", "{}.Drain", "/{}/Drain"])
def test_one_token_serves_its_method_and_reflection_and_nothing_else(node: SingleNode, spelling):
    header = printed_header(node, spelling.format("twinledger.v1.OperatorService"))
    assert services(node.bare_channel, header)
    drain = OperatorServiceStub(node.bare_channel).Drain
    drain(DrainRequest(undo=True), metadata=header, timeout=30)
    with pytest.raises(grpc.RpcError) as raised:
        drain(DrainRequest(undo=True), metadata=printed_header(node), timeout=30)
    assert code_of(raised.value) == "TOKEN_REFUSED"


def test_a_token_for_a_mirror_does_not_serve_reflection(node: SingleNode):
    chain_id, now_us = node.genesis.chain_id, time.time_ns() // 1000
    token = make_token(node.key, node.admin.identity, chain_id, node.node_id, MIRROR_METHOD, now_us)
    with pytest.raises(grpc.RpcError) as raised:
        services(node.bare_channel, ((METADATA_KEY, token),))
    assert code_of(raised.value) == "TOKEN_REFUSED"


def test_an_unknown_node_a_short_method_and_a_missing_key_are_named(node: SingleNode):
    command = "node", "token", "--node"
    assert refusal(*command, "nobody-1", *options(node)) == "NO_SUCH_NODE"
    assert refusal(*command, node.node_id, *options(node)[:2]) == "CONFIG_INVALID"
    assert "full name" in invoke(*command, node.node_id, "GetTwin", *options(node)).stderr


def test_without_a_node_the_answer_has_all_that_reaches_the_profiles_first(node: SingleNode):
    printed = answer("token", *options(node))
    credentials = grpc.ssl_channel_credentials(printed["certificate"].encode())
    authority = [("grpc.ssl_target_name_override", printed["authority"])]
    with grpc.secure_channel(printed["address"], credentials, authority) as channel:
        assert services(channel, ((printed["header"], base64.b64decode(printed["token"])),))


def test_a_token_to_submit_warns_if_nobody_chose_among_several_nodes(node: SingleNode, tmp_path):
    profile = Profile.of_genesis(node.genesis)
    other = replace(profile.nodes[0], node_id="other-1", client_address="127.0.0.1:1")
    replace(profile, nodes=(other, *profile.nodes)).save(tmp_path / "two.toml")
    token = "token", "--profile", tmp_path / "two.toml", *options(node)[2:]
    submit = "twinledger.v1.LedgerService/Submit"
    assert "other-1 will see what you submit" in invoke(*token, submit).stderr
    assert invoke(*token, submit, "--node", "other-1").stderr == invoke(*token).stderr == ""


def test_the_command_for_a_node_without_tls_is_quoted_and_writes_no_file(
    node: SingleNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.chdir(tmp_path)
    replace(Profile.of_genesis(node.genesis), insecure=True).save("plain.toml")
    method, data = "twinledger.v1.TwinService/GetTwin", '{"twin_id": "it\'s $HOME"}'
    access = "--profile", "plain.toml", *options(node)[2:]
    words = shlex.split(invoke("token", method, "--grpcurl", "--data", data, *access).stdout)
    assert words[-6:] == ["-plaintext", "-d", data, "--", node.client_address, method]
    assert not list(tmp_path.glob("*.pem"))


@pytest.mark.full
def test_grpcurl_lists_checks_and_reads_with_the_printed_commands(
    node: SingleNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    if shutil.which("grpcurl") is None:
        pytest.skip("grpcurl is not on the path: https://github.com/fullstorydev/grpcurl")
    (folder := tmp_path / "Ada's files").mkdir()
    monkeypatch.chdir(folder)

    def grpcurl(*arguments: str) -> str:
        command = invoke("token", *arguments, "--grpcurl", *options(node)).stdout
        return subprocess.check_output(["sh", "-c", command], text=True, timeout=60)

    assert node.outcome(node.transaction(create("pump-7")))
    assert "twinledger.v1.TwinService" in grpcurl().split()
    assert json.loads(grpcurl("grpc.health.v1.Health/Check")) == {"status": "SERVING"}
    read = grpcurl("twinledger.v1.TwinService.GetTwin", "--data", '{"twin_id": "pump-7"}')
    assert json.loads(read)["twin"]["owner"] == "utility"
