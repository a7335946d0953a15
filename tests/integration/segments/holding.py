"""Writes segments and seals by hand, and looks into the nodes of an in-process ledger."""

from itertools import count

from tests.support.cli.user import until
from twinledger.client import operations
from twinledger.client.ledger import transport_of
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.segments.files import SEAL, pack
from twinledger.core.segments.leaves import Leaf
from twinledger.core.segments.merging import seal_leaves
from twinledger.core.twins.private.bindings import find_private_twin
from twinledger.core.twins.private.collections import collection_id
from twinledger.core.twins.private.days import find_day
from twinledger.core.twins.private.keys import KeyParts
from twinledger.server.storage.content.segment_files import Copy, DayId

READERS = ("member:clinic", "member:insurer")
_retentions = count(1_000)


class Ward:
    """Three twins of the clinic with a private pulse, in a collection of their own."""

    def __init__(self, ledger, keep_days=0):
        self.ledger, self.client = ledger, ledger.client()
        keep_days = keep_days or next(_retentions)
        self.twins = [f"bed-{keep_days}-{each}" for each in "abc"]
        self.client.submit(
            *map(operations.create_twin, self.twins),
            *(
                operations.bind_series(it, ["pulse"], READERS, keep_days=keep_days)
                for it in self.twins
            ),
        )
        yesterday = ledger._nodes.now_us // DAY_US - 1
        self.day = DayId(collection_id("clinic", READERS, keep_days), yesterday)
        with ledger._nodes.snapshot() as state:
            self.slots = [
                KeyParts(find_private_twin(state, it).number, 0, 0).key for it in self.twins
            ]

    def node(self, member):
        return self.ledger._nodes._nodes[self.ledger.members.index(member)].components.segments

    def run(self, coroutine):
        return self.ledger._thread.run(coroutine)

    def transport(self, name="clinic"):
        return transport_of(self.ledger._sender(self.ledger.identity(name)))

    @property
    def record(self):
        with self.ledger._nodes.snapshot() as state:
            return find_day(state, *self.day)

    def leaves(self, first, segments=()):
        """Returns a sample for each twin, with values from `first` on."""
        times = [self.day.day * DAY_US]
        return [Leaf(key, times, [it], [*segments]) for it, key in enumerate(self.slots, first)]

    def segment(self, first):
        packed, raw = pack(self.leaves(first))
        height = self.ledger._nodes.height
        return operations.commit_segment(*self.day, **packed._asdict(), as_of=height), raw

    def stage(self, operation, raw, name="clinic", readers=READERS, **options):
        message = operation.seal_day if operation.HasField("seal_day") else operation.commit_segment
        expires_at_us = self.ledger._nodes.now_us + HOUR_US
        self.run(self.transport(name).stage(message, raw, readers, expires_at_us, **options))
        return operation

    def write(self, first, **options):
        self.client.submit(self.stage(*self.segment(first), **options))

    def seal(self, first, omissions=(), name="clinic", **options):
        (root, file, _), raw = pack(seal_leaves(self.leaves(first, [1]), omissions), SEAL)
        record = self.record
        number = record.seals[-1].number + 1 if record.seals else 1
        stated = {"number": number, "segments": record.segments, "digest": record.digest}
        operation = operations.seal_day(*self.day, root=root, file=file, **stated)
        self.ledger.client(name).submit(self.stage(operation, raw, name, **options))

    def answer(self, name="insurer", confirms=True):
        seal = self.record.seals[-1]
        answer = operations.answer_seal(
            *self.day, number=seal.number, root=seal.root, confirms=confirms
        )
        self.ledger.client(name).submit(answer)

    def entries(self, name="clinic"):
        return self.run(self.transport(name).entries(*self.day, self.record))

    def read(self, source, name="clinic", mirror=""):
        async def whole(transport):
            return b"".join([each async for each in transport.read(*self.day, source, mirror)])

        return self.run(whole(self.transport(name)))

    def copies(self, member):
        """Returns every copy whose key is on a node's disk, whether or not the node uses it."""
        store = self.node(member).held.store
        files = [store._files(self.day, it, at) for it in store.names(self.day) for at in (0, 1)]
        return [copy for each in files if (copy := Copy.load(self.day, each, 0))]

    def values(self, member):
        held = self.node(member).held
        with held.store.locked(self.day):
            pages = [page for it in self.copies(member) for _, page in held.opened(it).pages()]
        return sorted(it for page in pages if page for leaf in page.leaves for it in leaf.values)

    def until_it_has(self, member, values):
        until(lambda: self.values(member) == values, f"{member} has {values}")

    def review(self, member):
        """Has a node compare the day with the newest state, and waits for that."""
        node = self.node(member)
        self.run(node.held.holdings.notifier.reached(self.ledger._nodes.height))
        self.run(node.held.holdings.notifier.certified(self.ledger._nodes.height))
        return self.run(node.policy.repair("test", self.day))
