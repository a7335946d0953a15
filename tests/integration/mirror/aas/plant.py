"""A small ledger with a typed pump and an untyped tank, and a client of its AAS API."""

import base64
from dataclasses import dataclass
from typing import Any

import requests

from tests.support.mirror.rig import DAY_US, Rig, restricted
from twinledger.client import operations as op

PUMP = "dtmi:utility:Pump;1"
MOTOR = "dtmi:utility:Motor;1"
GUEST = "guest"
"""The login that may read only the flow of pump-7, and nothing of the tank."""
PRICE = 987_654_321


def _property(name: str, schema: object, **more: object) -> dict[str, object]:
    return {"@type": "Property", "name": name, "schema": schema} | more


def _interface(model_id: str, *contents: dict[str, object]) -> dict[str, object]:
    context = ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"]
    return {"@context": context, "@id": model_id, "@type": "Interface", "contents": [*contents]}


_SIZE = {"@type": ["Field", "Length"], "name": "height", "schema": "float", "unit": "metre"}
MODELS = (
    _interface(MOTOR, _property("starts", "integer")),
    _interface(
        PUMP,
        _property("flow", "double", unit="litrePerSecond", writable=True, displayName="Flow")
        | {"@type": ["Property", "VolumeFlowRate"]},
        _property("price", "long"),
        _property("size", {"@type": "Object", "fields": [_SIZE]}),
        _property("stages", {"@type": "Array", "elementSchema": "integer"}),
        {"@type": "Telemetry", "name": "temperature", "schema": "double"},
        {"@type": "Relationship", "name": "feeds"},
        {"@type": "Component", "name": "motor", "schema": MOTOR},
    ),
)


def encoded(text: str) -> str:
    return base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")


@dataclass
class Plant:
    rig: Rig

    def fill(self) -> None:
        rig, readers = self.rig, ["member:utility"]
        rig.ledger.models.add(*MODELS)
        rig.admit(GUEST)
        values: dict[str, Any] = {
            "flow": 12.5,
            "size/height": 1.5,
            "stages": [3, 4],
            "motor/starts": 3,
        }
        rig.write(
            op.create_twin("pump-7", model=PUMP, set=values, desired={"flow": 15}),
            op.create_twin("tank", set={"level": 2, "max-level": 4.5, "seal": b"\x01"}),
            op.record("pump-7", {"temperature": [(DAY_US, 20.0), (DAY_US + 1, 21.5)]}),
            op.relate("pump-7", "feeds", "tank"),
            *restricted("pump-7", GUEST, "reported/flow"),
            *restricted("tank", GUEST),
        )
        rig.ledger.content.set("tank", {"erased": PRICE}, readers=readers)
        rig.ledger.content.erase("tank", "reported/erased")
        rig.ledger.content.set("pump-7", {"price": PRICE}, readers=readers)
        attached = rig.ledger.content.attach("pump-7", b"text", name="manual", readers=readers)
        rig.wait_for(attached.height)

    @property
    def url(self) -> str:
        return f"{self.rig.url}/aas/v3.0"

    def id(self, kind: str, name: str) -> str:
        return f"urn:twinledger:{self.rig.node.genesis.chain_id.hex()[:16]}:{kind}:{name}"

    def shell(self, twin_id: str) -> str:
        return f"/shells/{encoded(self.id('shell', twin_id))}"

    def submodel(self, name: str) -> str:
        return f"/submodels/{encoded(self.id('submodel', name))}"

    def request(self, path: str, by: str | None = None, **options: Any) -> requests.Response:
        return self.rig.request(self.url + path, by, **options)

    def get(self, path: str, by: str | None = None, /, **parameters: Any) -> Any:
        return self.rig.get(self.url + path, by, **parameters)

    def pages(self, path: str, by: str | None = None, /, **parameters: Any) -> list[list[Any]]:
        pages = [self.get(path, by, **parameters)]
        while cursor := pages[-1]["paging_metadata"].get("cursor"):
            pages.append(self.get(path, by, **parameters | {"cursor": cursor}))
        return [page["result"] for page in pages]

    def refusal(self, path: str, by: str | None = None, /, **parameters: Any) -> tuple[int, str]:
        answer = self.request(path, by, params=parameters)
        return answer.status_code, answer.json()["messages"][0]["code"]
