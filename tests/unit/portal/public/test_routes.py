"""The public server's answers, on a real database. A stand-in for the node makes the claims."""

import asyncio
import base64
import gzip
import json
import random
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest

from tests.support.execution.chain import MAKER, SECOND_US, UTILITY
from tests.support.execution.ruling import adopted, definition
from tests.support.mirror import products
from tests.support.mirror.mirrored import Mirrored
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.building.reads import parts_claim
from twinledger.core.proofs.bundle import Bundle, GenesisAnchor, HeadProof
from twinledger.core.proofs.claims import BlockProof
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.past.archive import ArchiveChain
from twinledger.mirror.reading.view import View
from twinledger.portal.public import content, routes
from twinledger.portal.public.editions import EDITION_US, TICKET_US, Editions
from twinledger.portal.public.settings import Condition, PartRelationship, Publication
from twinledger.portal.public.supervising import Freshness

BUNDLE_BYTES = 8_000
"""More than the genesis and the certificate of four members, which the stand-in leaves out."""


@dataclass
class Answer:
    status: int
    headers: dict[str, str]
    body: bytes

    def json(self):
        return json.loads(self.body)


class Site:
    def __init__(self, mirrored: Mirrored) -> None:
        self.mirrored, self.now_us = mirrored, mirrored.chain.newest.header.time_us
        self.reads, self.proven_heights, self.oldest_height = 0, [], 0
        self.extra_keys: list[str] = []
        self.editions = Editions(self, UTILITY.identity, self._prove, lambda: self.now_us)
        self.editions.settings = products.settings_of(mirrored.chain.genesis.chain_id)
        self._app = routes.application(self.editions, lambda: self.now_us / SECOND_US)
        self.runner = asyncio.Runner()

    def reading(self, seconds: float):
        self.reads += 1
        return self.mirrored.database.reading()

    def write(self, *operations: op.Operation, **options: object) -> None:
        self.mirrored.run(*operations, **options)
        self.now_us += EDITION_US

    def publish(self, **changes: object) -> None:
        self.editions.settings = self.editions.settings.changed(**changes)

    def path(self, twin_id: str) -> str:
        return self.editions.settings.path_of(twin_id)

    def get(self, address: str, method: str = "GET", peer: str = "127.0.0.1", **headers: str):
        url, sent = urlsplit(address), []

        async def send(message: dict) -> None:
            sent.append(message)

        pairs = [(key.replace("_", "-").encode(), text.encode()) for key, text in headers.items()]
        scope = {"type": "http", "method": method, "path": url.path, "client": (peer, 1)}
        scope |= {"query_string": url.query.encode(), "headers": pairs}
        self.runner.run(self._app(scope, None, send))
        start, end = sent
        answered = {key.decode(): text.decode() for key, text in start["headers"]}
        return Answer(start["status"], answered, end["body"])

    def proof_address(self, twin_id: str) -> str:
        return self.get(self.path(twin_id) + ".json").json()["proof"]

    async def _prove(self, height: int, keys: Mapping[str, list[str]]) -> bytes:
        self.proven_heights.append(height)
        if height < self.oldest_height:
            raise LedgerError(Code.PRUNED)
        with self.mirrored.database.reading(None) as connection:
            chain = ArchiveChain(View.open(connection, UTILITY.identity, 0))
            block = BlockProof(chain.header_bytes(height), b"")
            builder = SimpleNamespace(chain=chain, certified=int, block=lambda _: block)
            wanted = {it: [key.encode() for key in keys[it] + self.extra_keys] for it in keys}
            claim = parts_claim(builder, wanted, height)
        return Bundle(GenesisAnchor(b""), (), HeadProof(b"", b""), claim).encode()


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        mirrored.run(*products.models(), *products.pack("pack"))
        site = Site(mirrored)
        with site.runner:
            yield site


def test_a_page_has_its_values_as_text_and_restrains_the_browser(site: Site):
    page = site.get(site.path("pack"), accept="text/html,application/json;q=0.9")
    text = page.body.decode()
    assert "<title>Battery pack, state of health 83.3 %, no recall, chemistry: Lithium" in text
    assert '<bdi data-key="telemetry/temp">21.5</bdi>\u00a0°C' in text
    assert "&lt;/dd&gt;&lt;script&gt;alert(2)" in text
    assert f'href="../..{site.path("pack-m1")}"' in text
    assert page.headers["content-security-policy"].startswith("default-src 'none';")
    assert "unsafe" not in page.headers["content-security-policy"]
    assert (page.headers["referrer-policy"], page.headers["cache-control"]) == (
        "no-referrer",
        "no-store",
    )
    assert page.headers["x-robots-tag"] == "noindex, nofollow"


