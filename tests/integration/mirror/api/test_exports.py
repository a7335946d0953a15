"""CSV and Parquet: pandas reads them by URL, at one height, and never takes a part for all."""

import io
import socket
from http.client import IncompleteRead
from urllib.request import urlopen

import pandas as pd
import pyarrow as pa
import pytest

from tests.support.mirror.rig import DAY_US, Rig
from twinledger.client import Code, LedgerError
from twinledger.client import operations as op
from twinledger.mirror.reading import twins
from twinledger.portal.api import exporting
from twinledger.portal.web import origins

READERS = {"csv": pd.read_csv, "parquet": pd.read_parquet}


@pytest.fixture(scope="module", autouse=True)
def exported(rig: Rig) -> None:
    rig.write(
        *(op.create_twin(f"x-{n}", model="Exported", set={"size": n}) for n in range(7)),
        op.create_twin("named", set={"id": 7}),
        op.record("x-0", {"flow": [(DAY_US + n * 60_000_000, n / 2) for n in range(7)]}),
    )


@pytest.fixture(autouse=True)
def small_pages(monkeypatch) -> None:
    monkeypatch.setattr(exporting, "PAGE_MAX", 3)
    monkeypatch.setenv("no_proxy", "*")


def on_second_page(monkeypatch, action) -> None:
    page = twins.page

    def intercepted(view, *arguments, after, **options):
        if after and not done:
            done.append(action())
        return page(view, *arguments, after=after, **options)

    done: list[object] = []
    monkeypatch.setattr(twins, "page", intercepted)


@pytest.mark.parametrize("form", READERS)
def test_pandas_reads_lists_and_samples_by_their_url(rig: Rig, form: str):
    def read(path: str) -> pd.DataFrame:
        return READERS[form](f"{rig.url}/api/v1{path}&format={form}")

    samples = read("/twins/x-0/samples/flow?to=now")
    assert list(samples["value"]) == [n / 2 for n in range(7)]
    assert pd.to_datetime(samples["time"])[1] == pd.Timestamp("2025-01-01T00:01Z")
    assert list(read("/twins/x-0/samples/flow?every=5m")["count"]) == [5, 2]
    assert list(read("/twins?model=Exported&sort=-size&limit=4")["id"]) == [
        "x-6",
        "x-5",
        "x-4",
        "x-3",
    ]
    assert list(read("/twins?id=named&columns=id,size,size").columns)[4:6] == [
        "retired",
        "id:value",
    ]
    assert list(read("/twins/x-0/history?at=now%2B1s")["version"]) == [2, 1]
    assert list(read("/ranking/flow?model=Exported")["id"]) == ["x-0"]
    assert list(read("/blocks?at=1")["height"]) == [1, 0]


def test_pages_get_shorter_where_their_values_are_too_large(rig: Rig, monkeypatch):
    page = twins.page

    def one_at_a_time(view, *arguments, limit, **options):
        if limit > 1:
            raise LedgerError(Code.ANSWER_TOO_LARGE)
        return page(view, *arguments, limit=limit, **options)

    monkeypatch.setattr(twins, "page", one_at_a_time)
    assert list(pd.read_csv(f"{rig.url}/api/v1/twins?model=Exported&format=csv")["id"]) == [
        f"x-{n}" for n in range(7)
    ]


def test_an_export_stays_at_the_height_of_its_first_page(rig: Rig, monkeypatch):
    before = rig.write(op.update_twin("x-6", set={"mark": "before"}))
    on_second_page(monkeypatch, lambda: rig.write(op.update_twin("x-6", set={"mark": "after"})))
    answer = rig.request("/twins?model=Exported&columns=mark&format=csv")
    assert answer.headers["Twinledger-Height"] == str(before.height)
    assert answer.text.endswith('"before"\r\n')
    assert rig.get("/twins/x-6/values/mark")["value"] == "after"


@pytest.mark.parametrize("form", READERS)
def test_an_export_that_fails_midway_is_refused_by_http_and_by_its_parser(
    rig: Rig, monkeypatch, form: str
):
    def fail() -> None:
        raise LedgerError(Code.DATABASE_UNAVAILABLE)

    on_second_page(monkeypatch, fail)
    url = f"{rig.url}/api/v1/twins?model=Exported&format={form}"
    with urlopen(url) as answer, pytest.raises(IncompleteRead) as cut:
        answer.read()
    assert b"x-2" in cut.value.partial
    with pytest.raises((pd.errors.ParserError, pa.ArrowInvalid)):
        READERS[form](io.BytesIO(cut.value.partial))


def test_no_export_is_sent_with_a_version_of_http_that_cannot_mark_its_end(rig: Rig, monkeypatch):
    monkeypatch.setattr(origins, "require_local", lambda _: None)  # as with logins
    with socket.create_connection(("127.0.0.1", int(rig.url.rpartition(":")[2]))) as connection:
        connection.sendall(b"GET /api/v1/twins?format=csv HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n")
        assert connection.recv(12) == b"HTTP/1.1 400"


@pytest.mark.parametrize("form", ["json", "csv"])
def test_an_unknown_column_is_refused_unless_its_prefix_shows_that_it_is_meant(rig: Rig, form):
    refusal = rig.request(f"/twins?columns=bth&format={form}")
    assert refusal.status_code == 400
    assert "BAD_FILTER" in refusal.text
    assert rig.request(f"/twins?columns=reported/bth&format={form}").status_code == 200


def test_an_export_that_cannot_begin_has_an_ordinary_error(rig: Rig):
    assert rig.refusal("/twins/x-none/history", format="csv") == (404, "TWIN_NOT_FOUND")
