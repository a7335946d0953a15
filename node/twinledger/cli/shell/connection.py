"""Finds a command's nodes and identity, from a devnet, a profile or the environment."""

import asyncio
import functools
import shlex
import sys
from collections.abc import AsyncIterable, Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.shell.advice import (
    DEVNET_VARIABLE,
    PROFILE_VARIABLE,
    next_command,
    remember_identity,
)
from twinledger.cli.shell.asking.options import ask_options, pointing_to_ask, submit
from twinledger.cli.shell.consent import implausible_option
from twinledger.cli.shell.options import DIRECTORY, FILE, SECONDS, asking_option, connection_option
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.cli.shell.profiles import from_environment, named_ledger
from twinledger.cli.shell.sending import TransactionSender
from twinledger.client import (
    AnsweredApproval,
    Identity,
    Ledger,
    Operation,
    OutcomeUnknown,
    Profile,
    Rejected,
    TransactionReceipt,
    connect,
)
from twinledger.core.ledger import names
from twinledger.core.ledger.catalogue.steps import PROGRAM, Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.receipt import EventKind
from twinledger.devnet.layout import DEFAULT_IDENTITY, Layout, profile_path
from twinledger.system.credentials.external.key import ExternalKey
from twinledger.system.credentials.key_files import AskPassphrase
from twinledger.system.rpc import NO_ANSWER

_UNCERTIFIED_WARNING: Final = (
    "Warning: what can be proven is old. A node has reached block {}, but not enough members' "
    "nodes have signed it yet; `{}` names those that are silent."
)
_SLOW_KEY_WARNING: Final = (
    "Warning: waiting for your key took {:.0f} s, which counts against --timeout. The nodes may be "
    "well; confirm sooner, or raise it."
)
_LEADER_SECONDS: Final = 2.0

_ABSENT: Final = frozenset(
    {
        Code.TWIN_NOT_FOUND,
        Code.MODEL_NOT_FOUND,
        Code.UNKNOWN_RULE,
        Code.IDENTITY_NOT_FOUND,
        Code.CONTENT_NOT_FOUND,
        Code.BLOCK_NOT_FOUND,
    }
)


@frozen
class Target:
    """The nodes that a command connects to, and the identity that it uses.

    Attributes:
        trusted: The chain, and the nodes with their certificates.
        identity: The signing identity; without one the command can only read.
        devnet: The devnet that this comes from, if any.
        identity_named: Whether the user chose the identity, as opposed to a devnet's default.
        file: The profile's file, if one was named; the client keeps it up to date.
    """

    trusted: Profile
    identity: Identity | None
    devnet: Layout | None = None
    identity_named: bool = True
    file: Path | None = None