def condition_of(site: Site, twin_id: str) -> tuple[str, str]:
    """Returns the tone and the text of the box that precedes a page's values."""
    page = site.get(site.path(twin_id)).body.decode().partition("<dl>")[0]
    tone, markup = re.search('class="condition (.*?)">(.*?)</section>', page).groups()
    return tone, re.sub("<[^>]*>", "", markup)


def test_a_value_that_a_rule_set_with_an_alarm_comes_first_but_only_if_it_is_published(site: Site):
    rule = 'when heat > 8 then raise secret set quality = "quarantined", peak = heat'
    site.write(*adopted(definition(rule, "cold", 'model "Box"')))
    site.write(op.create_twin("box", model="Box", set={"lot": "L1", "quality": "good", "heat": 4}))
    values = ("reported/lot", "reported/peak", "reported/quality")
    site.publish(publications=[Publication(model="Box", values=values)])
    tone, text = condition_of(site, "box")
    assert (tone, "quality: good" in text) == ("stated", True)
    site.write(op.update_twin("box", set={"heat": 14}))
    tone, text = condition_of(site, "box")
    assert (tone, "quality: quarantined" in text, "peak" in text) == ("trouble", True, False)
    assert b"secret" not in site.get(site.path("box")).body
    assert site.get(site.path("box") + ".json").json()["values"][2]["condition"] == "trouble"
    site.publish(publications=[Publication(model="Box", values=values[:1])])
    assert condition_of(site, "box") == condition_of_a_calm_box(site)


def condition_of_a_calm_box(site: Site) -> tuple[str, str]:
    site.write(op.create_twin("calm", model="Box"))
    assert condition_of(site, "calm")[0] == "unknown"
    return condition_of(site, "calm")


def test_a_value_is_trouble_unless_it_is_as_its_owner_calls_normal_also_in_a_part(site: Site):
    pack, module, _ = products.PUBLICATIONS
    recall = Condition(key="reported/recall", normal="false")
    pack = pack.model_copy(update={"conditions": (recall,)})
    site.publish(publications=[pack, module])
    assert condition_of(site, "pack")[0] == "stated"
    site.write(op.update_twin("pack", set={"recall": True}))
    assert "Needs attentionRecall: yesRecorded" in condition_of(site, "pack")[1]
    site.write(op.update_twin("pack", delete=["recall"]))
    assert condition_of(site, "pack")[0] == "unknown"
    for normal, tone in (("91", "unknown"), ("100", "trouble")):
        health = Condition(key="reported/soh", normal=normal)
        site.publish(publications=[pack, module.model_copy(update={"conditions": (health,)})])
        assert condition_of(site, "pack")[0] == tone
    assert "Its part Module pack-m1State of health: 91" in condition_of(site, "pack")[1]


def test_a_parts_trouble_is_shown_although_it_is_its_last_value(site: Site):
    rule = 'when heat > 8 then raise warm set quality = "quarantined"'
    site.write(*adopted(definition(rule, "cold", 'model "Box"')))
    site.write(op.create_twin("box", model="Box"), op.relate("box", "fittedIn", "pack"))
    site.write(op.update_twin("box", set={"heat": 14}))
    keys = [f"reported/{name}" for name in (*"abcdef", "quality")]
    named = [Condition(key=key, normal="0") for key in keys[:-1]]
    box = Publication(model="Box", values=keys, conditions=named)
    site.publish(publications=[products.PUBLICATIONS[0], box])
    assert "boxquality: quarantined" in condition_of(site, "pack")[1]
    (part,) = site.get(site.path("pack") + ".json").json()["parts"]
    assert (len(part["values"]), part["more_values"]) == (6, 1)


def test_a_page_without_room_for_its_parts_does_not_state_a_condition(site: Site, monkeypatch):
    monkeypatch.setattr(content, "_PART_BYTES", content.BUDGET_BYTES)
    pack, module, _ = products.PUBLICATIONS
    recall = Condition(key="reported/recall", normal="false")
    site.publish(publications=[pack.model_copy(update={"conditions": (recall,)}), module])
    tone, text = condition_of(site, "pack")
    assert (tone, "Their condition is unknown" in text) == ("unknown", True)


