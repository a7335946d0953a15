"""Properties of relationships: stored, hashed, and checked against the model."""

import pytest

from tests.support.execution.chain import Chain
from tests.support.execution.protocol_2 import upgraded
from tests.support.ledger.wire import migrate
from tests.support.twins.build import component, enum, model, obj, prop, relationship
from twinledger.client import operations
from twinledger.core.twins.reading import load_twin, relationships
from twinledger.core.twins.state_kinds import twin_leaves
from twinledger.core.twins.tree_proof import property_root

DUCT = "dtmi:utility:Duct;1"


def duct(model_id: str, **schemas):
    """A model whose `feeds` has these properties."""
    message = model(model_id, relationship("feeds"), prop("all", obj(**schemas)))
    message.contents[0].relationship.properties.extend(message.schemas[-1].object.fields)
    return message


@pytest.fixture
def chain() -> Chain:
    chain = upgraded()
    models = [
        duct(DUCT, medium=enum("air", "water"), metres="double"),
        duct("dtmi:utility:Duct;2", medium="string"),
        model("dtmi:utility:Heir;1", extends=[DUCT]),
        model("dtmi:utility:Plant;1", component("duct", DUCT)),
    ]
    chain.submit(*map(operations.register_model, models), operations.create_twin("room"))
    return chain


def relating(chain: Chain, model_id: str, properties: dict, name: str = "feeds") -> str:
    relate = operations.relate("a", name, "room", properties=properties)
    return chain.outcome(operations.create_twin("a", model=model_id), relate)


@pytest.mark.parametrize(
    ("model_id", "name"),
    [
        ("", "feeds"),
        (DUCT, "feeds"),
        ("dtmi:utility:Heir;1", "feeds"),
        ("dtmi:utility:Plant;1", "duct.feeds"),
    ],
)
def test_they_are_stored_and_hashed_into_the_twins_tree(chain, model_id, name):
    assert relating(chain, model_id, {"medium": "air", "metres": 2.5}, name) == "COMMITTED"
    [stored] = relationships(chain.state, "a")
    assert stored.properties == {"medium": "air", "metres": 2.5}
    leaves = twin_leaves(chain.state.scan, "a").values()
    assert property_root(leaves) == load_twin(chain.state, "a").property_root
    assert chain.outcome(operations.unrelate("a", name, "room")) == "COMMITTED"


@pytest.mark.parametrize("properties", [{"medium": "oil"}, {"metres": "2"}, {"colour": "red"}])
def test_a_value_or_name_that_the_model_lacks_is_refused(chain, properties):
    assert relating(chain, DUCT, properties) == "MODEL_VIOLATION"
    assert f"feeds/{next(iter(properties))}" in chain.newest.refusals[0].detail


def test_they_are_bounded(chain):
    assert relating(chain, "", {"note": "x" * 2_048}) == "BAD_VALUE"


@pytest.mark.parametrize(
    ("properties", "outcome"),
    [({"medium": "air"}, "COMMITTED"), ({"metres": 1.0}, "TWIN_DOES_NOT_FIT")],
)
def test_a_migration_checks_them_against_the_new_model(chain, properties, outcome):
    relating(chain, DUCT, properties)
    moving = migrate("a", "dtmi:utility:Duct;2", relationships=["feeds/room"])
    assert chain.outcome(moving) == outcome