@frozen
class Connection:
    """A target together with the other connection options.

    Attributes:
        target: The nodes and the calling identity.
        timeout_seconds: The timeout of each call.
        verify: Whether reads must be proven.
        node: The id or client address of the first node to try; None for the profile's choice.
        co_signers: The identities that sign each transaction after the target's.
    """

    target: Target
    timeout_seconds: float
    verify: bool = True
    node: str | None = None
    co_signers: tuple[Identity, ...] = ()

    @property
    def profile_file(self) -> Path | None:
        """The file that names the nodes: the devnet's profile, or the one that the user named."""
        return profile_path(self.target.devnet.path) if self.target.devnet else self.target.file

    def key_file(self, identity: str) -> Path | None:
        """Returns the devnet's path for this identity's key file, or None without a devnet.

        Raises:
            LedgerError: BAD_IDENTITY; the name is checked because it becomes part of a path.
        """
        devnet = self.target.devnet
        return devnet.key_file(names.identity(identity)) if devnet else None

    def signing_for(self, identity: str) -> "Connection":
        """Returns a connection that signs as the admin of that identity's member.

        This applies only on a devnet, and only if the user has not chosen an identity.
        """
        target = self.target
        name = f"{identity.partition('/')[0]}/{DEFAULT_IDENTITY}"
        devnet = target.devnet
        if devnet is None or target.identity_named or not devnet.key_file(name).exists():
            return self
        admin = devnet.identity(name, ask_passphrase)
        return replace(self, target=replace(target, identity=admin))

    def run[Result](self, work: Callable[[Ledger], Awaitable[Result]]) -> Result:
        """Connects, does the work, and disconnects."""
        # Read a devnet's profile again: this very command may have recorded a certificate in it.
        trusted = self.target.devnet.profile if self.target.devnet else self.target.trusted
        sending = TransactionSender(self.co_signers)

        async def connected() -> Result:
            async with connect(
                [self.node] if self.node else [],
                profile=self.target.file or trusted,
                identity=self.target.identity,
                timeout_seconds=self.timeout_seconds,
                verify=self.verify,
            ) as ledger:
                try:
                    return await sending.run(work(sending.attach(ledger)))
                except OutcomeUnknown as error:
                    if leaderless := await _without_leader(ledger):
                        # The write itself reports only a timeout; the missing leader is the cause.
                        raise OutcomeUnknown(error.transaction, leaderless) from error
                    raise
                except LedgerError as error:
                    if (advised := await self._with_advice(ledger, error)) is error:
                        raise
                    raise advised from error
                finally:
                    # Warn after an error too: a missing record may just not be certified yet.
                    if ledger.uncertified_height:
                        self._warn_uncertified(ledger.uncertified_height)

        try:
            with self._warning_of_slow_keys():
                result = sending.interrupts.run(connected)
        except KeyboardInterrupt:
            sending.print_interruption()
            raise
        if self.target.devnet is not None and _may_change_nodes(result):
            from twinledger.devnet.control import Devnet  # needs the extra `node`
            from twinledger.devnet.updating import update_folder

            # The next command must not sign as a removed member, nor ask a node that has left.
            _, views = asyncio.run(Devnet.open(self.target.devnet.path).ask_nodes())
            update_folder(self.target.devnet.path, views)
        return result

    async def _with_advice(self, ledger: Ledger, error: LedgerError) -> LedgerError:
        """Returns an error with the advice that only the command line can give; else itself."""
        is_absent = error.code in _ABSENT and not isinstance(error, Rejected)
        if is_absent and ledger.uncertified_height:
            advice = (  # the usual one, to create the record, may be wrong
                "It may be newer than what can be proven, so do not make it again. Ask with"
                " --unverified for a node's word, or when enough members sign again."
            )
            return LedgerError(error.code, error.detail, next_step=advice)
        if error.code is not Code.NOT_AGREED:
            return await pointing_to_ask(ledger, error)
        own = ["--node", node] if (node := self._own_node()) else []
        words = [PROGRAM, *sys.argv[1:], "--unverified", *own]
        detail = f"{error.detail}. To trust a single node: `{shlex.join(words)}`"
        return LedgerError(error.code, detail)

    def submit(self, operation: Operation) -> TransactionReceipt:
        """Submits a transaction of one operation, and returns its receipt."""
        return self.run(lambda ledger: submit(ledger, operation))

    def collect[Result](self, listing: Callable[[Ledger], AsyncIterable[Result]]) -> list[Result]:
        """Returns all entries of a listing."""

        async def work(ledger: Ledger) -> list[Result]:
            return [result async for result in listing(ledger)]

        return self.run(work)

    @property
    def signers(self) -> tuple[Identity, ...]:
        """The identities that sign each transaction."""
        return tuple(filter(None, (self.target.identity, *self.co_signers)))

    @contextmanager
    def _warning_of_slow_keys(self) -> Iterator[None]:
        """Names the likely cause of a timeout, if an agent or a token took most of the time."""
        try:
            yield
        except LedgerError as error:
            keys = [signer.key for signer in self.signers]
            seconds = sum(key.waited_seconds for key in keys if isinstance(key, ExternalKey))
            if error.code in NO_ANSWER and seconds > self.timeout_seconds / 2:
                click.echo(_SLOW_KEY_WARNING.format(seconds), err=True)
            raise

    def _warn_uncertified(self, height: int) -> None:
        node = self.node or self._own_node() or self.target.trusted.nodes[0].node_id
        status = next_command(Step.NODE_STATUS, node=node)
        click.echo(_UNCERTIFIED_WARNING.format(height, status), err=True)

    def run_up_to_date[Result](self, work: Callable[[Ledger], Awaitable[Result]]) -> Result:
        """Like `run`, but reads see everything that several members' nodes have executed.

        For commands that build a transaction from their reads. The node may lag behind the one that
        served the previous command, or may lie to block a vote against its member.
        """

        async def up_to_date(ledger: Ledger) -> Result:
            await ledger.catch_up()
            return await work(ledger)

        return self.run(up_to_date)

    def _own_node(self) -> str | None:
        """Returns the id of the caller's own member's node, unless the user named a node.

        The nearest node may be the very one that disagrees with all others.
        """
        if self.node or self.target.identity is None:
            return None
        own = self.target.identity.member
        node_ids = [node.node_id for node in self.target.trusted.nodes]
        return next((node_id for node_id in node_ids if names.owner_of(node_id) == own), None)


