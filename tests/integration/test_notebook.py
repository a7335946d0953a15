"""Records print readably in a notebook, with their text escaped, bounded, and nothing private."""

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from html.parser import HTMLParser
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.nodes.device_plant import Plant
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Code, LedgerError, Samples, Timestamp, connect_sync

NOON = datetime(2026, 3, 1, 12, tzinfo=UTC)
MARKUP = '<img src=x onerror="alert(1)">'
NAME = "AHU <b>1"


@pytest.fixture(scope="module")
def records(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    with SingleNode(tmp_path_factory.mktemp("notebook")) as node:
        plant = Plant(node)
        with connect_sync(profile=plant.profile, identity=plant.admin) as ledger:
            twins = ledger.twins
            receipt = twins.create(NAME, model="<i>", set={"note": MARKUP}, desired={"on": NOON})
            twins.create("big", set={f"p{n:03}": ["x" * 50] * 5 for n in range(100)})
            twins.update(NAME, set={"price": "a secret"}, readers=[])
            twins.relate(NAME, "feeds", "big")
            twins.record(
                NAME, {"heat": [(NOON, 20.5), (NOON + timedelta(minutes=1), 21.5)]}, public=True
            )
            yield {
                "receipt": receipt,
                "twin": twins.get(NAME),
                "big": twins.get("big"),
                "summary": next(twins.summaries(prefix="big")),
                "samples": twins.samples(NAME, "heat"),
                "totals": twins.totals(NAME, "heat", NOON, NOON + timedelta(hours=1)),
                "diff": twins.diff(NAME, receipt.height - 1),
                "trace": twins.trace(NAME),
                "error": LedgerError(Code.BAD_REQUEST, MARKUP),
                **{f"update {each.version}": each for each in twins.history(NAME)},
            }


def line(record: Any) -> str:
    """Prints as IPython does, which takes the first class that has either method."""
    owner = next(it for it in type(record).__mro__ if {"_repr_pretty_", "__repr__"} & {*vars(it)})
    texts: list[str] = []
    vars(owner)["_repr_pretty_"](record, SimpleNamespace(text=texts.append), False)
    return re.sub(r" at 2\S+Z", "", "".join(texts))


class Page(HTMLParser):
    def __init__(self, record: Any) -> None:
        super().__init__()
        self.tags: set[str] = set()
        self.texts: list[str] = []
        self.feed(record._repr_html_())

    def handle_starttag(self, tag: str, attrs: object) -> None:
        self.tags.add(tag)

    def handle_data(self, data: str) -> None:
        self.texts.append(data)


def test_each_record_of_a_list_is_one_line(records: dict[str, Any]) -> None:
    assert line(records["twin"]) == (
        f"<Twin {NAME} (<i>) of utility, version 4: note {MARKUP!r},"
        " desired/on 2026-03-01T12:00:00Z, price (private), telemetry/heat 21.5 (latest of 2),"
        " feeds -> big>"
    )
    assert line(records["summary"]) == "<Twin big of utility, version 1>"
    assert [line(records[f"update {version}"]) for version in (2, 3, 4)] == [
        f"<{NAME} version 2, put_content by utility/admin: price (private)>",
        f"<{NAME} version 3, relate by utility/admin: feeds -> big>",
        f"<{NAME} version 4, record by utility/admin: telemetry/heat 2 samples>",
    ]
    assert line(records["totals"]).endswith(": count 2, min 20.5, max 21.5, mean 21.0, sum 42.0>")
    assert line(records["receipt"]).endswith(f": TWIN_CREATED {NAME} version 1>")


def test_text_stays_text_and_nothing_private_appears(records: dict[str, Any]) -> None:
    assert records["twin"].reported["price"] == "a secret"
    assert repr(MARKUP) in Page(records["twin"]).texts
    for record in records.values():
        assert Page(record).tags <= {
            "div",
            "p",
            "code",
            "table",
            "thead",
            "tbody",
            "tr",
            "th",
            "td",
        }
        assert "secret" not in record._repr_html_() + line(record)


def test_a_large_record_is_cut_and_says_so(records: dict[str, Any]) -> None:
    texts = Page(records["big"]).texts
    assert (texts[-1], max(map(len, texts))) == ("and 70 more", 120)
    assert line(records["big"]).endswith("...>")
    many = Samples(range(10**15, 10**15 + 5000), [1.5] * 5000)
    assert Page(many).texts[-1] == "and 4,970 more"
    assert repr(many) == "<Samples: 5,000>"


@pytest.mark.usefixtures("records")
def test_no_samples_and_a_time_beyond_the_calendar_are_displayed() -> None:
    assert line(Samples()) == "<0 samples>"
    assert f"{2**62} microseconds" in Page(Samples([NOON], [Timestamp(2**62)])).texts
