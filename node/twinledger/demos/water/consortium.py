"""Puts the water network on the ledger: identities, models, twins and their relationships."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from twinledger.client import Identity, Ledger, Operation, TransactionReceipt
from twinledger.client.operations import admit_identity
from twinledger.demos.water.gateways import Gateway
from twinledger.demos.water.network import Network
from twinledger.demos.water.scenario import creations, relations, roles
from twinledger.devnet.layout import Layout

MODELS = Path(__file__).with_name("models.json")

Keys = Mapping[str, Identity]
"""Identities with their private keys, by full name."""


def make_keys(layout: Layout, gateways: Sequence[Gateway]) -> Keys:
    """Creates a key for every participant and stores it with the devnet's keys."""
    keys = {name: Identity.generate(name) for name in roles(gateways)}
    for name, identity in keys.items():
        identity.save(layout.key_file(name))
    return keys


async def admit(
    ledger: Ledger, layout: Layout, keys: Keys, gateways: Sequence[Gateway]
) -> list[TransactionReceipt]:
    """Admits each member's identities in one transaction, signed by that member's admin."""
    receipts = []
    for member in layout.members:
        admissions = [
            admit_identity(name, keys[name].public_key, role)
            for name, role in roles(gateways).items()
            if keys[name].member == member
        ]
        admin = layout.identity(f"{member}/admin")
        receipts.append(await ledger.submit(*admissions, authors=[admin]))
    return receipts


async def write_network(
    ledger: Ledger, keys: Keys, network: Network, gateways: Sequence[Gateway], start_us: int
) -> list[TransactionReceipt]:
    """Registers the models; then each member's operator creates and relates its twins."""
    return [
        *(await ledger.models.add(MODELS)).receipts,
        *await _submit_each(ledger, keys, creations(network, gateways, start_us)),
        *await _submit_each(ledger, keys, relations(network, gateways, start_us)),
    ]


async def _submit_each(
    ledger: Ledger, keys: Keys, signed_by: Mapping[str, Sequence[Operation]]
) -> list[TransactionReceipt]:
    return [
        await ledger.submit(*operations, authors=[keys[name]])
        for name, operations in signed_by.items()
    ]
