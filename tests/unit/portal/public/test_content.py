"""The choice of what is public, and its words."""

from collections.abc import Iterator

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.execution.ruling import adopted, definition
from tests.support.mirror import products
from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import DATABASES, empty_database
from twinledger.cli.publishing.disclosure import announcement
from twinledger.client import operations as op
from twinledger.mirror.reading.view import View
from twinledger.portal.public import choosing
from twinledger.portal.public.content import Blank, PublicContent, Status, public_content
from twinledger.portal.public.settings import Publication
from twinledger.portal.public.words import Words, languages_of

SETTINGS = products.settings_of(bytes(32))


@pytest.fixture(scope="module", params=DATABASES)
def mirrored(request: pytest.FixtureRequest) -> Iterator[Mirrored]:
    with Mirrored(empty_database(request, request.param)) as mirrored:
        mirrored.upgrade()
        mirrored.run(*products.models(), *products.pack("pack"))
        yield mirrored


def content_of(mirrored: Mirrored, twin_id: str, **changes: object) -> PublicContent | None:
    with mirrored.database.reading() as connection:
        view = View.open(connection, UTILITY.identity, 0)
        return public_content(view, SETTINGS.changed(**changes), twin_id)


def keys_of(content: PublicContent) -> dict[str, list[str]]:
    return {
        record.twin_id: sorted(leaf.key.decode() for leaf in leaves)
        for record, leaves in content.disclosed().items()
    }


def test_only_published_values_and_parts_with_a_page_are_disclosed(mirrored: Mirrored):
    assert keys_of(content_of(mirrored, "pack")) == {
        "pack": [
            "relationship/contains/pack-m1",
            *(f"reported/{name}" for name in ("chemistry", "recall", "remark", "size", "soh")),
            "telemetry/temp",
        ],
        "pack-m1": ["reported/soh"],
        "pack-fuse": ["relationship/fittedIn/pack", "reported/rating"],
    }


def test_an_unknown_unpublished_or_withdrawn_twin_has_no_content(mirrored: Mirrored):
    assert content_of(mirrored, "none") is None
    assert content_of(mirrored, "pack-hidden") is None
    assert content_of(mirrored, "pack", withdrawn={"pack"}) is None
    content = content_of(mirrored, "pack", withdrawn={"pack-m1"})
    assert (list(keys_of(content)), content.more_parts) == (["pack", "pack-fuse"], False)


def test_a_sold_twin_has_a_blank_page_and_is_no_listed_part(mirrored: Mirrored):
    mirrored.run(*products.pack("sold"))
    mirrored.run(op.transfer_twin("sold-m1", "maker"), by=[UTILITY, MAKER])
    assert content_of(mirrored, "sold-m1") == Blank("sold-m1")
    assert "sold-m1" not in str(keys_of(content_of(mirrored, "sold")))


def test_a_relationship_with_properties_is_listed_but_not_disclosed(mirrored: Mirrored):
    mirrored.run(
        op.create_twin("slotted", model=products.PACK),
        op.relate("slotted", "contains", "pack-m1", properties={"hiddenSlot": "hidden"}),
    )
    assert keys_of(content_of(mirrored, "slotted")) == {"slotted": [], "pack-m1": ["reported/soh"]}


def test_a_private_or_erased_value_looks_like_one_that_was_never_set(mirrored: Mirrored):
    mirrored.run(op.create_twin("private", model="Fuse", set={"rating": 5}))
    mirrored.run(op.create_twin("unset", model="Fuse"))
    unset = content_of(mirrored, "unset").twin.values
    assert unset[0].status is Status.NOT_RECORDED
    mirrored.run(
        op.update_twin("private", delete=["rating"]),
        op.put_content("private", "reported/rating", bytes(32), ["member:utility"]),
    )
    assert content_of(mirrored, "private").twin.values == unset
    mirrored.run(op.erase_content("private", "reported/rating"))
    assert content_of(mirrored, "private").twin.values == unset


def test_the_headline_has_the_models_words_in_the_visitors_language(mirrored: Mirrored):
    twin = content_of(mirrored, "pack").twin
    assert Words(twin, ("fr",)).headline() == (
        "Battery pack, state of health 83.3 %, no recall, chemistry: Lithium iron phosphate"
    )
    assert Words(twin, ("fr", "de-ch", "en")).headline() == (
        "Batterie, Gesundheitszustand 83.3 %, Rückruf: no, chemistry: Lithium iron phosphate"
    )


def test_a_headline_never_takes_a_missing_value_for_no(mirrored: Mirrored):
    mirrored.run(op.create_twin("car", model="Car", set={"recall": None, "insured": False}))
    mirrored.run(op.retire_twin("car"))
    keys = ("reported/recall", "reported/damage", "reported/insured")
    twin = content_of(mirrored, "car", publications=[Publication(model="Car", values=keys)]).twin
    assert Words(twin).headline() == (
        "Car, retired, recall: left empty, damage not recorded, insured: no"
    )


@pytest.mark.parametrize(
    ("header", "languages"),
    [
        ("de-CH,de;q=0.9,en;q=0.8", ("de-ch", "de", "en")),
        ("en;q=0.25, fr;q=0, it;q=0.5, es;q=1.0, *", ("es", "it", "en")),
        ("<b>,;q=,de;q=x", ()),
    ],
)
def test_languages_are_ordered_by_their_weights(header: str, languages: tuple[str, ...]):
    assert languages_of(header) == languages


def test_a_publication_is_chosen_and_counts_the_twins_that_were_traded(mirrored: Mirrored):
    mirrored.run(*(op.create_twin(f"bike-{n}", model="Bike", set={"km": n}) for n in range(3)))
    mirrored.run(op.create_twin("foreign", model="Bike"), by=[MAKER])
    mirrored.run(op.transfer_twin("bike-0", "maker"), by=[UTILITY, MAKER])
    mirrored.run(op.create_twin("bought", model="Bike"), by=[MAKER])
    mirrored.run(op.transfer_twin("bought", "utility"), by=[MAKER, UTILITY])
    with mirrored.database.reading() as connection:
        view = View.open(connection, UTILITY.identity, 0)
        reach = choosing.reach(view, SETTINGS, choosing.choose(view, "Bike", ["km"], [], []))
    assert (reach.twins, reach.sold, reach.bought) == (3, 1, 1)
    assert reach.values == (choosing.PublishedValue("reported/km", "", 2, 0, 0),)


def test_publishing_advises_a_condition_only_if_no_rule_sets_one(mirrored: Mirrored):
    rule = 'when heat > 8 then raise warm set quality = "quarantined"'
    mirrored.run(*adopted(definition(rule, "cold", 'model "Box"')))
    mirrored.run(op.create_twin("box", model="Box"))
    for key, is_advised in (("reported/quality", False), ("reported/heat", True)):
        chosen = Publication(model="Box", values=[key])
        new = SETTINGS.publishing(chosen)
        with mirrored.database.reading() as connection:
            reach = choosing.reach(View.open(connection, UTILITY.identity, 0), new, chosen)
        assert ("--condition" in " ".join(announcement(reach, SETTINGS, new))) is is_advised
