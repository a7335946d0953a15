"""One node in the test process, with a user at the command line, for the tests of protocol 2."""

import asyncio
import json
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from tests.support.cli.user import User
from tests.support.nodes.device_plant import Plant
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, Profile, SyncLedger, TrustedNode, connect_sync
from twinledger.devnet.upgrading import vote_for_newest

PACK, BIG_PACK = "dtmi:utility:Pack;1", "dtmi:utility:BigPack;1"
_CONTEXT = ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"]
_MEDIA = [{"name": "air", "enumValue": 1}, {"name": "water", "enumValue": 2}]
_MEDIUM = {"@type": "Enum", "valueSchema": "integer", "enumValues": _MEDIA}


def interface(model_id: str, *contents: Any, **more: Any) -> dict[str, Any]:
    head = {"@context": _CONTEXT, "@id": model_id, "@type": "Interface"}
    return {**head, "contents": [*contents], **more}


def feeds(**schemas: Any) -> dict[str, Any]:
    properties = [{"@type": "Property", "name": key, "schema": it} for key, it in schemas.items()]
    return {"@type": "Relationship", "name": "feeds", "properties": properties}


MODELS = [
    interface(
        PACK,
        {"@type": "Telemetry", "name": "soh", "schema": "double"},
        {"@type": "Property", "name": "price", "schema": "integer"},
        feeds(length="double", code="string", medium=_MEDIUM),
    ),
    interface(BIG_PACK, extends=PACK),
]


class Site(Plant):
    """A plant with those models. It begins under protocol 1."""

    def __init__(self, node: SingleNode) -> None:
        super().__init__(node)
        key, self.profile_file = node.folder / "admin.key", node.folder / "profile.toml"
        self.admin.save(key)
        certificates = (node.held[node.node_id].certificate,)
        trusted = TrustedNode(node.node_id, node.client_address, node.peer_address, certificates)
        Profile(node.genesis.chain_id, (trusted,), key=key).save(self.profile_file)
        self.type("model", "add", self.file("models.json", MODELS))

    def upgrade(self, version: int = 2) -> None:
        async def vote() -> None:
            async with self.connect() as ledger:
                await vote_for_newest([ledger], version)

        asyncio.run(vote())

    def sync(
        self, identity: Identity | None = None, **options: Any
    ) -> AbstractContextManager[SyncLedger]:
        return connect_sync(profile=self.profile, identity=identity or self.admin, **options)

    def type(self, *words: object) -> str:
        return User().type(*words, "--profile", self.profile_file)

    def fail(self, code: str, *words: object) -> str:
        return User().fail(code, *words, "--profile", self.profile_file)

    def file(self, name: str, content: Any) -> Path:
        path = self.node.folder / name
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path