def _may_change_nodes(result: object) -> bool:
    """Returns whether a result is the receipt of a decided proposal or of a node's replacement."""
    result = result.receipt if isinstance(result, AnsweredApproval) else result
    events = result.events if isinstance(result, TransactionReceipt) else ()
    return any(
        event.kind in (EventKind.PROPOSAL_PASSED, EventKind.NODE_REPLACED) for event in events
    )


async def _without_leader(ledger: Ledger) -> str:
    """Returns the NO_LEADER message if the nodes have no leader; a write would silently wait."""
    try:
        await ledger.linearize(timeout_seconds=_LEADER_SECONDS)
    except LedgerError as error:
        if error.code is Code.NO_LEADER:
            return error.summary.removesuffix(".")
    return ""


def ledger_options[Command: Callable[..., Any]](command: Command) -> Callable[..., Any]:
    """Adds `--devnet`, `--as` and `--profile`; the command gets the arguments of `find_target`."""

    @connection_option(
        "--devnet",
        type=DIRECTORY,
        is_eager=True,  # a time without a zone is read in that of the profile
        help="Use the trial ledger in this folder (see `devnet up`). [environment:"
        " TWINLEDGER_DEVNET]",
    )
    @connection_option(
        "--as",
        "identity",
        metavar="MEMBER/NAME",
        help="On a trial ledger: sign as this identity, not as the first member's admin.",
    )
    @connection_option(
        "--profile",
        type=FILE,
        is_eager=True,
        help="Use the ledger, nodes and key that this file names. [environment:"
        " TWINLEDGER_PROFILE]",
    )
    @functools.wraps(command)
    def with_options(*args: Any, **kwargs: Any) -> Any:
        return command(*args, **kwargs)

    return with_options


def target_options[Command: Callable[..., Any]](command: Command) -> Callable[..., Any]:
    """Adds `--devnet`, `--as` and `--profile`; the command gets `target`."""

    @ledger_options
    @functools.wraps(command)
    def with_target(
        *args: Any, devnet: Path | None, identity: str | None, profile: Path | None, **kwargs: Any
    ) -> Any:
        target = find_target(devnet, identity, profile)
        if target.identity is not None:
            remember_identity(target.identity.name)
        return command(*args, target=target, **kwargs)

    return with_target


def verified_connection_options[Command: Callable[..., Any]](
    command: Command,
) -> Callable[..., Any]:
    """Adds the options of a target, `--node` and `--timeout`; the command gets `connection`."""

    @target_options
    @connection_option(
        "--node",
        "first_node",
        metavar="NODE",
        help="Try this node first, by id or client address, instead of the nearest.",
    )
    @connection_option(
        "--timeout",
        "timeout_seconds",
        type=SECONDS,
        default=30.0,
        show_default=True,
        metavar="SECONDS",
        help="How long to wait for each answer.",
    )
    @functools.wraps(command)
    def with_connection(
        *args: Any, target: Target, first_node: str | None, timeout_seconds: float, **kwargs: Any
    ) -> Any:
        connection = Connection(target, timeout_seconds, node=first_node)
        return command(*args, connection=connection, **kwargs)

    return with_connection


