"""A client of the ssh-agent that SSH_AUTH_SOCK names: it lists keys and asks for signatures.

The protocol is that of draft-miller-ssh-agent. An agent signs the bytes as they are, and its
`ssh-ed25519` signature is the plain one of RFC 8032 (RFC 8709).
"""

import base64
import hashlib
import os
import socket
import time
from functools import partial
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.keys import check_public_key
from twinledger.system.credentials.external.key import ExternalKey
from twinledger.system.credentials.key_files import KeyFile
from twinledger.system.files import platform
from twinledger.system.files.text import plain_text

LOCATION: Final = "ssh-agent"
SOCKET_VARIABLE: Final = "SSH_AUTH_SOCK"
ANSWER_SECONDS: Final = 45.0
"""Time for a person to confirm. A read token that is signed any later has almost expired."""

_MESSAGE_BYTES_MAX: Final = 256 * 1024
"""OpenSSH's limit; its agent hangs up on a longer request."""
_LIST, _LISTED, _SIGN, _SIGNED = b"\x0b", b"\x0c", b"\x0d", b"\x0e"
_ED25519: Final = b"ssh-ed25519"
_FINGERPRINT: Final = "SHA256:"


class _Reader:
    """Reads the fields of RFC 4251 from a message; raises ValueError if it is too short."""

    def __init__(self, message: bytes) -> None:
        self._message = message
        self._offset = 0

    def number(self) -> int:
        return int.from_bytes(self._take(4))

    def string(self) -> bytes:
        return self._take(self.number())

    def _take(self, size: int) -> bytes:
        start = self._offset
        self._offset = self._offset + size
        if self._offset > len(self._message):
            raise ValueError("it ends too early")
        return self._message[start : self._offset]


def _string(content: bytes) -> bytes:
    return len(content).to_bytes(4) + content


@frozen
class _SshKey:
    """A public key of any type, in SSH's encoding."""

    blob: bytes
    kind: bytes
    comment: bytes = b""

    @classmethod
    def parse(cls, blob: bytes, comment: bytes = b"") -> "_SshKey":
        return cls(blob, _Reader(blob).string(), comment)

    @classmethod
    def of_ed25519(cls, public_key: bytes) -> "_SshKey":
        return cls(_string(_ED25519) + _string(public_key), _ED25519)

    @property
    def fingerprint(self) -> str:
        digest = hashlib.sha256(self.blob).digest()
        return _FINGERPRINT + base64.b64encode(digest).decode().rstrip("=")

    def __str__(self) -> str:
        about = (self.kind + b" " + self.comment).decode(errors="replace").strip()[:80]
        return f"{self.fingerprint} ({''.join(filter(str.isprintable, about))})"

    def ed25519(self) -> bytes:
        """Returns the 32 public bytes, or raises KEY_UNSUITABLE."""
        if self.kind.startswith(b"sk-"):
            why = "is a FIDO key, which signs other bytes than it is given"
            raise LedgerError(Code.KEY_UNSUITABLE, f"{self} {why}")
        public_key = self.blob[-32:]
        if self.blob != self.of_ed25519(public_key).blob:
            raise LedgerError(Code.KEY_UNSUITABLE, f"{self} is no plain ssh-ed25519 key")
        check_public_key(public_key)
        return public_key


def choose_key(selector: str) -> ExternalKey:
    """Returns the agent's key that a public key file or a fingerprint names, or else its only one.

    Raises:
        LedgerError: KEY_UNAVAILABLE, KEY_UNSUITABLE; CONFIG_INVALID if the file cannot be read.
    """
    if selector and not selector.startswith(_FINGERPRINT):
        return open_key(_read_public_file(Path(selector).expanduser()).ed25519())
    held = _held_keys()
    if selector:
        chosen = [key for key in held if key.fingerprint == selector]
    else:
        chosen = [key for key in held if key.kind == _ED25519] or held[:1]
    if not chosen:
        raise _absent(selector or "a key", held)
    if len(chosen) > 1:
        detail = f"ssh-agent has several, so give a fingerprint: {', '.join(map(str, chosen))}"
        raise LedgerError(Code.KEY_UNSUITABLE, detail)
    return open_key(chosen[0].ed25519())


