"""The catalogue of sentences, and its interpreter. Other tests read those of real proofs."""

import re
import runpy
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.clients.modules import evaluated
from twinledger.core.proofs.wording.catalogue import FUNCTIONS, SOURCES, sentences
from twinledger.core.proofs.wording.templates import Tree, parse

ROOT = Path(__file__).resolve().parents[4]
TYPESCRIPT = ROOT / "proto/clients/typescript/src"


def nodes(tree: Tree) -> Iterator[list[Tree]]:
    if isinstance(tree, list):
        yield tree
        for each in tree[1:]:
            yield from nodes(each)


def family(name: str) -> list[list[str]]:
    """Returns the parameters of a template, or of each of its variants."""
    return [it[0] for each, it in SOURCES.items() if each.partition("[")[0] == name]


def test_the_typescript_client_has_the_present_catalogue():
    generator = runpy.run_path(str(ROOT / "scripts/gen_sentences.py"))
    is_current = generator["TARGET"].read_text("utf-8") == generator["compiled"]()
    assert is_current, "run scripts/gen_verifier"


@pytest.mark.slow
def test_both_languages_offer_the_same_functions():
    assert set(evaluated("wording/catalogue", "Object.keys(module.CALLABLE)")) == set(FUNCTIONS)


def test_every_template_uses_only_what_is_defined_also_in_its_rare_branches():
    for template, (parameters, body) in SOURCES.items():
        assert template not in FUNCTIONS
        every = [*nodes(parse(body))]
        names = {*parameters, *(each[1] for each in every if each[0] in ("let", "for"))}
        assert {each[1] for each in every if each[0] == "name"} <= names, template
        for kind, name, *arguments in (each for each in every if each[0] in ("call", "variant")):
            count = len(arguments) - (kind == "variant")
            assert name in FUNCTIONS or {*map(len, family(name))} == {count}, (template, name)


def test_every_template_that_a_program_names_exists():
    sources = [*(ROOT / "node/twinledger").rglob("*.py"), *TYPESCRIPT.rglob("*.ts")]
    imports = re.compile(r"wording\.catalogue|/catalogue\.js")
    texts = [text for path in sources if imports.search(text := path.read_text("utf-8"))]
    named = set(re.findall(r"""\b(?:say|sentences)\(\s*f?["'`](\w+)""", "".join(texts)))
    assert len(named) > 30
    assert [each for each in named if not family(each)] == []


def test_a_template_gives_a_line_for_each_sentence_and_a_value_is_never_a_template(monkeypatch):
    body = """
    @for each in items:
        @if each == 1: one
        @elif each: {each} is
            [each == 2?even|odd]\\
            .
    {words}"""
    monkeypatch.setitem(SOURCES, "example", (["items", "words"], body))
    assert sentences("example", [0, 1, 2, 3], "{items}") == [
        "one",
        "2 is even.",
        "3 is odd.",
        "{items}",
    ]
