"""`twinledger publish` and `twin qr`, with one node and its mirror's follower in this process."""

import csv
import json
import socket
from collections.abc import Iterator
from copy import copy
from dataclasses import replace
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

import pytest
import zxingcpp
from PIL import Image

from tests.support.cli.user import User, until
from tests.support.mirror.followed import Followed
from tests.support.nodes.previewing import Site, interface
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, Profile, Role
from twinledger.client import operations as op
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.devnet.creation import free_ports
from twinledger.portal.public import settings
from twinledger.portal.public.settings import PartRelationship, PublicSettings

BATTERY, NEWER = "dtmi:utility:Battery;1", "dtmi:utility:Battery;2"
ODD = "=A1 <b>&"
CONTENTS = (
    {"@type": "Property", "name": "soh", "schema": "double", "displayName": "State of health"},
    {"@type": "Property", "name": "price", "schema": "integer"},
    {"@type": "Telemetry", "name": "heat", "schema": "double"},
    {"@type": "Relationship", "name": "contains"},
)


class Owner:
    """The company's admin, beside a mirror that has published nothing."""

    def __init__(self, site: Site, folder: Path) -> None:
        self.site, self.user, self.file = site, User(), folder / settings.FILE_NAME
        self.where = ("--profile", site.profile_file, "--dir", folder)
        self.file.unlink(missing_ok=True)

    def type(self, *words: object, text: str | None = None) -> str:
        return self.user.type(*words, *self.where, text=text)

    def json(self, *words: object) -> Any:
        return json.loads(self.type(*words, "--json"))

    def fail(self, message: str, *words: object, text: str | None = None) -> str:
        return self.user.fail(message, *words, *self.where, text=text)

    def acting_as(self, identity: Identity, folder: Path) -> "Owner":
        identity.save(key := folder / f"{identity.member}.key")
        replace(Profile.load(self.site.profile_file), key=key).save(key.with_suffix(".toml"))
        other = copy(self)
        other.where = ("--profile", key.with_suffix(".toml"), *self.where[2:])
        return other

    @property
    def stored(self) -> PublicSettings:
        stored = settings.read(self.file)
        assert stored
        return stored


@pytest.fixture(scope="module")
def mirrored(tmp_path_factory) -> Iterator[tuple[Site, Path]]:
    folder = tmp_path_factory.mktemp("publishing")
    with SingleNode(folder) as node:
        site = Site(node)
        models = [interface(it, *CONTENTS, displayName="Battery pack") for it in (BATTERY, NEWER)]
        site.type("model", "add", site.file("batteries.json", models))
        with site.sync() as ledger:
            ledger.submit(
                op.create_twin("pack-7", model=BATTERY, set={"soh": 83.0}),
                op.create_twin("pack-8", model=BATTERY),
                op.create_twin("pack-9", model=NEWER, set={"soh": 99.0}),
                op.create_twin("cell-1", model="Cell", set={"volts": 3.7, "size/w": 1, "cost": 5}),
                op.create_twin(ODD, model="Cell", set={"site": {"town": "Ulm"}, "Size (w, h)": 2}),
                op.relate("pack-7", "contains", "cell-1"),
                op.create_twin("bike-1", model="Bike", set=dict.fromkeys([*"abcde", "box"], 1)),
                op.create_twin("bike-2", model="Bike", set={"box/w": 1, "note": "x" * 2_500}),
            )
            site.type("twin", "set", "pack-8", "price=4100", "--for", "member:utility")
            with Followed(site.profile_file, folder / "it's a mirror") as mirror:
                mirror.reaches(ledger.linearize())
        yield site, mirror.folder


@pytest.fixture
def owner(mirrored: tuple[Site, Path]) -> Owner:
    return Owner(*mirrored)