def open_key(public_key: bytes) -> ExternalKey:
    """Returns the signer for an Ed25519 key; raises KEY_UNAVAILABLE unless the agent has it."""
    key = _SshKey.of_ed25519(public_key)
    _require_held(key)
    return ExternalKey(public_key, LOCATION, partial(_sign, key))


def _read_public_file(path: Path) -> _SshKey:
    beside = Path(f"{path}.pub")  # people name the private file, as they do for ssh-add
    file = KeyFile.read(beside if os.path.isfile(beside) else path)  # noqa: PTH113 - never raises
    try:
        (line,) = plain_text(file.raw).strip().splitlines()
        _, encoded, *_ = line.split()
        return _SshKey.parse(base64.b64decode(encoded, validate=True))
    except ValueError:
        detail = f"{file.path} is not one public key of OpenSSH, like id_ed25519.pub"
        raise LedgerError(Code.KEY_UNSUITABLE, detail) from None


def _held_keys() -> list[_SshKey]:
    kind, answer = _ask(_LIST)
    if kind != _LISTED:
        raise _unavailable("ssh-agent refuses to list its keys")
    try:
        return [_SshKey.parse(answer.string(), answer.string()) for _ in range(answer.number())]
    except ValueError as error:
        raise _unavailable(f"ssh-agent's list of keys is malformed: {error}") from None


def _require_held(key: _SshKey) -> None:
    held = _held_keys()
    if all(ssh_key.blob != key.blob for ssh_key in held):
        raise _absent(f"the key {key.fingerprint}", held)


def _absent(wanted: str, held: list[_SshKey]) -> LedgerError:
    # A locked agent answers with an empty list.
    has = f"has only {', '.join(map(str, held))}" if held else "is locked or empty"
    return _unavailable(f"{wanted} is needed, but ssh-agent {has}")


def _sign(key: _SshKey, message: bytes) -> bytes:
    no_flags = bytes(4)
    request = _SIGN + _string(key.blob) + _string(message) + no_flags
    if len(request) > _MESSAGE_BYTES_MAX:
        detail = f"ssh-agent signs less than 256 KiB at once, and this has {len(message)} bytes"
        raise LedgerError(Code.TOO_LARGE, detail)
    kind, answer = _ask(request)
    if kind != _SIGNED:
        _require_held(key)  # the agent gives no reason
        why = "the use was not confirmed, or the key is restricted to SSH logins"
        raise _unavailable(f"ssh-agent refused to sign with {key.fingerprint}: {why}")
    try:
        signature = _Reader(answer.string())
        signature.string()  # its type; `ExternalKey` verifies what follows
        return signature.string()
    except ValueError as error:
        raise _unavailable(f"ssh-agent's signature is malformed: {error}") from None


def _ask(request: bytes) -> tuple[bytes, _Reader]:
    """Returns the type and the fields of the answer. A new connection survives a restart."""
    address = os.environ.get(SOCKET_VARIABLE) or platform.DEFAULT_SSH_AGENT
    if not address:
        raise _unavailable(f"no ssh-agent is known, because {SOCKET_VARIABLE} is not set")
    deadline = time.monotonic() + ANSWER_SECONDS
    try:
        with platform.local_connection(address, ANSWER_SECONDS) as agent:
            agent.sendall(_string(request))
            size = int.from_bytes(_receive(agent, 4, deadline))
            if size > _MESSAGE_BYTES_MAX:
                raise _unavailable(f"{address} does not answer like ssh-agent")
            answer = _receive(agent, size, deadline)
    except TimeoutError:
        raise _unavailable(f"ssh-agent did not answer in {ANSWER_SECONDS:g} seconds") from None
    except OSError as error:
        raise _unavailable(f"ssh-agent at {address}: {error.strerror or error}") from error
    return answer[:1], _Reader(answer[1:])


def _receive(agent: socket.socket, size: int, deadline: float) -> bytes:
    received = bytearray()
    while len(received) < size:
        if (seconds := deadline - time.monotonic()) <= 0:
            raise TimeoutError
        agent.settimeout(seconds)
        if not (part := agent.recv(size - len(received))):
            raise ConnectionError("it hung up")
        received += part
    return bytes(received)


def _unavailable(detail: str) -> LedgerError:
    return LedgerError(Code.KEY_UNAVAILABLE, detail)
