"""What the label that utility printed shows after sales and migrations."""

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.execution.chain import MAKER, START_US, UTILITY, Chain, member, signer
from tests.support.mirror import products
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.products import MODULE, PACK
from twinledger.client import Role
from twinledger.client import operations as op
from twinledger.client.dtdl.parser import parse
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.transaction import Signer
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer.pages.acting.scan import twin_of_label
from twinledger.portal.public import settings
from twinledger.portal.public.content import Blank, public_content
from twinledger.portal.public.label_choice import LabelChoice
from twinledger.portal.public.settings import PartRelationship, Publication
from twinledger.v1.operation_pb2 import MigrateTwin, Operation

SETTINGS = products.settings_of(bytes(32))
NEWER = "dtmi:utility:Module;2"
BLANK = "blank"
THIRD = signer("third/admin")


@pytest.fixture
def mirrored(tmp_path: Path) -> Iterator[Mirrored]:
    members = [member("utility", 7000), member("maker", 7100), member("third", 7200)]
    genesis = Genesis.parse(build("three members", START_US, members, Limits()))
    chain = Chain(genesis=genesis.signed_by(UTILITY).signed_by(MAKER).signed_by(THIRD))
    with Mirrored(tmp_path / "mirror.sqlite", chain) as mirrored:
        mirrored.run(*products.models(), *products.pack("pack"))
        yield mirrored


def page(mirrored: Mirrored, twin_id: str = "pack", site=SETTINGS, history_from: int = 0):
    """Returns the keys of the page's proof, with their twins."""
    with mirrored.database.reading() as connection:
        view = replace(View.open(connection, UTILITY.identity, 0), history_from=history_from)
        content = public_content(view, site, twin_id)
    if content is None or isinstance(content, Blank):
        return content and BLANK
    disclosed = content.disclosed().items()
    return {f"{it.twin_id} {leaf.key.decode()}" for it, leaves in disclosed for leaf in leaves}


def choice(*names: str, **fields: object) -> dict[str, str]:
    publication = Publication(model=PACK, values=[f"reported/{each}" for each in names])
    return {"choice": LabelChoice(**{"publications": [publication]} | fields).text()}


def sell(mirrored: Mirrored, seller: Signer, buyer: Signer, twin_id: str = "pack") -> None:
    mirrored.run(op.transfer_twin(twin_id, buyer.identity.partition("/")[0]), by=[seller, buyer])


def test_only_the_present_owners_choice_counts_along_a_chain_of_sales(mirrored: Mirrored):
    own = page(mirrored)
    mirrored.run(op.create_twin("label-choice.maker", set=choice("hiddenPrice")), by=[MAKER])
    assert page(mirrored) == own
    sell(mirrored, UTILITY, MAKER)
    assert page(mirrored) == {"pack reported/hiddenPrice"}
    sell(mirrored, MAKER, THIRD)
    assert page(mirrored) == BLANK
    mirrored.run(op.create_twin("label-choice.x", set=choice("recall")), by=[THIRD])
    assert page(mirrored) == {"pack reported/recall"}
    sell(mirrored, THIRD, UTILITY)
    assert page(mirrored) == own


def test_a_former_owner_cannot_choose_for_the_buyer(mirrored: Mirrored):
    sell(mirrored, UTILITY, MAKER)
    mirrored.run(op.create_twin("label-choice.maker", set=choice("soh")))
    assert page(mirrored) == BLANK
    sell(mirrored, UTILITY, MAKER, "label-choice.maker")
    mirrored.run(op.create_twin("label-choice.z", set=choice("soh")), by=[THIRD])
    assert page(mirrored) == BLANK


@pytest.mark.parametrize("role", [Role.DEVICE, Role.OPERATOR])
def test_only_an_admin_of_the_buyer_chooses(mirrored: Mirrored, role: Role):
    sell(mirrored, UTILITY, MAKER)
    mirrored.run(op.create_twin("label-choice.maker", set=choice("soh")), by=[MAKER])
    other = signer("maker/other")
    mirrored.run(op.admit_identity(other.identity, other.key.public_key, role), by=[MAKER])
    mirrored.run(op.update_twin("label-choice.maker", set=choice("hiddenPrice")), by=[other])
    assert page(mirrored) == BLANK