def test_it_says_what_becomes_public_and_changes_nothing_without_a_yes(owner: Owner) -> None:
    words = ("publish", "add", BATTERY, "--values", "soh, heat", "--parts", "contains")
    asked = owner.fail("nothing was changed", *words, text="n\n")
    assert f"2 twins of {BATTERY} that utility owns, and every one that it creates" in asked
    assert 'property soh "State of health" (now on 1 twin)' in asked
    assert "newest sample of heat (now on 0 twins)" in asked
    for part in ("which key wrote each value", "number of samples", "cannot be taken back"):
        assert part in asked
    owner.fail("add --yes", *words)
    assert not owner.file.exists()
    done = owner.type(*words, text="y\n")
    (publication,) = owner.stored.publications
    assert publication.values == ("reported/soh", "telemetry/heat")
    assert publication.parts == (PartRelationship(name="contains"),)
    assert f"Back up {owner.file}" in done
    assert "not listed until you publish Cell" in done
    assert f"Twins of {NEWER} are not published" in done
    assert "No page is served while the mirror is stopped" in done
    assert owner.stored.address_of("pack-7") in owner.user.follow(
        Step.PRINT_LABEL, done, twin="pack-7"
    )
    again = owner.type("publish", "add", BATTERY, "--values", "heat", "--yes")
    assert "No longer public: reported/soh, contains." in again
    assert owner.type("publish", "list").splitlines()[1].split() == [
        BATTERY,
        "2",
        "telemetry/heat",
        "-",
    ]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["Battery"], f"stands for {BATTERY} and {NEWER}"),
        (["cel"], "did you mean Cell?"),
        ([""], "is no registered model"),
        ([BATTERY, "--values", "sohh"], "soh"),
        ([BATTERY, "--values", "price"], "price of pack-8 is private"),
        ([BATTERY, "--values", "reported/price"], "price of pack-8 is private"),
        ([BATTERY, "--values", "desired/soh"], "no desired values"),
        ([BATTERY, "--parts", "soh"], "MODEL_VIOLATION"),
        (["Cell", "--values", "volt"], "did you mean volts?"),
        (["Cell", "--values", "size"], "name the fields of size: size/w"),
        (["Cell", "--values", "site/town"], "site is stored as one value"),
        (["Cell", "--parts", "contains"], "use --incoming-parts"),
    ],
)
def test_a_wrong_or_private_name_is_refused(owner: Owner, words: list[str], message: str) -> None:
    owner.fail(message, "publish", "add", *words, "--yes")
    assert not owner.file.exists()


def test_a_free_label_takes_own_names_and_a_value_that_comes_later(owner: Owner) -> None:
    values = ("--values", "Size (w, h),reported/recall", "--incoming-parts", "contains")
    answer = owner.json("publish", "add", "Cell", *values, "--yes")
    assert [each["twins"] for each in answer["values"]] == [1, 0]
    assert answer["parts"] == [{"name": "contains", "incoming": True}]
    assert (answer["twins"], answer["unlisted_parts"], answer["served"]) == (2, [BATTERY], False)


def test_it_says_what_a_buyer_may_miss_and_which_twins_lost_their_page(owner: Owner) -> None:
    owner.type("publish", "address", "--listen", "127.0.0.1:7999")
    assert not owner.stored.opens_port
    added = owner.type("publish", "add", "Bike", "--values", "a,b,c,d,e,box,note", "--yes")
    assert "such as a recall, add --condition" in added
    assert "a list of parts leaves these out: note." in added
    owner.type("publish", "add", BATTERY, "--yes")
    *warnings, migrated = owner.json("publish", "list")["warnings"][:3]
    assert warnings == [
        "On 1 twin of Bike, reported/box is stored in another form, so no page shows it.",
        "On 1 twin of Bike, reported/note is probably too large, so no page shows it.",
    ]
    assert f"Twins of {NEWER} are not published (1 now)" in migrated
    owner.user.follow(Step.PUBLISH, migrated, answer="y\n", values="soh")
    assert owner.stored.publication(NEWER)


def test_a_preview_has_the_chosen_values_and_only_parts_that_have_a_page(owner: Owner) -> None:
    owner.type("publish", "add", BATTERY, "--values", "soh", "--parts", "contains", "--yes")
    alone = owner.json("publish", "preview", "pack-7")
    assert (alone["headline"], alone["parts"]) == ("Battery pack, state of health 83", [])
    added = owner.type("publish", "add", "Cell", "--values", "volts", "--yes")
    assert f"Pages of {BATTERY} link to those that are their parts." in added
    rows = owner.type("publish", "preview", "pack-7").splitlines()[-2:]
    assert [" ".join(each.split()) for each in rows] == [
        "pack-7 - State of health 83",
        "cell-1 contains volts 3.7",
    ]


