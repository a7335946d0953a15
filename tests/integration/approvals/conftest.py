"""One devnet of two members under protocol 2. Each test uses twins of its own."""

import asyncio
from collections.abc import Iterator

import pytest

from tests.support.nodes.devnets import running_devnet
from twinledger.client import Identity, Role, connect
from twinledger.devnet.layout import Layout

STAFF = {
    "utility/anna": Role.OPERATOR,
    "utility/gateway": Role.DEVICE,
    "maintenance/ben": Role.OPERATOR,
}


@pytest.fixture(scope="package")
def approving(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Layout]:
    with running_devnet(tmp_path_factory.mktemp("approvals") / "net", 2, protocol=2) as devnet:
        asyncio.run(_admit_staff(devnet.layout))
        yield devnet.layout


async def _admit_staff(layout: Layout) -> None:
    for name, role in STAFF.items():
        identity = Identity.generate(name)
        identity.save(layout.key_file(identity.name))
        admin = layout.identity(f"{identity.member}/admin")
        async with connect(profile=layout.profile, identity=admin) as ledger:
            await ledger.identities.admit(name, identity.public_key, role, timeout_seconds=120)
            await ledger.linearize()