def connection_options[Command: Callable[..., Any]](command: Command) -> Callable[..., Any]:
    """Adds the options of a connection with `--unverified`; the command gets `connection`."""

    @verified_connection_options
    @connection_option(
        "--unverified",
        is_flag=True,
        help="Take the node's word for its answers, without checking their proofs.",
    )
    @functools.wraps(command)
    def with_choice(*args: Any, connection: Connection, unverified: bool, **kwargs: Any) -> Any:
        return command(*args, connection=replace(connection, verify=not unverified), **kwargs)

    return with_choice


def find_target(
    devnet: Path | None,
    identity: str | None,
    profile: Path | None,
    ask: AskPassphrase = ask_passphrase,
) -> Target:
    """Returns the target that the options name, or else the environment.

    Raises:
        LedgerError: NO_LEDGER_NAMED if neither names one, CONFIG_INVALID if it is invalid.
        click.UsageError: both a devnet and a profile are named.
    """
    devnet, profile = named_ledger(devnet, profile)
    if devnet is not None:
        return _of_devnet(devnet, identity, ask)
    if profile is None:
        raise LedgerError(Code.NO_LEDGER_NAMED)
    if identity is not None:
        raise click.UsageError("--as works only with --devnet; a profile names its own key file")
    trusted = Profile.load(profile)
    identity_of_key = Identity.load(trusted.key, ask) if trusted.key else None
    return Target(trusted, identity_of_key, file=profile)


def _of_devnet(folder: Path, identity: str | None, ask: AskPassphrase) -> Target:
    layout = Layout.load(folder)
    return Target(
        layout.profile,
        layout.identity(identity, ask),
        devnet=layout,
        identity_named=identity is not None,
    )


def also_sign_option[Command: Callable[..., Any]](command: Command) -> Callable[..., Any]:
    """Adds `--also-sign`; the command gets the identities of those keys as `co_signers`."""

    @asking_option(
        "--also-sign",
        "also",
        type=FILE,
        multiple=True,
        metavar="KEY",
        help="Another identity's key file, which signs too, as a sign-off may demand. Repeatable.",
    )
    @functools.wraps(command)
    def with_co_signers(*args: Any, also: tuple[Path, ...], **kwargs: Any) -> Any:
        co_signers = tuple(Identity.load(path, ask_passphrase) for path in also)
        return command(*args, co_signers=co_signers, **kwargs)

    return with_co_signers


def writing_options[Command: Callable[..., Any]](command: Command) -> Callable[..., Any]:
    """Adds the options of a command that sends transactions; the command gets `connection`.

    The keys of `--also-sign` sign every transaction that is sent over that connection. With
    `--ask` the first is put up for approval instead, which ends the command.
    """

    @connection_options
    @also_sign_option
    @ask_options
    @implausible_option
    @functools.wraps(command)
    def with_signers(
        *args: Any, connection: Connection, co_signers: tuple[Identity, ...], **kwargs: Any
    ) -> Any:
        return command(*args, connection=replace(connection, co_signers=co_signers), **kwargs)

    return with_signers


def find_caller(
    devnet: Path | None, profile: Path | None, key: Path | None, node: str | None = None
) -> Identity | None:
    """Returns the identity of `key`, else the target's; nodes answer only authenticated callers.

    A `node` of a devnet is called by the admin of its own member, who alone may operate it.
    """
    if key is not None:
        return Identity.load(key, ask_passphrase)
    if not any((devnet, profile, *map(from_environment, (DEVNET_VARIABLE, PROFILE_VARIABLE)))):
        return None
    target = find_target(devnet, None, profile)
    if target.devnet is not None:
        for entry in target.devnet.nodes:
            if node in (entry.name, entry.client_address):
                return target.devnet.identity(f"{entry.member}/{DEFAULT_IDENTITY}", ask_passphrase)
    return target.identity


def caller_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Adds the options of `find_caller`, for a command that asks the one node of its `--node`."""
    for option in (
        connection_option("--key", type=FILE, help="Call as the identity of this key file."),
        connection_option("--profile", type=FILE, help="The profile that names that node."),
        connection_option("--devnet", type=DIRECTORY, help="The devnet of the node of --node."),
    ):
        command = option(command)
    return command