def test_a_label_works_again_after_everything_was_withdrawn(owner: Owner) -> None:
    refusal = owner.fail("has no public page", "twin", "qr", "pack-7")
    owner.user.follow(Step.PUBLISH, refusal, answer="y\n", values="soh")
    (label,) = owner.json("twin", "qr", "pack-7")["labels"]
    owner.fail("its model is not published", "twin", "qr", "pack-9")
    owner.fail("TWIN_NOT_FOUND", "publish", "withdraw", "--twin", "pack7")
    owner.type("publish", "withdraw", "--twin", "pack-7")
    assert [it["twin"] for it in owner.json("twin", "qr", "--model", BATTERY)["labels"]] == [
        "pack-8"
    ]
    refusal = owner.fail("it was withdrawn", "twin", "qr", "pack-7")
    owner.user.follow(Step.RESTORE_PAGE, refusal, answer="y\n")
    owner.type("publish", "withdraw", "battery")
    assert "Nothing is public." in owner.type("publish", "list")
    assert owner.stored.opens_port
    assert "Back up" not in owner.type("publish", "add", BATTERY, "--yes")
    assert owner.json("twin", "qr", "pack-7")["labels"] == [label]


def test_a_migration_and_a_transfer_say_what_becomes_of_the_label(
    owner: Owner, monkeypatch: pytest.MonkeyPatch
) -> None:
    def migrate() -> str:
        return owner.user.type("twin", "migrate", "pack-7", NEWER, "--dry-run", *owner.where[:2])

    monkeypatch.setenv("TWINLEDGER_MIRROR__DIR", str(owner.file.parent))
    assert "public page" not in migrate()
    owner.type("publish", "add", BATTERY, "--yes")
    assert "pack-7 keeps working, but its public page shows no values" in migrate()
    sale = owner.user.attempt(
        "access", "transfer", "pack-7", "maker", "--dry-run", *owner.where[:2]
    )
    assert "its public page shows only what maker chooses" in sale.output
    owner.type("publish", "add", NEWER, "--yes")
    assert "public page" not in migrate()


def test_a_buyer_chooses_for_old_labels_and_withdrawing_ends_that_too(
    owner: Owner, tmp_path: Path
) -> None:
    def chosen() -> tuple[list[list[str]], list[str]]:
        choice = owner.json("publish", "labels")
        return [each["values"] for each in choice["publications"]], choice["withdrawn"]

    words = ("publish", "labels", BATTERY, "--values")
    owner.fail("did you mean soh?", *words, "sohh", "--yes")
    owner.fail("price is private", *words, "price", "--yes")
    assert "that utility owns it" in owner.fail("nothing was changed", *words, "soh", text="n\n")
    assert chosen() == ([], [])
    owner.type("publish", "withdraw", "--twin", "pack-8")
    owner.type(*words, "soh,heat", "--yes")
    assert chosen() == ([["reported/soh", "telemetry/heat"]], ["pack-8"])
    with owner.site.sync() as ledger, Followed(owner.site.profile_file, owner.file.parent) as it:
        it.reaches(ledger.linearize())
        clerk = Identity.generate("utility/buyer")
        ledger.identities.admit(clerk.name, clerk.public_key, Role.OPERATOR)
    narrowed = owner.type("publish", "add", BATTERY, "--values", "soh", "--yes")
    assert "also show telemetry/heat" in narrowed
    owner.user.follow(Step.PUBLISH_LABELS, narrowed, answer="y\n")
    operator = owner.acting_as(clerk, tmp_path)
    operator.fail("only an admin chooses", *words, "heat", "--yes")
    no_mirror = operator.where[:2]
    owner.user.fail("ACCESS_DENIED", "twin", "set", "label-choice.utility", "choice=x", *no_mirror)
    owner.user.type("publish", "withdraw", "--twin", "pack-7", "--labels", *owner.where[:2])
    assert chosen() == ([["reported/soh"]], ["pack-7", "pack-8"])
    assert "may be unchanged" in operator.type("publish", "withdraw", BATTERY)
    owner.type("publish", "add", BATTERY, "--yes")
    assert "follow this too" in owner.type("publish", "withdraw", BATTERY)
    assert chosen()[0] == []
    with owner.site.sync() as ledger, Followed(owner.site.profile_file, owner.file.parent) as it:
        ledger.twins.retire("label-choice.utility")
        it.reaches(ledger.linearize())


