"""Where an identity's new key comes from: it is made in a file, or is in ssh-agent or a token."""

import functools
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, NamedTuple

import click

from twinledger.cli.shell.answers import narrate
from twinledger.cli.shell.asking.options import refuse_to_ask
from twinledger.cli.shell.output import warning_lines
from twinledger.cli.shell.passphrases import ask_pin, new_passphrase, sealed_option
from twinledger.client import Identity
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import MessageSigner, SigningKey
from twinledger.system.credentials.external import ssh_agent
from twinledger.system.credentials.external.pkcs11_uri import Pkcs11Uri

_FORWARDING: Final = "A host to which you forward this agent (ssh -A) can sign with this key."


class NewKey(NamedTuple):
    """A public key and its proof of possession, with which the ledger registers it."""

    public_key: bytes
    key_proof: bytes


@dataclass(frozen=True, slots=True)
class KeySource:
    """The user's choice.

    Attributes:
        sealed: Whether a key that is made gets a passphrase.
        agent_key: Selects a key of ssh-agent; empty for its only one.
        token_key: Selects a key of a PKCS#11 token.
    """

    sealed: bool
    agent_key: str | None
    token_key: Pkcs11Uri | None

    @property
    def is_external(self) -> bool:
        """Whether the key exists already, outside any file."""
        return self.agent_key is not None or self.token_key is not None

    def write(self, name: str, out: Path, others: Iterable[Identity] = ()) -> NewKey:
        """Writes the key file of an identity, once its key has shown that it signs.

        Raises:
            LedgerError: KEY_UNSUITABLE if one of the `others` has this key; the errors of
                `Identity.load` and `Identity.save`.
        """
        refuse_to_ask("it would write a key file. An identity can be added by --public-key")
        created = Identity(names.identity(name), self._key(out))
        for other in others:
            if other.public_key == created.public_key:
                raise LedgerError(Code.KEY_UNSUITABLE, f"it is already the key of {other.name}")
        proof = created.key_proof
        created.save(out, new_passphrase(out, self.sealed))
        if self.agent_key is not None:
            narrate(warning_lines([_FORWARDING]), err=True)
        return NewKey(created.public_key, proof)

    def describe(self, out: Path) -> str:
        """Returns where the private key is, as the end of a sentence."""
        holder = "the token" if self.token_key else "ssh-agent"
        return f"in {holder}, and {out} refers to it" if self.is_external else f"in {out}"

    def _key(self, out: Path) -> MessageSigner:
        if self.agent_key is not None:
            return ssh_agent.choose_key(self.agent_key)
        if self.token_key is not None:
            from twinledger.system.credentials.external import (
                pkcs11_token,  # needs the extra `pkcs11`
            )

            return pkcs11_token.open_key(self.token_key, lambda: ask_pin(out))
        return SigningKey.generate()


def key_source_options[Command: Callable[..., Any]](command: Command) -> Callable[..., Any]:
    """Adds `--sealed`, `--ssh-agent` and `--pkcs11`; the command gets `source`."""

    @sealed_option
    @click.option(
        "--ssh-agent",
        "agent_key",
        is_flag=False,
        flag_value="",
        metavar="[KEY]",
        help="Use an Ed25519 key that is in ssh-agent. KEY is its .pub file or its SHA256:"
        " fingerprint, and is needed if there are several.",
    )
    @click.option(
        "--pkcs11",
        "uri",
        metavar="URI",
        help="Use an Ed25519 key that is in a PKCS#11 token, like"
        " 'pkcs11:token=LABEL;object=LABEL?module-path=LIBRARY'. The PIN is taken like a"
        " passphrase.",
    )
    @functools.wraps(command)
    def with_source(
        *args: Any, sealed: bool, agent_key: str | None, uri: str | None, **kwargs: Any
    ) -> Any:
        if sealed + (agent_key is not None) + (uri is not None) > 1:
            raise click.UsageError("use only one of --sealed, --ssh-agent and --pkcs11")
        source = KeySource(sealed, agent_key, None if uri is None else Pkcs11Uri.parse(uri))
        return command(*args, source=source, **kwargs)

    return with_source
