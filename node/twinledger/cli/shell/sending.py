"""Adds a command's co-signers to every transaction that it sends, and stops sending at Ctrl-C.

Both are properties of the command's client, not arguments of its calls. So they also apply to the
transactions that the SDK builds by itself, and no command can forget to pass them on.
"""

import asyncio
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final
from weakref import WeakKeyDictionary

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.asking.options import asking_terms, not_approvable
from twinledger.cli.shell.interrupts import Interrupts
from twinledger.client import (
    Identity,
    Ledger,
    Operation,
    OutcomeUnknown,
    SignedTransaction,
)
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.proofs.wording.phrases import plural
from twinledger.system.rpc import cancel_and_wait

_WAITING: Final = "Waiting for the outcome of what is in flight. Ctrl-C again stops at once."
_OF_ASKING: Final = ("ask_approval", "recount_samples")
_attached: Final["WeakKeyDictionary[Ledger, TransactionSender]"] = WeakKeyDictionary()


class TransactionSender:
    """The transactions of one connection.

    The first Ctrl-C lets those in flight come to their outcome, and nothing more is sent. The
    second one ends the command at once.

    Attributes:
        co_signers: The identities that sign after the connection's own.
        interrupts: Runs the command's event loop.
        interrupted: Set at the first Ctrl-C, or by a command that must send no more.
        done: How many transactions that were sent singly took effect.
        last: The last transaction that was sent singly.
        unknown: The ids of those that are in flight, or whose outcome no node reported.
    """

    def __init__(self, co_signers: Sequence[Identity]) -> None:
        self.co_signers = co_signers
        self.interrupts = Interrupts()
        self.interrupted = asyncio.Event()
        self.done = 0
        self.last: SignedTransaction | None = None
        self.unknown: set[bytes] = set()
        self._in_flight = 0
        self._idle = asyncio.Event()

    @staticmethod
    def of(ledger: Ledger) -> "TransactionSender":
        """Returns the sender that a command's client is attached to."""
        return _attached[ledger]

    def attach(self, ledger: Ledger) -> Ledger:
        """Returns a client that sends through this sender."""
        attached = ledger.with_options(
            co_signers=self.co_signers,
            refuse_misfits=True,
            before_signing=_sign_only_requests if asking_terms() else None,
            around_sending=self.submitting,
        )
        _attached[attached] = self
        return attached

    @staticmethod
    def alone(ledger: Ledger) -> Ledger:
        """Leaves out the further signers, whose signatures only an admin may simulate."""
        return TransactionSender(()).attach(ledger)

    @contextmanager
    def submitting(self, transaction: SignedTransaction) -> Iterator[None]:
        """Keeps account of a transaction while a block submits it."""
        with self.in_flight():
            self.last = transaction
            is_new = not transaction.deliveries.open
            if is_new:
                self.unknown.add(transaction.id)
            try:
                yield
            except OutcomeUnknown:
                raise
            except Exception:
                self.unknown.discard(transaction.id)
                raise
            self.unknown.discard(transaction.id)
            self.done += is_new

    async def run[Result](self, work: Awaitable[Result]) -> Result:
        """Awaits a command's work; each Ctrl-C arrives here as a cancellation."""
        task = asyncio.ensure_future(work)
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            self.interrupted.set()
            if self._in_flight and self.interrupts.count <= 1:
                with suppress(OSError):  # Ctrl-C has ended the reader of a pipe too
                    click.echo(_WAITING, err=True)
                await self._idle.wait()
            raise
        finally:
            await cancel_and_wait(task)

    @contextmanager
    def in_flight(self) -> Iterator[None]:
        """Makes the first Ctrl-C wait for the end of the block."""
        if self.interrupted.is_set():
            raise asyncio.CancelledError
        self._in_flight += 1
        self._idle.clear()
        try:
            yield
        finally:
            self._in_flight -= 1
            if not self._in_flight:
                self._idle.set()

    async def unless_interrupted[Result](self, step: Awaitable[Result]) -> Result | None:
        """Returns the result of a step that sends nothing, or None at Ctrl-C."""
        task = asyncio.ensure_future(step)
        ctrl_c = asyncio.create_task(self.interrupted.wait())
        try:
            await asyncio.wait((task, ctrl_c), return_when=asyncio.FIRST_COMPLETED)
            return None if self.interrupted.is_set() else task.result()
        finally:
            await cancel_and_wait(task, ctrl_c)

    def print_interruption(self) -> None:
        """Says what became of the transactions of a command that Ctrl-C has ended."""
        if self.done:
            click.echo(
                f"Interrupted after {plural(self.done, 'transaction')} took effect.", err=True
            )
        for transaction_id in self.unknown:
            status = next_command(Step.ASK_OUTCOME, transaction_id=transaction_id.hex())
            text = "A transaction may yet take effect. Before you repeat anything, look it up"
            click.echo(f"{text}: {status}", err=True)


def _sign_only_requests(operations: Sequence[Operation]) -> None:
    """Keeps a command with `--ask` from signing anything but its request for approval."""
    if not all(operation.WhichOneof("kind") in _OF_ASKING for operation in operations):
        raise not_approvable("it signs or sends transactions of its own")
