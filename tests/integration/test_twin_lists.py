"""A list of twins for a mistyped model or member is an error, and not an empty list."""

import pytest

from tests.support.cli.commands import invoke
from tests.support.twins.dtdl import interface
from twinledger import testing
from twinledger.client import Role


@pytest.fixture(scope="module")
def twin_list():
    with testing.TestLedger(["utility", "maker"]) as ledger:
        ledger.admit("utility/operator", Role.OPERATOR)
        ledger.client().models.add(interface(model_id="dtmi:utility:Drum;1"))
        ledger.client().twins.create("vat-1", model="Vat")
        profile = str(ledger.profile_file("utility/operator"))
        yield lambda words: invoke("twin", "list", *words.split(), "--profile", profile)


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        ("--model Drmu", "label:Drmu"),
        ("--model Drmu --subtypes --show name", "label:Drmu"),
        ("--model dtmi:utility:Drum;2", "there is no model"),
        ("--owner utilty", "maker"),
    ],
)
def test_an_unknown_name_is_refused(twin_list, words, advice):
    refusal = twin_list(words)
    assert refusal.exit_code == 1
    assert "BAD_FILTER" in refusal.output
    assert advice in refusal.output


@pytest.mark.parametrize(
    "words",
    [
        "--model label:Drmu",
        "--model Drum",
        "--model dtmi:utility:Drum;1",
        "--model Vat --prefix x",
        "--owner maker",
    ],
)
def test_a_known_name_may_have_no_twins(twin_list, words):
    listing = twin_list(words)
    assert listing.exit_code == 0
    assert "vat-1" not in listing.output
