"""A running node: its start, its tasks, and its shutdown."""

import asyncio
import logging
import time
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, Self

from twinledger.compiled import FORM
from twinledger.core.consortium.governance.protocol import KNOWN_VERSIONS
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.assembly import Components
from twinledger.server.configuration import Configuration
from twinledger.server.keys_in_use import KeysLeft
from twinledger.server.resources import Resources
from twinledger.server.serving import Ports
from twinledger.server.storage.disk.failure import OutOfFiles
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.system.credentials.key_files import AskPassphrase, passphrase_of_environment
from twinledger.system.credentials.profile import Profile

_CALLS_END_S: Final = 5.0
"""Cancelled calls end within moments; this only keeps a faulty one from holding up the stop."""
_LOOK_FOR_KEYS_S: Final = 1.0
_SAVE_MEMORY_EVERY_S: Final = 5.0
"""The peer memory guards against operators, not crashes."""

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class RunningNode:
    """A running node."""

    resources: Resources
    components: Components
    ports: Ports
    _keys_replaced: asyncio.Event = field(default_factory=asyncio.Event)
    _keys_left: KeysLeft = field(init=False)
    _records_were_changed: asyncio.Event = field(default_factory=asyncio.Event)
    _epoch_opened: asyncio.Event = field(default_factory=asyncio.Event)

    def __post_init__(self) -> None:
        """Assumes that the record names the keys in use; if not, it is unknown since when."""
        self._keys_left = KeysLeft(self.resources.keys)

    @classmethod
    async def start(
        cls,
        folder: DataFolder,
        configuration: Configuration,
        ask_passphrase: AskPassphrase = passphrase_of_environment,
        peer_profile: Profile | None = None,
        protocol_versions: Collection[int] = KNOWN_VERSIONS,
    ) -> Self:
        """Opens the resources, builds the parts, and opens the ports.

        `peer_profile` holds node records of a height that this node may not have reached yet.
        `protocol_versions` are the versions that it can execute.

        Raises:
            LedgerError: the genesis file, the keys, the data or the addresses are wrong.
            StorageFailure: the disk refused.
        """
        resources = Resources.open(folder, configuration, ask_passphrase, peer_profile)
        try:
            components = Components(resources, protocol_versions)
            asyncio.get_running_loop().set_default_executor(components.threads.other)
            ports = Ports(resources, components)
            node = cls(resources, components, ports)
            resources.records.listen(node._records_changed)
            await node.ports.open()
        except BaseException:
            resources.stores.close()
            raise
        fields = {"height": components.notifier.height, "form": FORM, **ports.bound}
        logger.info("the node is up", extra=fields)
        for warning in ports.operator.setup_warnings():
            logger.warning("the node is not set up well", extra={"reason": warning})
        if configuration.transport.insecure:
            logger.warning(
                "insecure transport: connections are neither encrypted nor authenticated"
            )
        return node

    async def run_until(self, stop: asyncio.Event) -> bool:
        """Runs until `stop` is set or the node must be rebuilt. Raises any fatal error.

        It must be rebuilt when a snapshot has replaced its log, when a recovery has opened a new
        epoch (other witnesses then sign under another name), and when its record names other keys.

        Returns:
            Whether the node must be started again from the same folder.
        """
        components = self.components
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(components.replica.run(), name="replica"),
                group.create_task(
                    components.applier.run(components.replica.committed, self._executed),
                    name="applier",
                ),
                group.create_task(components.proposer.run(), name="forwarder"),
                group.create_task(components.replica.transport.run(), name="transport"),
                group.create_task(components.heads.run(), name="heads"),
                group.create_task(
                    components.monitors.leader.run(components.rounds), name="leader watch"
                ),
                group.create_task(self._keep_house(), name="housekeeping"),
                group.create_task(self._follow_transport_keys(), name="transport keys"),
                group.create_task(
                    components.snapshot_taker.run(components.rounds), name="snapshots"
                ),
                group.create_task(components.snapshot_fetcher.run(), name="snapshot fetching"),
                group.create_task(
                    components.growth.run(components.readiness.is_current), name="growth"
                ),
                group.create_task(components.replicate(), name="replication"),
                group.create_task(self.ports.connections.run(), name="connections"),
                group.create_task(self.ports.keep_credentials(), name="credentials of ports"),
            ]
            switched = components.snapshot_fetcher.switched
            await _first_of(stop, switched, self._epoch_opened, self._keys_replaced)
            rebuild = switched.is_set() or self._epoch_opened.is_set()
            if not rebuild:
                await self._leave()
            for task in tasks:
                task.cancel()
        return (rebuild or self._keys_replaced.is_set()) and not stop.is_set()

    async def close(self) -> None:
        """Closes the ports, the threads and the stores, in this order."""
        self.components.notifier.close()
        self.components.watchers.close()
        await self.ports.close()
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor())
        self.components.threads.shutdown()
        self.components.heads.save()
        self.resources.stores.close()

    async def _leave(self) -> None:
        """Stops accepting transactions and hands over leadership, so nobody waits for a timeout."""
        logger.info("the node is stopping")
        self.components.stopping = True
        self.ports.health.leave()
        if self.components.replica.leads:
            await self.components.replica.hand_over()

    async def _keep_house(self) -> None:
        components, memory = self.components, self.resources.memory
        save_at_s = time.monotonic()
        while True:
            components.monitors.look(self.resources.records, components.replica.clock.now_us())
            self.ports.health.look()
            components.replica.note_acknowledged(memory)
            components.reconfigurer.step()
            self._look_for_keys()
            if time.monotonic() >= save_at_s and not components.monitors.disk.low:
                save_at_s = time.monotonic() + _SAVE_MEMORY_EVERY_S
                try:
                    memory.save()
                except OutOfFiles as failure:  # the next save catches up
                    logger.warning("cannot save peer state", extra={"reason": failure.sentence})
            # Nothing else wakes the proposer after a refused proposal or a lost forward.
            self.components.proposer.wake()
            if components.has_unfinished_work:
                components.rounds.stir()
            await components.rounds.next()

    def _look_for_keys(self) -> None:
        """Requests a restart once the node's record names other keys that are in the key folder.

        It waits until the head of the block that changed them is certified, because that head still
        needs the old key.
        """
        own, keys = self.resources.records.own, self.resources.keys
        if own is None or self._keys_replaced.is_set() or keys.are_of(own):
            return
        try:
            available = keys.replaced_by(self.resources.configuration.keys.folder, own)
        except LedgerError as error:
            logger.warning("a key is unusable", extra={"reason": error.summary})
            return
        if available and self.components.notifier.certified_height >= self._keys_left.height:
            logger.info("switching to new keys", extra={"height": self.components.notifier.height})
            self._keys_replaced.set()

    def _records_changed(self) -> None:
        self._records_were_changed.set()
        self.components.diallings_changed()

    async def _follow_transport_keys(self) -> None:
        """Keeps the transport keys in use up to date with the key folder and the node records."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(_LOOK_FOR_KEYS_S):
                    await self._records_were_changed.wait()
            changed = self._records_were_changed.is_set()
            self._records_were_changed.clear()
            try:
                if await self.resources.held.look():
                    changed = True
                    self.components.diallings_changed()
            except LedgerError as error:
                logger.warning("a transport key is unusable", extra={"reason": error.summary})
            # Only after reading the keys. Otherwise the ports would need a second new server for
            # them.
            if changed:
                self.ports.credentials_changed()

    async def _executed(self, execution: Execution) -> None:
        height = execution.header.height
        leaf = execution.writes.get(CONSORTIUM_KEY)
        consortium = None if leaf is None else Consortium.decode(leaf)
        nodes = None if consortium is None else consortium.peers
        if consortium is not None and consortium.epoch != self.resources.ledger_epoch:
            logger.info("a new epoch begins", extra={"epoch": consortium.epoch, "height": height})
            self._epoch_opened.set()
        previous = self.resources.records.own
        self.resources.records.executed(height, nodes)
        self._keys_left.executed(height, previous, self.resources.records.own)
        if previous is not None and self.resources.records.own is None:
            # It goes on running, so that its clients still get the answers that they await.
            removed = LedgerError(Code.NODE_REMOVED, previous.node_id)
            logger.warning(removed.summary, extra={"next_step": removed.next_step})
        await self.components.executed(execution)
        self.ports.executed(execution.writes)


async def _first_of(*events: asyncio.Event) -> None:
    """Waits until one of the events is set."""
    waits = [asyncio.create_task(event.wait()) for event in events]
    try:
        await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for wait in waits:
            wait.cancel()


async def await_calls() -> None:
    """Lets the tasks of cancelled calls end. gRPC's `stop` returns before they have.

    The runner would cancel them a second time, which gRPC logs as a failure.
    """
    if tasks := asyncio.all_tasks() - {asyncio.current_task()}:
        await asyncio.wait(tasks, timeout=_CALLS_END_S)