def test_a_sample_has_its_own_time_outside_the_fold(site: Site):
    unfolded = site.get(site.path("pack")).body.decode().partition("<details")[0]
    assert "°Con 1 January 2025 at 00:00:00 UTC" in re.sub("<[^>]*>", "", unfolded)
    assert unfolded.count('data-field="observed"') == 1


def test_a_sample_is_not_credited_to_whoever_last_wrote_to_its_series(site: Site):
    site.write(op.record("pack", {"temp": [(products.SAMPLED_US - SECOND_US, 5.0)]}))
    page = re.sub("<[^>]*>", "", site.get(site.path("pack")).body.decode())
    assert re.search(
        "Temperature\nObserved 1 January 2025 .*\nSeries last changed .* by utility", page
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("number", "languages", "text"),
    [
        (4107.25, "en", "4\u202f107.25 %"),
        (4107.25, "de-DE,en;q=0.5", "4\u202f107,25 %"),
        (41.125, "de-CH", "41.125 %"),
        (41.125, "fr", "41.125 %"),  # the label is English
        (79.99999996, "en", "≈80 %"),
        (83.30000305175781, "en", "83.3 %"),
        (-0.0, "en", "0 %"),
    ],
)
def test_a_number_is_written_as_its_label_is_read(site: Site, number, languages, text):
    site.write(op.update_twin("pack", set={"soh": number}))
    document = site.get(site.path("pack") + ".json", accept_language=languages).json()
    assert document["values"][0]["text"] == text


def test_a_value_that_is_stored_in_another_form_is_not_called_unrecorded(site: Site):
    keys = ("reported/box", "reported/site/town", "reported/bo", "telemetry/box")
    site.publish(publications=[Publication(model="Box", values=keys)])
    site.write(op.create_twin("box", model="Box", set={"box/w": 1, "site": {"town": "Ulm"}}))
    values = site.get(site.path("box") + ".json").json()["values"]
    assert [each["status"] for each in values] == ["other_form"] * 2 + ["not_recorded"] * 2


def test_equal_settings_keep_the_tickets(site: Site):
    address = site.proof_address("pack")
    site.publish()
    assert site.proof_address("pack") == address


def test_the_script_is_fetched_only_for_verify_and_then_kept(site: Site):
    assert b"<script src" not in site.get(site.path("pack")).body
    tag = site.get("/verify.js").headers["etag"]
    assert site.get("/verify.js", if_none_match=f'"other", {tag}').status == 304
    marked = {f'{tag[:-1]}-gzip"': 304, tag.removeprefix("W/"): 304, "*": 304, '"old-gzip"': 200}
    assert {each: site.get("/verify.js", if_none_match=each).status for each in marked} == marked


def test_a_page_full_of_markup_is_under_200_kb_without_compression(site: Site):
    values = {f"v{number}": "\0" + "&" * 2_000 for number in range(20)}
    keys = tuple(f"reported/{name}" for name in values)
    site.publish(publications=[Publication(model="Big", values=keys)])
    site.write(op.create_twin("big", model="Big", set=values))
    assert 50_000 < len(site.get(site.path("big")).body) < 100_000


def test_the_same_address_gives_json_to_any_site(site: Site):
    site.write(op.update_twin("pack", delete=["recall"]))
    answer = site.get(site.path("pack"), accept="application/json")
    assert answer == site.get(site.path("pack") + ".json")
    assert answer.headers["access-control-allow-origin"] == "*"
    assert answer.headers["vary"].startswith("Accept,")
    document = answer.json()
    assert list(document) == [
        *("twin", "url", "model", "headline", "owner", "retired", "successor", "values", "parts"),
        *("more_parts", "current_at_us", "stale", "chain_id", "proof", "published"),
    ]
    _, recall, *_, temperature = document["values"]
    assert recall == {"key": "reported/recall", "label": "Recall", "unit": None} | {
        "status": "not_recorded",
        "text": "not recorded",
    }
    assert temperature.pop("origin")["authors"] == ["utility/admin"]
    assert temperature == {
        "key": "telemetry/temp",
        "label": "Temperature",
        "unit": "degreeCelsius",
        "status": "recorded",
        "text": "21.5 °C",
        "value": 21.5,
        "observed_at_us": products.SAMPLED_US,
    }
    parts = [(it["twin"], it["relationship"], it["incoming"]) for it in document["parts"]]
    assert parts == [("pack-m1", "contains", False), ("pack-fuse", "fittedIn", True)]