def test_an_address_that_is_unfit_for_a_label_or_ends_labels_is_announced(owner: Owner) -> None:
    owner.type("publish", "add", BATTERY, "--yes")
    local = owner.type("twin", "qr", "pack-7")
    assert "opens only on this machine" in local
    assert "sold to another member" in local
    assert "is not https" in owner.user.follow(Step.SET_PUBLIC_URL, local, url="http://example.com")
    words = ("publish", "address", "--url", "https://example.com/x/")
    owner.fail("printed for http://example.com stop working", *words)
    owner.type(*words, "--yes")
    assert "stop working" not in owner.type("publish", "address", "--listen", "127.0.0.1:7999")
    owner.fail("need a TLS certificate", "publish", "address", "--listen", "0.0.0.0:7999")
    fit = owner.type("twin", "qr", "pack-7")
    assert fit.startswith("https://example.com/x/p/pack-7/")
    assert "Before you print" not in fit


def test_only_an_admin_or_auditor_of_the_mirrors_company_may(owner: Owner, tmp_path: Path) -> None:
    owner.type("publish", "add", BATTERY, "--yes")
    maker = owner.acting_as(Identity.generate("maker/admin"), tmp_path)
    maker.fail("only for utility, not for maker", "publish", "withdraw", BATTERY)
    clerk = Identity.generate("utility/clerk")
    with (
        owner.site.sync() as ledger,
        Followed(owner.site.profile_file, owner.file.parent) as mirror,
    ):
        ledger.identities.admit(clerk.name, clerk.public_key, Role.OPERATOR)
        mirror.reaches(ledger.linearize())
    owner.acting_as(clerk, tmp_path).fail("clerk is neither", "publish", "add", "Cell", "--yes")
    settings.replace(owner.file, owner.stored, owner.stored.changed(chain_id="0" * 64))
    owner.fail("belongs to another ledger", "twin", "qr", "pack-7")


def test_names_stay_text_on_a_label_and_in_a_table(owner: Owner, tmp_path: Path) -> None:
    owner.type("publish", "add", "Cell", "--yes")
    owner.type("twin", "qr", ODD, "--out", svg := tmp_path / "odd.svg")
    texts = [*ET.parse(svg).getroot().itertext()]
    assert texts[:2] == ["Cell", ODD]
    assert "".join(texts[-2:]) == owner.stored.chain_id
    words = ("twin", "qr", "--model", "Cell", "--out")
    table = tmp_path / "run.csv"
    assert "left out of 1 row" in owner.type(*words, table)
    rows = [*csv.DictReader(table.read_text().splitlines())]
    assert [it["name"] for it in rows] == [it["twin"] for it in rows]
    assert [it["address"] for it in rows] == [owner.stored.address_of(it["twin"]) for it in rows]
    assert (len(rows), table.stat().st_mode & 0o777) == (2, 0o600)
    owner.type(*words, sheet := tmp_path / "run.html")
    assert svg.read_text() in sheet.read_text()
    owner.fail("takes 1 label, not 2; use .html or .csv", *words, svg)
    owner.fail("must end in", *words, tmp_path / "run.pdf")
    owner.fail("no twin of Cell with a page", "twin", "qr", "--model", "Cell", "--prefix", "pack")


def test_another_program_reads_the_address_from_the_code(owner: Owner, tmp_path: Path) -> None:
    owner.type("publish", "add", "Cell", "--yes")
    (label,) = owner.json("twin", "qr", ODD, "--out", png := tmp_path / "odd.png")["labels"]
    with Image.open(png) as image:
        assert [code.text for code in zxingcpp.read_barcodes(image)] == [label["address"]]


@pytest.mark.full
def test_the_advised_mirror_serves_the_pages(owner: Owner, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TWINLEDGER_MIRROR__LISTEN", "127.0.0.1:0")
    owner.type("publish", "address", "--listen", f"127.0.0.1:{free_ports(1)[0]}")
    stopped = owner.type("publish", "add", BATTERY, "--yes")
    with owner.user.follow_until(Step.RUN_MIRROR, stopped, "The mirror serves at"):
        until(lambda: owner.json("publish", "list")["served"], "the public server")
        with socket.create_server(("127.0.0.1", 0)) as taken:
            owner.type("publish", "address", "--listen", f"127.0.0.1:{taken.getsockname()[1]}")
            until(lambda: "ADDRESS_IN_USE" in owner.type("publish", "list"), "the reason")
