"""Seals private samples in an in-process ledger, which has no mirror."""

from twinledger.client import operations
from twinledger.client.ledger import transport_of
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.segments.files import SEAL, SegmentFile, pack
from twinledger.core.segments.merging import as_sealed, merge_hours, seal_leaves
from twinledger.core.twins.private.days import find_day


def seal_series(ledger, twin_id, series):
    """Seals the day of a private series' latest sample, as the mirror of the first member would."""
    client, run = ledger.client(), ledger._thread.run
    transport = transport_of(ledger._sender(ledger.identity()))
    (binding,) = next(
        it for it in client.twins.get(twin_id).private_series if it.name == series
    ).bindings
    day = binding.collection, max(client.twins.samples(twin_id, series).times_us) // DAY_US
    with ledger._nodes.snapshot() as state:
        record = find_day(state, *day)

    async def leaves_of(entry):
        raw = b"".join([each async for each in transport.read(*day, entry, "")])
        pages = SegmentFile.of(raw, entry.root).pages()
        return [as_sealed(it, entry) for _, page in pages for it in page.leaves]

    leaves = [it for each in run(transport.entries(*day, record)) for it in run(leaves_of(each))]
    hours = merge_hours(sorted(leaves, key=lambda each: each.key))
    (root, file, _), raw = pack(seal_leaves(hours, ()), SEAL)
    stated = {"number": 1, "segments": record.segments, "digest": record.digest}
    operation = operations.seal_day(*day, root=root, file=file, **stated)
    run(transport.stage(operation.seal_day, raw, binding.readers, ledger._nodes.now_us + HOUR_US))
    client.submit(operation)
