"""Commands and programs whose key is in ssh-agent or a PKCS#11 token, against a real node."""

import asyncio
import json
import os
import pty
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.cli.commands import answer, invoke, refusal
from tests.support.nodes.single_node import SingleNode
from tests.support.servers.key_holders import PIN, Agent, Hsm, agent, hsm  # noqa: F401 - fixtures
from twinledger.cli.shell.completion import _passphrase_but_no_pin
from twinledger.client import Identity, Profile, connect
from twinledger.client import operations as op
from twinledger.client.connection import read_tokens
from twinledger.connectors import Kind, Outbox, Reading
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.credentials.external import key, ssh_agent
from twinledger.system.rpc import NotAccepted

# ruff: noqa: F811 - the fixtures are imported


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SingleNode]:
    with SingleNode(tmp_path_factory.mktemp("external")) as node:
        Identity(node.admin.identity, node.key).save(node.folder / "admin.key")
        yield node


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def signing(node: SingleNode, file: str | None = None) -> tuple[str, str]:
    """Returns the option for a profile with this key file, or with the first admin's."""
    path = Path(file).absolute() if file else node.folder / "admin.key"
    replace(Profile.of_genesis(node.genesis), key=path).save(f"{path.stem}.toml")
    return "--profile", f"{path.stem}.toml"


def add(node: SingleNode, name: str, *source: object) -> str:
    """Admits an admin, and returns its key file."""
    file = f"{name}.key"
    words = "identity", "add", f"utility/{name}", "--role", "admin", "--out", file
    answer(*words, *source, *signing(node))
    return file


def test_an_admin_moves_from_a_file_to_the_agent_to_a_token_and_only_on_request_back(
    node: SingleNode, agent: Agent, hsm: Hsm
):
    hsm.add_keys("ada")
    rotate = "identity", "rotate", "utility/ada", "--out"
    answer(*rotate, "agent.key", "--ssh-agent", agent.add("ada"), *signing(node, add(node, "ada")))
    in_agent = signing(node, "agent.key")
    assert refusal(*rotate, "same.key", "--ssh-agent", *in_agent) == "KEY_UNSUITABLE"
    answer(*rotate, "token.key", "--pkcs11", hsm.uri("ada"), *in_agent)
    assert refusal("identity", "list", *in_agent) == "TOKEN_REFUSED"

    in_token = signing(node, "token.key")
    assert "--in-file" in invoke(*rotate, "file.key", *in_token).stderr
    assert not Path("file.key").exists()
    assert refusal(*rotate, "token.key", "--in-file", *in_token) == "CONFIG_INVALID"
    answer(*rotate, "file.key", "--in-file", *in_token)
    assert "private_key" in json.loads(Path("file.key").read_text())


@pytest.mark.full
def test_a_key_that_its_holder_has_named_is_admitted_and_signs_beside_another(
    node: SingleNode, agent: Agent
):
    printed = answer("keygen", "utility/bob", "--ssh-agent", agent.add("bob"))
    public = "--public-key", printed["public_key"], "--key-proof", printed["key_proof"]
    answer("identity", "add", "utility/bob", "--role", "admin", *public, *signing(node))
    answer("twin", "create", "pump-1", "--also-sign", printed["file"], *signing(node))


@pytest.mark.full
def test_a_founder_signs_its_join_file_and_the_genesis_in_the_agent(agent: Agent):
    file = "admin.key"
    made = invoke("keygen", "plant/admin", "--ssh-agent", agent.add("admin"), "--out", file)
    assert "forward this agent" in made.stderr
    addresses = "--peer-address", "127.0.0.1:7211", "--client-address", "127.0.0.1:7111"
    member = "--member", "plant", "--node", "plant-1", *addresses
    answer("consortium", "join", "init", "plant", *member, "--key", file)
    answer("genesis", "create", "genesis.json", "plant/join.json", "--name", "a", "--key", file)
    answer("node", "setup", "plant", "genesis.json", "--key", file)
    profile = Profile.load("plant/admin.toml")
    assert Identity.load(profile.key).key.location == "ssh-agent"


def test_a_request_that_was_sent_is_not_reported_as_refused_when_the_key_then_fails(node):
    class FailsToWatch:
        public_key = node.key.public_key

        def sign(self, message: bytes) -> bytes:
            if b"/Watch" in message:
                raise OSError
            return node.key.sign(message)

    async def story() -> None:
        identity = Identity(node.admin.identity, FailsToWatch())
        async with connect(profile=Profile.of_genesis(node.genesis), identity=identity) as ledger:
            await ledger.submit(op.create_twin("vat-1"))
            with pytest.raises(LedgerError, match=r"request \d+ was sent") as raised:
                await ledger.twins.command("vat-1", "drain")
            assert not isinstance(raised.value, NotAccepted)

    asyncio.run(story())


@pytest.mark.full
def test_a_tokens_pin_seals_no_key_file(node: SingleNode, hsm: Hsm, monkeypatch):
    monkeypatch.setenv("TWINLEDGER_PASSPHRASE", PIN)
    hsm.add_keys("pia")
    file = add(node, "pia", "--pkcs11", hsm.uri("pia"))
    rotation = "identity", "rotate", "utility/pia", "--in-file", "--sealed", "--out", "sealed.key"
    command = [sys.executable, "-m", "twinledger.cli", *rotation, *signing(node, file)]
    done = subprocess.run(command, input="", capture_output=True, text=True, check=False)
    assert "token's PIN" in done.stderr
    assert not Path("sealed.key").exists()


def test_a_declined_prompt_ends_a_command_and_blames_no_node(node: SingleNode, agent: Agent):
    file = add(node, "cleo", "--ssh-agent", agent.add("cleo"))
    agent.add("cleo", "-c")
    assert refusal("twin", "create", "pump-2", *signing(node, file)) == "KEY_UNAVAILABLE"
    assert agent.prompts == 1