def test_page_json_and_proof_have_no_unpublished_name_or_value(site: Site):
    page, document, proof = (site.get(site.path("pack") + it) for it in ("", ".json", ".proof"))
    assert all(b"pack-m1" in each.body for each in (page, document, proof))
    markup = (
        page.body.partition(b"</style>")[2].partition(b"<script")[0].replace(b' hidden=""', b"")
    )
    assert b"hidden" not in (markup + document.body + proof.body).lower()


def test_a_proof_with_more_than_the_page_shows_is_withheld(site: Site):
    site.extra_keys = ["reported/hiddenPrice"]
    answer = site.get(site.proof_address("pack"))
    assert (answer.status, answer.json()["code"]) == (500, "PROOF_DIFFERS")


@pytest.mark.parametrize("suffix", ["", ".json", ".proof"])
def test_every_address_without_a_page_gets_one_answer_and_a_wrong_code_costs_nothing(site, suffix):
    wrong = ["/", "/p", "/p/pack", "/api/v1/twins", "/p/pack/" + "a" * 16, "/p/\udc80/é"]
    wrong += [site.path("pack") + "/", site.path("pack")[3:], site.path("pack") + ".xml"]
    wrong += [site.path("pack").replace("pack", "pack-m1")]
    answers = [site.get(path + suffix) for path in wrong]
    assert site.reads == 0
    site.write(op.transfer_twin("pack", "maker"), by=[UTILITY, MAKER])
    site.publish(withdrawn={"pack"})
    answers += [site.get(site.path(it) + suffix) for it in ("none", "pack-hidden", "pack")]
    assert answers[0].status == 404
    assert all(each == answers[0] for each in answers)


def test_a_sold_twins_address_answers_with_nothing_but_its_id(site: Site):
    fields, proof = site.get(site.path("pack") + ".json").json().keys(), site.proof_address("pack")
    site.write(op.transfer_twin("pack", "maker"), by=[UTILITY, MAKER])
    page, document = site.get(site.path("pack")), site.get(site.path("pack") + ".json")
    assert (page.status, document.status, site.get(proof).status) == (200, 200, 404)
    assert b"Take over this item" in page.body
    assert (document.json().keys(), document.json()["published"]) == (fields, False)
    markup = page.body.partition(b"</style>")[2]
    assert not re.search(rb"maker|utility|Pack|Battery|83\.3|pack-m1", markup + document.body)


def test_a_proxy_may_keep_or_remove_the_sub_path(site: Site):
    site.publish(url="https://example.com/p")
    paths = [site.path("pack"), "/verify.js", "/verifier.html", "/livez"]
    assert {site.get(prefix + path).status for prefix in ("", "/p") for path in paths} == {200}
    assert site.get(paths[0], "POST").status == 405


def test_visitors_share_one_read_and_one_proof(site: Site):
    assert len({site.get(site.proof_address("pack")).body for _ in range(5)}) == 1
    assert (site.reads, len(site.proven_heights)) == (1, 1)
    site.write(op.create_twin("other"))
    site.get(site.proof_address("pack"))
    assert (site.reads, len(site.proven_heights)) == (2, 1)


@pytest.mark.slow
def test_a_page_keeps_its_proof_when_the_twin_changes_and_the_node_forgets(site: Site):
    site.write(op.update_twin("pack", set={"remark": "first"}))
    address = site.proof_address("pack")
    site.get(site.path("none"))  # any wait lets the early fetch run
    site.write(op.update_twin("pack", set={"remark": "second"}))
    site.oldest_height = site.mirrored.chain.newest.header.height
    assert b"first" in site.get(address).body
    for guess in ("", f"?ticket={site.oldest_height - 1}", f"?height={site.oldest_height - 1}"):
        assert b"second" in site.get(site.path("pack") + ".proof" + guess).body
    assert b"first" not in site.get(f"{site.path('pack-m1')}.proof?{urlsplit(address).query}").body
    site.now_us += TICKET_US
    assert b"second" in site.get(address).body


