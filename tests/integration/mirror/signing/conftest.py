"""A signer with its follower and a node of protocol 2, all inside the test's process."""

import asyncio
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from itertools import count

import pytest

from tests.support.mirror.followed import Followed, node_in, write
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, Profile, Role, connect, operations
from twinledger.devnet.upgrading import vote_for_newest
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal.signing.keys import Keys
from twinledger.portal.signing.signer import Actor, Signer

_NUMBERS = count()


@dataclass
class Rig:
    node: SingleNode
    followed: Followed
    mirror: Mirror
    keys: Keys
    signer: Signer = None

    def __post_init__(self):
        self.run = self.followed.run
        self.signer = Signer(self.mirror, self.keys, self.followed.folder)

    @property
    def ledger(self):
        return self.run(self.mirror.follower.ledger())

    def restart(self):
        self.run(self.signer.close())
        self.__post_init__()

    def write(self, *steps):
        height = write(self.node, *steps)
        self.followed.until(lambda now: (now.height or 0) >= height)

    def actor(self, role=Role.OPERATOR, check=lambda: None):
        identity = Identity.generate(f"{self.keys.member}/user-{next(_NUMBERS)}")
        identity.save(self.keys.file_of(identity.name))
        self.write(operations.admit_identity(identity.name, identity.public_key, role))
        return Actor(identity.name, "login", check)

    def twin(self, **values):
        twin_id = f"pump-{next(_NUMBERS)}"
        self.write(operations.create_twin(twin_id, set=values))
        return twin_id

    def read(self, twin_id):
        self.run(self.ledger.linearize())
        return self.run(self.ledger.twins.get(twin_id))


@pytest.fixture(scope="package")
def rig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rig]:
    folder = tmp_path_factory.mktemp("signing")
    with node_in(folder / "node") as node:
        profile, admin = node.folder / "profile.toml", Identity(node.admin.identity, node.key)

        async def enable():
            async with connect(profile=profile, identity=admin) as ledger:
                await vote_for_newest([ledger])

        asyncio.run(enable())
        auditor = Identity.generate(f"{admin.member}/mirror")
        auditor.save(folder / "mirror.key")
        write(node, operations.admit_identity(auditor.name, auditor.public_key, Role.AUDITOR))
        replace(Profile.load(profile), key=folder / "mirror.key").save(folder / "auditor.toml")
        (folder / "keys").mkdir()
        with (
            Followed(folder / "auditor.toml", folder) as followed,
            closing(Mirror(followed.database, followed.follower)) as mirror,
        ):
            rig = Rig(node, followed, mirror, Keys(folder / "keys", admin.member))
            yield rig
            rig.run(rig.signer.close())