def test_every_kind_of_call_reports_a_key_that_is_gone_and_works_once_it_is_back(
    node: SingleNode, agent: Agent, monkeypatch: pytest.MonkeyPatch, caplog
):
    identity = Identity.load(add(node, "dan", "--ssh-agent", agent.add("dan")))
    monkeypatch.setattr(read_tokens, "_RENEW_SECONDS", 0)
    monkeypatch.setattr(key, "PAUSE_SECONDS", 0)

    async def story() -> None:
        async with connect(profile=Profile.of_genesis(node.genesis), identity=identity) as ledger:
            first, *others = (ledger.sign(op.create_twin(f"tank-{n}")) for n in range(9))

            async def send_many() -> None:
                async for result in ledger.submit_many(others):
                    if result.error:
                        raise result.error

            agent.remove("dan")
            for call in (
                lambda: ledger.twins.get("tank-0"),
                lambda: ledger.send(first),
                lambda: ledger.submit(op.create_twin("tank-9")),
                lambda: anext(ledger.watch("tank-0")),
                send_many,
            ):
                with pytest.raises(LedgerError) as raised:
                    await call()
                assert raised.value.code is Code.KEY_UNAVAILABLE
            agent.add("dan")
            await ledger.send(first)
            await send_many()

    asyncio.run(story())
    assert not [each for each in caplog.records if each.name.startswith("twinledger.client")]


def test_many_transactions_are_signed_beside_the_event_loop(node, agent, monkeypatch):
    file, threads = add(node, "ivy", "--ssh-agent", agent.add("ivy")), set()
    sign = key.ExternalKey.sign

    def noting(*arguments):
        threads.add(threading.current_thread())
        return sign(*arguments)

    async def story():
        async with connect(profile=signing(node, file)[1], identity=Identity.load(file)) as ledger:
            monkeypatch.setattr(key.ExternalKey, "sign", noting)
            items = [op.create_twin(f"many-{n}") for n in range(3)]
            return [it.error async for it in ledger.submit_many(items)]

    assert asyncio.run(story()) == [None] * 3
    assert threads
    assert threading.current_thread() not in threads


@pytest.mark.full
def test_an_outbox_takes_readings_while_the_agent_does_not_answer(node: SingleNode, agent: Agent):
    file = add(node, "hal", "--ssh-agent", agent.add("hal"))
    identity, profile = Identity.load(file), signing(node, file)
    answer("twin", "create", "valve-2", *profile)

    def reading(state: str) -> Reading:
        return Reading("valve-2", "state", time.time_ns() // 1000, state, Kind.PROPERTY)

    async def story() -> None:
        async with Outbox("outbox", profile=profile[1], identity=identity) as outbox:
            with agent.stalled():
                await outbox.put([reading("closed")])
                while identity.key.turn.acquire(blocking=False):  # until it waits for the agent
                    identity.key.turn.release()
                    await asyncio.sleep(0.01)
                await outbox.put([reading("ajar")])
            await outbox.flush()

    asyncio.run(story())
    assert "ajar" in invoke("twin", "get", "valve-2", *profile).stdout
    assert identity.key.waited_seconds < ssh_agent.ANSWER_SECONDS


@pytest.mark.full
def test_an_outbox_keeps_its_readings_while_the_key_is_gone(node: SingleNode, agent: Agent):
    file = add(node, "gus", "--ssh-agent", agent.add("gus"))
    identity, profile = Identity.load(file), signing(node, file)
    answer("twin", "create", "valve-1", *profile)

    async def story() -> None:
        problems = asyncio.Queue()
        settings = {"profile": profile[1], "identity": identity, "on_problem": problems.put_nowait}
        async with asyncio.timeout(120), Outbox("outbox", **settings) as outbox:
            agent.remove("gus")
            now_us = time.time_ns() // 1000
            await outbox.put([Reading("valve-1", "state", now_us, "open", Kind.PROPERTY)])
            assert "KEY_UNAVAILABLE" in str(await problems.get())
            agent.add("gus")
            await outbox.flush()

    asyncio.run(story())
    assert "open" in invoke("twin", "get", "valve-1", *profile).stdout


@pytest.mark.full
def test_completion_never_tries_a_pin(hsm: Hsm):
    hsm.add_keys("eve")
    file = answer("keygen", "utility/eve", "--pkcs11", hsm.uri("eve"))["file"]
    hsm.restart()
    with pytest.raises(LedgerError, match="no PIN was given"):
        Identity.load(file, _passphrase_but_no_pin)


@pytest.mark.full
def test_a_terminal_is_asked_once_for_the_pin_of_a_key_that_is_loaded_twice(
    node: SingleNode, hsm: Hsm, monkeypatch: pytest.MonkeyPatch
):
    hsm.add_keys("fay")
    profile = signing(node, add(node, "fay", "--pkcs11", hsm.uri("fay")))
    monkeypatch.delenv("TWINLEDGER_PASSPHRASE")
    keyboard, terminal = pty.openpty()
    words = [sys.executable, "-m", "twinledger.cli", "node", "status", "--node", node.node_id]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(
        [*words, *profile], stdin=terminal, start_new_session=True, **pipes
    ) as run:
        try:
            assert run.stderr.read(7) == b"PIN of "
            # The prompt discards what was typed before it turned the echo off.
            while True:
                os.write(keyboard, f"{PIN}\n".encode())
                try:
                    _, errors = run.communicate(timeout=1)
                    break
                except subprocess.TimeoutExpired:
                    continue
        finally:
            run.kill()
            os.close(keyboard)
            os.close(terminal)
    assert run.returncode == 0
    assert b"PIN of" not in errors