def test_an_earlier_proof_is_not_given_once_any_of_it_is_no_longer_public(site: Site):
    address = site.proof_address("pack")
    assert b"pack-m1" in site.get(address).body
    site.write(op.transfer_twin("pack-m1", "maker"), by=[UTILITY, MAKER])
    assert b"pack-m1" not in site.get(address).body
    address = site.proof_address("pack")
    assert b"onerror" in site.get(address).body
    site.write(op.update_twin("pack", delete=["remark"]))
    assert b"onerror" not in site.get(address).body
    site.publish(withdrawn={"pack"})
    assert [site.get(each).status for each in (address, site.path("pack"))] == [404, 404]


def test_a_mirror_that_is_behind_says_how_old_its_page_is(site: Site):
    height = site.mirrored.chain.newest.header.height
    site.now_us += 3 * 3600 * SECOND_US
    for confirmed_height, is_stale in ((height + 1, True), (height, False)):
        site.now_us += EDITION_US
        site.editions.confirmed = confirmed_height, site.now_us - 10 * SECOND_US
        page = site.get(site.path("pack")).body
        assert (b"This information is 3 hours old." in page) is is_stale
        assert (b"<title>Possibly out of date" in page) is is_stale
        assert site.get(site.path("pack") + ".json").json()["stale"] is is_stale


def test_a_time_is_confirmed_only_once_the_mirror_has_its_height():
    freshness = Freshness()

    def confirmed(height: int, certified: int, at_s: int) -> tuple[int, int]:
        node = SimpleNamespace(certified_height=certified, certified_at_s=at_s)
        return freshness.confirmed(replace(Progress(), height=height, node=node))

    assert confirmed(5, 5, 100) == (5, 100 * SECOND_US)
    assert confirmed(6, 9, 110) == confirmed(8, 12, 120) == (5, 100 * SECOND_US)
    assert confirmed(10, 15, 130) == (9, 110 * SECOND_US)
    assert freshness.confirmed(Progress(height=10)) == (9, 110 * SECOND_US)


def test_one_address_is_limited_alone_and_only_a_local_proxy_may_name_it(site: Site):
    for number in range(routes.BURST):
        assert site.get("/", peer="192.0.2.1", x_forwarded_for=f"192.0.2.{number}").status == 404
    refused = site.get(site.path("pack"), x_forwarded_for="192.0.2.1")
    assert (refused.status, refused.headers["retry-after"]) == (429, "1")
    assert site.get(site.path("pack"), peer="192.0.2.2").status == 200


def test_a_failure_names_nothing_and_is_logged_once(site: Site, caplog, monkeypatch):
    def fail(_seconds: float) -> None:
        raise LedgerError(Code.DATABASE_UNAVAILABLE, "postgresql://inner")

    monkeypatch.setattr(site, "reading", fail)
    answers = [site.get(site.path("pack")) for _ in range(3)]
    assert [(it.status, b"inner" in it.body) for it in answers] == [(503, False)] * 3
    assert ["inner" in each.message for each in caplog.records] == [True]


@pytest.mark.slow
@pytest.mark.parametrize(
    "text_bytes", [3, *(pytest.param(n, marks=pytest.mark.full) for n in (300, 1_500))]
)
def test_a_visit_with_verify_stays_under_200_kb_and_says_what_is_left_out(site: Site, text_bytes):
    generator = random.Random(text_bytes)

    def texts(count: int) -> dict[str, str]:
        noise = (base64.b85encode(generator.randbytes(text_bytes)).decode() for _ in range(count))
        return {f"v{number}": text for number, text in enumerate(noise)}

    keys = tuple(f"reported/v{number}" for number in range(100))
    site.publish(
        publications=[Publication(model="Big", values=keys, parts=[PartRelationship(name="has")])]
    )
    site.write(op.create_twin("full", model="Big", set=texts(100) | {"v0": "x" * 3_000}))
    site.write(op.create_twin("whole", model="Big"))
    for number in range(24):
        name = f"part-{number}"
        site.write(op.create_twin(name, model="Big", set=texts(7)), op.relate("whole", "has", name))
    for twin_id, announcement in (("full", b"too large for"), ("whole", b"more published parts")):
        addresses = (site.path(twin_id), site.proof_address(twin_id), "/verify.js")
        bodies = [site.get(each, accept_encoding="br, gzip").body for each in addresses]
        assert announcement in gzip.decompress(bodies[0])
        assert len(gzip.decompress(bodies[0])) < 200_000
        assert sum(map(len, bodies)) + BUNDLE_BYTES < 200_000, [*map(len, bodies)]
