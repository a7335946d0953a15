"""An identity's key in OpenSSH's agent, and the key file that refers to it."""

import base64
import json
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.cli.commands import answer, invoke, refusal
from tests.support.servers.key_holders import Agent
from twinledger.client import Identity
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.key_proof import KeyProof
from twinledger.core.ledger.keys import verify
from twinledger.system.credentials.external import key, ssh_agent

FILE = Path("utility.ada.key")
KEYGEN = "keygen", "utility/ada", "--ssh-agent"


@pytest.fixture
def ada(agent: Agent) -> Identity:
    answer(*KEYGEN, agent.add("ada"))
    return Identity.load(FILE)


def test_the_file_holds_no_secret_and_the_agent_signs(agent: Agent):
    agent.add("other", kind="ecdsa")
    agent.add("ada")
    printed = answer(*KEYGEN)
    public_key = bytes.fromhex(printed["public_key"])
    KeyProof("utility/ada", public_key, bytes.fromhex(printed["key_proof"])).check()
    assert json.loads(FILE.read_text()) == {
        "purpose": "identity",
        "name": "utility/ada",
        "public_key": public_key.hex(),
        "location": "ssh-agent",
    }
    verify(public_key, b"message", Identity.load(FILE).key.sign(b"message"))


def test_one_of_several_keys_must_be_named_by_its_file_or_its_fingerprint(agent: Agent):
    agent.add("login")
    public = agent.add("ada")
    assert agent.fingerprint("ada") in invoke(*KEYGEN).stderr
    assert not FILE.exists()
    expected = base64.b64decode(public.read_text().split()[1])[-32:].hex()
    for number, name in enumerate((public, public.with_suffix(""), agent.fingerprint("ada"))):
        assert answer(*KEYGEN, name, "--out", number)["public_key"] == expected
    assert refusal(*KEYGEN, "SHA256:unknown") == "KEY_UNAVAILABLE"


def test_other_kinds_of_key_are_refused_with_the_reason(agent: Agent):
    assert "no plain ssh-ed25519" in invoke(*KEYGEN, agent.add("ada", kind="ecdsa")).stderr
    assert refusal(*KEYGEN) == "KEY_UNSUITABLE"
    parts = b"sk-ssh-ed25519@openssh.com", bytes(32), b"ssh:"
    blob = b"".join(len(each).to_bytes(4) + each for each in parts)
    Path("fido.pub").write_bytes(parts[0] + b" " + base64.b64encode(blob))
    assert "FIDO" in invoke(*KEYGEN, "fido.pub").stderr
    (agent.folder / "ada.pub").unlink()
    assert "not one public key" in invoke(*KEYGEN, agent.folder / "ada").stderr


@pytest.mark.usefixtures("ada")
def test_an_empty_a_stopped_and_an_unnamed_agent_are_told_apart(agent: Agent, monkeypatch):
    agent.remove("ada")
    with pytest.raises(LedgerError, match=r"KEY_UNAVAILABLE.*utility.ada.key.*locked or empty"):
        Identity.load(FILE)
    agent.stop()
    with pytest.raises(LedgerError, match=r"KEY_UNAVAILABLE.*No such file"):
        Identity.load(FILE)
    monkeypatch.delenv("SSH_AUTH_SOCK")
    with pytest.raises(LedgerError, match="SSH_AUTH_SOCK is not set"):
        Identity.load(FILE)


def test_a_declined_prompt_is_not_repeated_until_a_pause_has_passed(
    agent: Agent, ada: Identity, monkeypatch
):
    monkeypatch.setattr(key, "PAUSE_SECONDS", 3600)
    agent.add("ada", "-c")
    for _ in range(3):
        with pytest.raises(LedgerError, match="not confirmed"):
            ada.key.sign(b"message")
    assert agent.prompts == 1
    agent.add("ada")
    monkeypatch.setattr(key, "PAUSE_SECONDS", 0)
    assert ada.key.sign(b"message")


def test_the_longest_message_is_signed_and_a_longer_one_harms_no_other(ada: Identity):
    longest = 256 * 1024 - 64
    with pytest.raises(LedgerError, match="TOO_LARGE"):
        ada.key.sign(bytes(longest + 1))
    assert ada.key.sign(bytes(longest))


@pytest.mark.parametrize(
    ("reply", "complaint"),
    [
        (b"HTTP/1.1 400", "does not answer like ssh-agent"),
        (b"\0\0\0\5\x0c\xff\xff\xff\xff", "malformed"),
        (b"\0\0\0\5\x0c", "hung up"),
        (b"\0\0\0\0", "refuses to list"),
    ],
)
def test_a_broken_agent_gives_an_error(reply: bytes, complaint: str, monkeypatch):
    def serve() -> None:
        with listener.accept()[0] as client:
            client.recv(5)
            client.sendall(reply)

    monkeypatch.setenv("SSH_AUTH_SOCK", "broken")
    with socket.create_server("broken", family=socket.AF_UNIX) as listener:
        with ThreadPoolExecutor() as threads:
            serving = threads.submit(serve)
            assert complaint in invoke(*KEYGEN).stderr
        serving.result()


def test_a_silent_agent_is_given_up(monkeypatch):
    monkeypatch.setenv("SSH_AUTH_SOCK", "silent")
    monkeypatch.setattr(ssh_agent, "ANSWER_SECONDS", 0.01)
    with socket.create_server("silent", family=socket.AF_UNIX):
        assert "did not answer" in invoke(*KEYGEN).stderr


def test_others_may_read_the_file_but_not_write_it(ada: Identity):
    FILE.write_bytes(FILE.read_text().replace("\n", "\r\n").encode("utf-16"))
    FILE.chmod(0o644)
    assert Identity.load(FILE).public_key == ada.public_key
    FILE.chmod(0o664)
    with pytest.raises(LedgerError, match="another user can change it"):
        Identity.load(FILE)


@pytest.mark.parametrize(
    "change",
    [
        {"purpose": "witness"},
        {"name": "ada"},
        {"public_key": "00"},
        {"location": "gpg-agent"},
        {"location": None},
        {"private_key": "00" * 32},
    ],
    ids=str,
)
def test_a_malformed_file_is_named(change: dict[str, object]):
    public_key = Identity.generate("utility/ada").public_key.hex()
    content = {"purpose": "identity", "name": "utility/ada", "public_key": public_key}
    FILE.write_text(json.dumps(content | {"location": "ssh-agent"} | change))
    FILE.chmod(0o600)
    with pytest.raises(LedgerError, match=r"CONFIG_INVALID.*utility.ada.key"):
        Identity.load(FILE)
