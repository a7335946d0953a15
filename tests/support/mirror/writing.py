"""An application that writes through a `Rig` that signs. Its answers must fit their description."""

import re
from functools import cache
from itertools import count
from typing import Any

import jsonschema_rs
import requests

from tests.support.mirror.rig import Rig
from twinledger.core.ledger.roles import Role
from twinledger.portal.api import routes

_NUMBERS = count()


class Application:
    def __init__(self, rig: Rig, name: str, role: Role = Role.OPERATOR) -> None:
        self.rig, self.name, self.headers = rig, name, rig.token(name, role)

    def send(self, line: str, body: Any = None, **headers: str) -> requests.Response:
        """Sends `METHOD /path`, with JSON or bytes. `If_Match` stands for If-Match."""
        method, path = line.split(" ", 1)
        own = {name.replace("_", "-"): text for name, text in headers.items()}
        content = {"data" if isinstance(body, bytes) else "json": body}
        answer = self.rig.request(path, method=method, headers=self.headers | own, **content)
        assert answer.status_code != 500, answer.text
        if validator := _validator(method, answer.request.path_url, answer.status_code):
            validator.validate(answer.json())
        return answer

    def write(self, line: str, body: Any = None, **headers: str) -> Any:
        answer = self.send(line, body, **headers)
        assert answer.ok, answer.text
        return answer.json()

    def refusal(self, line: str, body: Any = None, **headers: str) -> tuple[int, str]:
        answer = self.send(line, body, **headers)
        return answer.status_code, answer.json().get("code")

    def twin(self, reported: Any = None, **fields: Any) -> str:
        """Creates a twin, and returns its id."""
        twin_id = f"rest-{next(_NUMBERS)}"
        self.write("POST /twins", {"id": twin_id, "reported": reported or {}, **fields})
        return twin_id

    def patch(self, twin_id: str, reported: Any, **headers: str) -> Any:
        return self.write(f"PATCH /twins/{twin_id}", {"reported": reported}, **headers)

    def reported(self, twin_id: str) -> Any:
        return self.rig.get(f"/twins/{twin_id}")["reported"]


def _validator(method: str, url: str, status: int) -> Any:
    for path, operations in routes.document()["paths"].items():
        pattern = re.sub(r"\{\w+\}", "[^/]+", path)
        if method.lower() in operations and re.fullmatch(pattern, url.partition("?")[0]):
            return _validator_of(path, method.lower(), str(status))
    return None


@cache
def _validator_of(path: str, method: str, status: str) -> Any:
    document = routes.document()
    described = document["paths"][path][method]["responses"].get(status)
    assert described or status >= "400", f"{status} is not described"
    if not (content := (described or {}).get("content")):
        return None
    schema = content["application/json"]["schema"] | {"components": document["components"]}
    return jsonschema_rs.Draft202012Validator(schema)
