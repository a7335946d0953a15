"""The lines that requests to a real web server leave in the log of access."""

import json
from base64 import urlsafe_b64encode
from collections import Counter
from contextlib import contextmanager

import pytest

from tests.support.mirror.served import PASSWORD, serving, wait_until
from tests.support.mirror.sockets import POLLING
from twinledger.client import operations as op
from twinledger.portal import request_log
from twinledger.portal.access_log import AccessLog


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with serving(tmp_path_factory.mktemp("logged"), with_logins=True) as result:
        result.mirrored.run(op.create_twin("pump-7", set={"recipe": "classified"}))
        yield result


@contextmanager
def logged(folder):
    """Yields a list that has the lines of the block once it has ended."""
    lines = []
    with AccessLog(folder / "access.jsonl"):
        yield lines
    text = (folder / "access.jsonl").read_text()
    assert "classified" not in text
    assert PASSWORD not in text
    lines += map(json.loads, text.splitlines())


def columns(lines, *names):
    return [tuple(map(each.get, names)) for each in lines]


def test_reads_exports_streams_and_pages_are_logged_with_names_and_no_values(served, tmp_path):
    name = served.new_login()
    options = {"auth": (name, PASSWORD), "headers": {"X-Forwarded-For": "10.0.0.1, 2001:db8::7"}}
    with logged(tmp_path) as lines:
        assert "classified" in served.get("/api/v1/twins/pump-7", **options).text
        served.get("/api/v1/twins?recipe=classified&format=csv", **options)
        served.get("/api/v1/twins/pump-8?classified&recipe%3Dclassified=1", **options)
        served.get("/api/v1/events?twin=pump-7", stream=True, **options).close()
        served.get("/search?q=classified", **options)
        served.get("/twins/pump-7", **options)
        served.get(POLLING, **options)
        served.request("POST", "/api/v1/transactions", data=b"classified", **options)
        for path in ("/healthz", "/readyz", "/metrics", "/favicon.ico", "/_nicegui/none.js"):
            served.get(path, **options)
    assert columns(lines, "action", "path", "parameters", "twins", "status") == [
        ("read", "/api/v1/twins/pump-7", None, ["pump-7"], 200),
        ("export", "/api/v1/twins", ["recipe", "format"], None, 200),
        ("read", "/api/v1/twins/pump-8", ["?"], ["pump-8"], 400),
        ("stream", "/api/v1/events", ["twin"], ["pump-7"], 200),
        ("read", "/search", ["q"], None, 200),
        ("read", "/twins/pump-7", None, ["pump-7"], 200),
        ("write", "/api/v1/transactions", None, None, 400),
    ]
    who = {*columns(lines, "account", "identity", "address")}
    assert who == {(name, f"utility/{name}", "2001:db8::7")}


def test_logins_logouts_and_refusals_are_logged_without_credentials(served, tmp_path):
    name = served.new_login()
    with logged(tmp_path) as lines:
        served.get("/login")
        served.request("POST", "/login", data={"name": name, "password": "classified"})
        served.request("POST", "/login", data={"name": "classified", "password": name})
        served.get("/api/v1/twins?code=classified", headers={"Authorization": "Bearer classified"})
        session = served.log_in(name)
        for _ in range(2):
            served.request("POST", "/logout", headers=session)
    assert columns(lines, "action", "account", "status") == [
        *(("refused", name, 403), ("refused", None, 403), ("refused", None, 401)),
        *(("login", name, 303), ("logout", name, 303)),
    ]
    assert lines[0]["code"] == "LOGIN_REFUSED"


def test_a_stranger_gets_few_short_lines_and_the_rest_is_counted(served, tmp_path, monkeypatch):
    monkeypatch.setattr(request_log, "SUMMARY_S", 0.01)

    def counted():
        text = (tmp_path / "access.jsonl").read_text()
        return sum(json.loads(each).get("omitted", 1) for each in text.split("\n")[:-1])

    with logged(tmp_path) as lines, served.program() as stranger:
        for _ in range(30):
            stranger.get(f"{served.url}/{'x' * 9000}?{'&'.join(f'a{n}=1' for n in range(500))}")
        wait_until(lambda: counted() == 30)
    assert 20 <= Counter("path" in each for each in lines)[True] < 25
    assert max(len(json.dumps(each)) for each in lines) < 1000


def test_a_line_names_only_possible_twins_also_those_in_ids_of_aas(served, tmp_path):
    options = {"auth": (served.new_login(), PASSWORD)}
    shell, submodel = (
        urlsafe_b64encode(f"urn:twinledger:0123456789abcdef:{each}".encode()).decode()
        for each in ("shell:pump-7", "submodel:pump-8/Properties")
    )
    with logged(tmp_path) as lines:
        served.get(f"/api/v1/status?twin={'%01' * 199}&twin=pump-7", **options)
        served.get(f"/aas/v3.0/shells/{shell}", **options)
        served.get(f"/aas/v3.0/serialization?aasIds={shell}&submodelIds={submodel}", **options)
    assert [each["twins"] for each in lines] == [["pump-7"], ["pump-7"], ["pump-7", "pump-8"]]