@pytest.mark.parametrize(
    "value", [5, "", "{", pytest.param("[" * 9_000, id="deep"), '{"version": 2}', '{"url": "x"}']
)
def test_a_choice_that_cannot_be_read_shows_nothing(mirrored: Mirrored, value: object):
    sell(mirrored, UTILITY, MAKER)
    mirrored.run(op.create_twin("label-choice.maker", set={"choice": value}), by=[MAKER])
    assert page(mirrored) == BLANK


def test_the_buyer_withdraws_the_values_and_the_seller_the_page(mirrored: Mirrored):
    sell(mirrored, UTILITY, MAKER)
    mirrored.run(op.create_twin("label-choice.maker", set=choice("soh")), by=[MAKER])
    assert page(mirrored, site=SETTINGS.changed(withdrawn={"pack"})) is None
    assert page(mirrored, site=SETTINGS.withdrawing(PACK)) is None
    withdrawn = choice("soh", withdrawn={"pack"})
    mirrored.run(op.update_twin("label-choice.maker", set=withdrawn), by=[MAKER])
    assert page(mirrored) == BLANK


def test_a_sold_twin_lists_only_parts_of_its_new_owner_that_had_a_page(mirrored: Mirrored):
    publications = [
        Publication(model=PACK, parts=[PartRelationship(name="contains")]),
        Publication(model=MODULE, values=["reported/soh"]),
    ]
    sell(mirrored, UTILITY, MAKER)
    mirrored.run(
        op.create_twin("label-choice.maker", set=choice(publications=publications)),
        op.create_twin("new-module", model=MODULE, set={"soh": 1.0}),
        op.relate("pack", "contains", "new-module"),
        by=[MAKER],
    )
    assert (page(mirrored), page(mirrored, "new-module")) == (set(), None)
    sell(mirrored, UTILITY, MAKER, "pack-m1")
    assert page(mirrored) == {"pack relationship/contains/pack-m1", "pack-m1 reported/soh"}


@pytest.mark.parametrize("history_from", [0, 3])
def test_a_migrated_twin_is_blank_until_its_model_is_published_or_withdrawn(mirrored, history_from):
    soh = {"@type": "Property", "name": "soh", "schema": "double"}
    document = {"@context": "dtmi:dtdl:context;3", "@id": NEWER, "@type": "Interface"}
    (model,) = parse({"newer": json.dumps(document | {"contents": [soh]})}).models
    mirrored.run(op.register_model(model), op.create_twin("m", model=MODULE))
    migration = Operation(migrate_twin=MigrateTwin(twin_id="m", model=NEWER))
    mirrored.run(migration, op.update_twin("m", set={"soh": 1.0}))
    newer = Publication(model=NEWER, values=["reported/soh"])
    withdrawn = SETTINGS.publishing(newer).withdrawing(NEWER)
    sites = SETTINGS, SETTINGS.withdrawing("Fuse"), withdrawn, withdrawn.publishing(newer)
    pages = [page(mirrored, "m", each, history_from) for each in sites]
    assert pages == [BLANK, BLANK, None, {"m reported/soh"}]


def test_the_file_is_written_in_the_present_version_and_read_back(tmp_path: Path):
    path = tmp_path / settings.FILE_NAME
    withdrawn = SETTINGS.withdrawing(MODULE)
    forms = []
    for each in (SETTINGS, withdrawn, withdrawn.publishing(Publication(model=MODULE))):
        settings.replace(path, settings.read(path), each)
        assert settings.read(path) == each
        stored = json.loads(path.read_text())
        forms.append((stored["version"], "withdrawn_models" in stored))
    assert forms == [(3, False), (3, True), (3, False)]


@pytest.mark.parametrize("twin_id", ["pack-7", "p", "urn:box.5"])
@pytest.mark.parametrize("url", [None, "https://example.com/p/shop"])
def test_a_scanned_address_names_its_twin(url: str | None, twin_id: str):
    address = SETTINGS.changed(url=url).address_of(twin_id)
    scans = [
        address,
        f" {address}?a=/p/b#c\n",
        f"{address}.json",
        address.replace("urn:", "urn%3A"),
    ]
    assert {twin_of_label(each) for each in scans} == {twin_id}


@pytest.mark.parametrize(
    "text",
    ["", "pack-7", "https://a/p/pack-7", "http://[/p/x/" + "a" * 16, "/p/%2e%2e/" + "a" * 16],
)
def test_other_text_names_no_twin(text: str):
    assert twin_of_label(text) is None
