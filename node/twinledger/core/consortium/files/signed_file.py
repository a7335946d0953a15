"""The form of files that people pass around and sign: a body, an empty line, signature lines.

A signature line is an em dash, the signer's name and the base64 of a 64-byte Ed25519 signature,
separated by single spaces. The lines are sorted by the bytes of the names. The body ends in one
newline and contains no empty line, so the two parts can be separated without parsing either.
"""

from __future__ import annotations

import base64
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from twinledger.core.consortium.files.strict_json import base64_bytes
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.keys import SIGNATURE_SIZE
from twinledger.core.ledger.untrusted import excerpt

MAX_BYTES: Final = 1_048_576
_DASH: Final = "\u2014 ".encode()


@dataclass(frozen=True, slots=True, order=True)
class SignatureLine:
    """A signer's name and its signature."""

    name: str
    signature: bytes

    def encode(self) -> bytes:
        """Returns the line with its newline."""
        return _DASH + self.name.encode() + b" " + base64.b64encode(self.signature) + b"\n"


@frozen
class SignedFile:
    """A file split into body and signature lines. Only its form is checked, not the signatures."""

    body: bytes
    lines: tuple[SignatureLine, ...]

    def encode(self) -> bytes:
        """Returns the file's bytes; only the body if there are no signature lines."""
        if not self.lines:
            return self.body
        return self.body + b"\n" + b"".join(line.encode() for line in self.lines)

    def with_line(self, line: SignatureLine) -> SignedFile:
        """Returns the file with one more signature line."""
        return SignedFile(self.body, sorted_lines((*self.lines, line)))

    @classmethod
    def parse(cls, raw: bytes, code: Code, max_bytes: int = MAX_BYTES) -> SignedFile:
        """Splits a file into its body and its signature lines.

        Raises:
            LedgerError: `code`, if the file does not have this form.
        """
        if len(raw) > max_bytes:
            raise LedgerError(code, f"the file has more than {max_bytes} bytes")
        body, empty, rest = raw.partition(b"\n\n")
        if not empty:
            return cls(raw, ())
        lines = tuple(_line(line, code) for line in rest.splitlines(keepends=True))
        if not lines or lines != sorted_lines(lines):
            raise LedgerError(code, "its signatures are missing or not in the order of names")
        return cls(body + b"\n", lines)


def sorted_lines(lines: Iterable[SignatureLine]) -> tuple[SignatureLine, ...]:
    """Returns signature lines in the order that a file requires."""
    return tuple(sorted(lines, key=lambda line: line.name.encode()))


def _line(raw: bytes, code: Code) -> SignatureLine:
    name, _, text = raw.removeprefix(_DASH).removesuffix(b"\n").partition(b" ")
    signature = base64_bytes(text)
    if signature is not None and len(signature) == SIGNATURE_SIZE and name.isascii():
        line = SignatureLine(name.decode(), signature)
        if line.encode() == raw:
            return line
    raise LedgerError(code, f"{excerpt(raw.decode(errors='replace'))} is no signature line")
