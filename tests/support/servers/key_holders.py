"""A real ssh-agent and real SoftHSM tokens, each in a folder of the test's own."""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pkcs11
import pytest
from pkcs11 import Attribute, KeyType

from twinledger.system.credentials.external import pkcs11_token

SOFTHSM = "/usr/lib/softhsm/libsofthsm2.so"
PIN = "123456"
ED25519, ED448, P256 = map(bytes.fromhex, ("06032b6570", "06032b6571", "06082a8648ce3d030107"))
"""The object identifiers of the curves, in DER."""
_PACKAGES = {"ssh-agent": "openssh-client", "softhsm2-util": "softhsm2", "pkcs11-tool": "opensc"}


def require_programs(*names: str) -> None:
    """Skips the test unless these programs are installed."""
    for name in names:
        if shutil.which(name) is None:
            pytest.skip(f"{name} is not installed: sudo apt-get install {_PACKAGES[name]}")


def _run(*words: object) -> str:
    return subprocess.check_output(
        [*map(str, words)], text=True, stdin=subprocess.DEVNULL, timeout=60
    )


class Agent:
    """An ssh-agent's process. It declines whatever needs confirming, and counts the prompts."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.socket = folder / "agent"
        self._prompts, askpass = folder / "prompts", folder / "askpass"
        self._prompts.touch()
        askpass.write_text(f"#!/bin/sh\necho >> '{self._prompts}'\nexit 1\n")
        askpass.chmod(0o700)
        self._process = subprocess.Popen(
            ["ssh-agent", "-D", "-s", "-a", self.socket],
            env=os.environ | {"SSH_ASKPASS": str(askpass), "SSH_ASKPASS_REQUIRE": "force"},
            stdout=subprocess.PIPE,
        )
        assert self._process.stdout
        assert self._process.stdout.readline()  # it prints its socket once it listens

    @property
    def prompts(self) -> int:
        """How often it has asked for a confirmation."""
        return len(self._prompts.read_text())

    def add(self, name: str, *options: str, kind: str = "ed25519") -> Path:
        """Adds a key, which is made if it is new; returns its public file."""
        private = self.folder / name
        if not private.exists():
            _run("ssh-keygen", "-q", "-t", kind, "-N", "", "-C", name, "-f", private)
        _run("ssh-add", "-q", *options, private)
        return private.with_suffix(".pub")

    def remove(self, name: str) -> None:
        """Takes a key out."""
        _run("ssh-add", "-q", "-d", self.folder / name)

    def fingerprint(self, name: str) -> str:
        """Returns a key's fingerprint, as OpenSSH prints it."""
        return _run("ssh-keygen", "-l", "-f", self.folder / name).split()[1]

    @contextmanager
    def stalled(self) -> Iterator[None]:
        """Suspends the process, which then takes requests and answers none."""
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def stop(self) -> None:
        """Ends the process, if it still runs."""
        with self._process:
            self._process.terminate()


@pytest.fixture
def agent(monkeypatch: pytest.MonkeyPatch) -> Iterator[Agent]:
    """An empty agent, which SSH_AUTH_SOCK names."""
    require_programs("ssh-agent")
    with tempfile.TemporaryDirectory() as folder:  # `tmp_path` may be too long for a socket
        started = Agent(Path(folder))
        monkeypatch.setenv("SSH_AUTH_SOCK", str(started.socket))
        yield started
        started.stop()


class Hsm:
    """SoftHSM, as this process sees it."""

    def add_token(self, label: str) -> None:
        """Makes a token. Like `restart`, it ends all sessions."""
        pins = "--pin", PIN, "--so-pin", "654321"
        _run("softhsm2-util", "--init-token", "--free", "--label", label, *pins)
        self.restart()

    def add_keys(self, *labels: str, curve: bytes = ED25519, **private: bool) -> None:
        """Makes key pairs in the token `vault`, before anything has logged in."""
        token = pkcs11.lib(os.path.realpath(SOFTHSM)).get_token(token_label="vault")
        kind = KeyType.EC if curve == P256 else KeyType.EC_EDWARDS
        with token.open(rw=True, user_pin=PIN) as session:
            for label in labels:
                session.generate_keypair(
                    kind,
                    label=label,
                    id=label.encode(),
                    store=True,
                    public_template={Attribute.EC_PARAMS: curve},
                    private_template={Attribute[name]: each for name, each in private.items()},
                )

    def uri(self, label: str) -> str:
        """Returns the URI of a key in the token `vault`."""
        return f"pkcs11:token=vault;object={label}?module-path={SOFTHSM}"

    def drop_sessions(self) -> None:
        """Ends all sessions, as when a device is pulled out and put back."""
        pkcs11.lib(os.path.realpath(SOFTHSM)).reinitialize()

    def restart(self) -> None:
        """Forgets the library and all logins, as a new process would."""
        pkcs11_token._logins.clear()
        pkcs11.unload(os.path.realpath(SOFTHSM))


@pytest.fixture
def hsm(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hsm]:
    """SoftHSM with the empty token `vault`, whose PIN is in the environment."""
    require_programs("softhsm2-util")
    if not Path(SOFTHSM).exists():
        pytest.skip(f"SoftHSM's library is not at {SOFTHSM}")
    (tmp_path / "tokens").mkdir()
    (tmp_path / "softhsm.conf").write_text(f"directories.tokendir = {tmp_path}/tokens\n")
    monkeypatch.setenv("SOFTHSM2_CONF", str(tmp_path / "softhsm.conf"))
    monkeypatch.setenv("TWINLEDGER_PASSPHRASE", PIN)
    made = Hsm()
    made.add_token("vault")
    yield made
    made.restart()
