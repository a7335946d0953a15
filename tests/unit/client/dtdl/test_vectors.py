"""The parser agrees with the official one, and docs/models.md lists where it does not."""

import copy
import json
import random
import re
from pathlib import Path
from typing import Any

import pytest

from tests.unit.client.dtdl.corpus import cases, needs_vectors, parse_json
from twinledger.client.dtdl.extensions import EXTENSIONS
from twinledger.client.dtdl.parser import DOCUMENT_BYTES_MAX, MODELS_BYTES_MAX, MODELS_MAX
from twinledger.client.dtdl.problems import PROBLEMS_MAX, Rule, Verdict
from twinledger.core.ledger.names import SEGMENT_LENGTH_MAX
from twinledger.core.twins.models.definition import DEFINITION_BYTES_MAX
from twinledger.core.twins.models.standard import STANDARD
from twinledger.core.twins.models.table import TABLE_BYTES_MAX

pytestmark = needs_vectors

PAGE = Path(__file__).resolve().parents[4] / "docs" / "models.md"


def section() -> str:
    page = PAGE.read_text(encoding="utf-8")
    return page.split("\n## Which DTDL is accepted\n")[1].split("\n## ")[0]


@pytest.mark.slow
def test_the_page_lists_exactly_the_cases_in_which_the_verdicts_differ() -> None:
    plain = [case for case in cases() if not case.extensions]
    differing = [case for case in plain if case.valid == bool(parse_json(*case.documents).problems)]
    listed = re.findall(r"^\| `(\w+V[23])` \|", section(), re.MULTILINE)
    assert sorted(case.name for case in differing) == sorted(listed)
    assert len(differing) <= len(plain) // 100
    words = " ".join(section().split())
    assert f"{len(cases()):,} labelled" in words
    assert f"{len(plain) - len(differing)} of the {len(plain)} " in words


def test_the_page_states_the_limits_that_are_in_force() -> None:
    limits = (
        SEGMENT_LENGTH_MAX,
        DEFINITION_BYTES_MAX,
        TABLE_BYTES_MAX,
        DOCUMENT_BYTES_MAX,
        MODELS_MAX,
        MODELS_BYTES_MAX,
    )
    stated = re.findall(r"\| ([0-9,]+)[a-z ]* \|$", section(), re.MULTILINE)
    assert stated == [f"{each:,}" for each in limits]


def test_valid_dtdl_is_never_called_invalid() -> None:
    for case in cases():
        if case.valid:
            verdicts = {problem.verdict for problem in parse_json(*case.documents).problems}
            assert verdicts <= {Verdict.UNSUPPORTED}, case.name


@pytest.mark.slow
def test_invalid_dtdl_is_not_refused_merely_for_its_size() -> None:
    for case in cases():
        if not case.valid:
            rules = {problem.rule for problem in parse_json(*case.documents).problems}
            assert Rule.CAPACITY not in rules, case.name


def test_every_other_extension_is_refused_by_its_name() -> None:
    extended = [case for case in cases() if case.extensions - EXTENSIONS.keys()]
    assert len(extended) > 30
    for case in extended:
        problems = parse_json(*case.documents).problems
        messages = " ".join(each.message for each in problems if each.rule is Rule.EXTENSION)
        assert any(f"'{name}'" in messages for name in case.extensions), case.name


def test_with_known_extensions_the_verdicts_differ_only_over_what_is_annotated() -> None:
    extended = [case for case in cases() if case.extensions and case.extensions <= {*EXTENSIONS}]
    differing = [it for it in extended if it.valid == bool(parse_json(*it.documents).problems)]
    assert (len(extended), len(differing)) == (88, 19)
    assert not any(case.valid for case in differing)
    others = [case.name for case in differing if not re.search("Annotates|Override", case.name)]
    assert others == ["DtdlContextFollowsAffiliateV2"]  # it names one context twice


def test_a_value_that_the_official_parser_accepts_for_a_primitive_schema_fits_here() -> None:
    prefix = "dtmi:dtdl:instance:Schema:"
    accepted = [
        (each["subject"].removeprefix(prefix).partition(";")[0], json.loads(each["submit"]))
        for case in cases()
        for each in case.instances
        if each.get("conforms") and each["subject"].startswith(prefix)
    ]
    assert len(accepted) > 100
    assert [
        (schema, value) for schema, value in accepted if STANDARD[schema].fit(value) is None
    ] == []


ODD_VALUES: list[Any] = [
    *(None, True, 0, -1, 2**63, 1.5, "", "\x1b[2J", "\ud800", "x" * 600, [], {}, [[]], [{}]),
    *("Interface", "Temperature", "point", "dtmi:test:anInterface;1", "dtmi:dtdl:context;2"),
    *({"@value": {}}, {"@value": 1, "@type": [{}]}, [{"@value": "x", "@language": []}]),
]


def slots(content: Any) -> list[tuple[Any, Any]]:
    """Returns each container with each of its keys or indexes."""
    if not isinstance(content, dict | list):
        return []
    keys = list(content) if isinstance(content, dict) else range(len(content))
    return [slot for key in keys for slot in ((content, key), *slots(content[key]))]


def mutate(documents: list[Any], donor: list[Any], generator: random.Random) -> None:
    container, key = generator.choice(slots(documents))
    other, other_key = generator.choice(slots(generator.choice([documents, donor])))
    value = copy.deepcopy(generator.choice([other[other_key]] * 3 + [generator.choice(ODD_VALUES)]))
    choice = generator.randrange(5)
    if choice == 0 and container is not documents:
        del container[key]
    elif choice == 1 and isinstance(container, list):
        container.append(value)
    elif choice == 1:
        container[other_key if isinstance(other_key, str) else "\x1b[2J\ud800"] = value
    elif choice == 2 and "@id" in str(key):
        container[key] = generator.choice(re.findall(r"dtmi:[\w:;]+", f"{documents} dtmi:a;1"))
    else:
        container[key] = value


@pytest.mark.slow
@pytest.mark.parametrize("rounds", [1_500, pytest.param(15_000, marks=pytest.mark.full)])
def test_a_mutated_case_gives_models_or_harmless_problems(rounds: int) -> None:
    generator = random.Random(rounds)
    seeds = [case.documents for case in cases() if case.valid and not case.extensions]
    accepted = 0
    for _ in range(rounds):
        documents = copy.deepcopy(generator.choice(seeds))
        for _ in range(generator.randint(1, 3)):
            mutate(documents, generator.choice(seeds), generator)
        parsed = parse_json(*documents)
        assert not (parsed.models and parsed.problems)
        assert len(parsed.problems) <= PROBLEMS_MAX
        for line in map(str, parsed.problems):
            assert line.isascii()
            assert line.isprintable()
        accepted += bool(parsed.models)
    assert accepted > rounds // 50, "the mutations should also reach the last step"
