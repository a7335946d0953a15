"""The labelled cases of the official DTDL parser and public ontologies, from ../shared."""

import json
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from twinledger.client.dtdl.parser import Parsed, parse

SHARED = Path(__file__).resolve().parents[5] / "shared"
VECTORS = SHARED / "vectors" / "dtdl" / "generated.jsonl"
ONTOLOGIES = SHARED / "data" / "dtdl"
PACKED = {
    "rec4": SHARED / "data" / "real" / "rec4.tar.gz",
    "willow": SHARED / "data" / "real" / "willow-building" / "Ontology.tar.gz",
}

needs_vectors = pytest.mark.skipif(not VECTORS.exists(), reason=f"{VECTORS} is absent")
needs_ontologies = pytest.mark.skipif(not ONTOLOGIES.exists(), reason=f"{ONTOLOGIES} is absent")


@dataclass(frozen=True)
class Case:
    """Documents, with those that the official parser's resolver supplied, and its verdict."""

    name: str
    valid: bool
    documents: list[Any]
    instances: list[dict[str, Any]]

    @property
    def extensions(self) -> set[str]:
        """The contexts that name an extension other than quantitativeTypes."""
        ours = ("dtmi:dtdl:context;", "dtmi:dtdl:extension:quantitativeTypes;1")
        return {
            each
            for each in _contexts(self.documents)
            if each.startswith("dtmi:") and each.partition(";")[2][:1].isdigit()
            if not each.startswith(ours)
        }


@cache
def cases() -> list[Case]:
    result = []
    for line in VECTORS.read_text(encoding="utf-8").splitlines():
        case = json.loads(line)
        assert not case["quirks"] + case["options"], "this would change what the label means"
        supplied = [each for step in case.get("resolution", ()) for each in step["response"] or ()]
        documents = case["input"] + supplied
        result.append(Case(case["name"], case["valid"], documents, case.get("instances", [])))
    return result


def ontology(name: str) -> dict[str, bytes]:
    if name in PACKED:
        if not PACKED[name].exists():
            pytest.skip(f"{PACKED[name]} is absent")
        with tarfile.open(PACKED[name]) as package:
            files = (each for each in package if each.name.endswith(".json"))
            return {each.name: package.extractfile(each).read() for each in files}
    return {str(path): path.read_bytes() for path in sorted((ONTOLOGIES / name).rglob("*.json"))}


def parse_json(*documents: Any) -> Parsed:
    return parse({f"{index}.json": json.dumps(each) for index, each in enumerate(documents)})


def _contexts(content: Any) -> Iterator[str]:
    if isinstance(content, dict):
        context = content.get("@context")
        values = context if isinstance(context, list) else [context]
        yield from (each for each in values if isinstance(each, str))
        content = list(content.values())
    if isinstance(content, list):
        for each in content:
            yield from _contexts(each)
