"""An open mirror on loopback: other sites, errors, and clients that misbehave."""

import logging
from contextlib import suppress

import pytest
import requests
from websockets.exceptions import InvalidStatus

from tests.support.mirror.served import ALLOWED, OWN_IDENTITY, serving, wait_until
from tests.support.mirror.sockets import POLLING, handshake, open_page, socket_of
from twinledger.portal.api import events, tables
from twinledger.portal.web import connections, guard, server

WHO = "/api/probe/identity"


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with serving(tmp_path_factory.mktemp("mirror"), with_logins=False) as served:
        yield served


def refusal(answer: requests.Response) -> tuple[int, str]:
    assert answer.json().keys() == {"code", "message", "next_step"}
    return answer.status_code, answer.json()["code"]


def read_all(connection) -> bytes:
    received = b""
    with suppress(ConnectionResetError):
        while part := connection.recv(1 << 20):
            received += part
    return received


@pytest.mark.parametrize("host", ["127.0.0.1:7480", "localhost:9000", "LOCALHOST", "[::1]:7480"])
def test_the_mirror_acts_as_its_own_identity_also_through_a_tunnel(served, host):
    assert served.get(WHO, headers={"Host": host}).json() == OWN_IDENTITY


@pytest.mark.parametrize(
    "headers",
    [
        {"Host": "evil.example:7480", "Origin": "http://evil.example:7480"},
        {"Host": "127.0.0.1.evil.example"},
        {"Host": "localhost.evil.example"},
        {"Host": "evil.example@127.0.0.1"},
        {"Host": "0.0.0.0:7480"},
        {"X-Forwarded-For": "127.0.0.1"},
        {"Forwarded": "for=192.0.2.1"},
        {"X-Real-IP": "192.0.2.1"},
        {"Via": "1.1 proxy"},
    ],
    ids=str,
)
def test_a_rebound_name_and_a_proxy_are_refused(served, headers):
    assert refusal(served.get(WHO, headers=headers)) == (403, "NOT_LOCAL")


def test_a_request_as_nginx_forwards_it_by_default_is_refused(served):
    with served.connect() as connection:
        connection.sendall(b"GET /metrics HTTP/1.0\r\nHost: 127.0.0.1:7480\r\n\r\n")
        assert b"NOT_LOCAL" in read_all(connection)


@pytest.mark.parametrize("path", [WHO, POLLING])
@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://evil.example"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": "null"},
        {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "script"},
        {"Sec-Fetch-Site": "same-site", "Sec-Fetch-Dest": "iframe"},
    ],
    ids=str,
)
def test_a_request_of_another_site_is_refused(served, path, headers):
    assert refusal(served.get(path, headers=headers)) == (403, "CROSS_SITE")


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("/api/v1/twins", 200),
        ("/api/v1/twins/none", 404),
        ("/api/v1/no", 404),
        ("/aas/v3.0/shells", 200),
        ("/aas/v3.0/no", 404),
    ],
)
def test_an_allowed_origin_reads_the_answers_and_errors_of_rest_and_aas(served, path, status):
    answer = served.get(path, headers={"Origin": ALLOWED, "Sec-Fetch-Site": "cross-site"})
    assert (answer.status_code, answer.headers["Content-Type"]) == (status, "application/json")
    assert answer.headers["Access-Control-Allow-Origin"] == ALLOWED
    assert "Access-Control-Allow-Credentials" not in answer.headers
    assert "Origin" in answer.headers["Vary"]
    assert answer.headers["Cross-Origin-Resource-Policy"] == "same-origin"


def test_an_allowed_origin_opens_nothing_else_and_to_nobody_else(served):
    paths = ("/", "/login", "/metrics", "/aasx", "/api/v1x", POLLING)
    others = ("null", f"{ALLOWED}.evil.example", f"{ALLOWED}:8443", "http://app.example")
    calls = [(path, ALLOWED) for path in paths]
    calls += [(path, each) for path in ("/api/v1/twins", "/aas/v3.0/shells") for each in others]
    for path, origin in calls:
        headers = {"Origin": origin, "Access-Control-Request-Method": "GET"}
        for method in ("GET", "OPTIONS"):
            answer = served.request(method, path, headers=headers)
            assert (answer.status_code, "CROSS_SITE" in answer.text) == (403, True)
            assert "Access-Control-Allow-Origin" not in answer.headers
    rebound = {"Origin": ALLOWED, "Host": "app.example"}
    assert refusal(served.get("/api/v1/twins", headers=rebound)) == (403, "NOT_LOCAL")


def test_another_site_may_link_to_the_mirror_but_not_send_a_form(served):
    link = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}
    assert served.get(WHO, headers=link).ok
    assert served.request("POST", "/api/probe/body", headers=link, json=[]).status_code == 403


def test_a_websocket_opens_only_from_the_mirrors_own_pages(served):
    with socket_of(served, {"Origin": served.url}) as websocket:
        assert handshake(websocket, open_page(served, {}))
    with (
        pytest.raises(InvalidStatus, match="403"),
        socket_of(served, {"Origin": "http://evil.example"}),
    ):
        pass


def test_answers_cannot_be_framed_sniffed_stored_or_shared(served):
    own = {"Origin": served.url}
    for path in (WHO, "/api/none", "/api/v1", "/no-such-page", "/healthz", POLLING):
        headers = served.get(path, headers=own).headers
        assert "frame-ancestors 'none'" in headers["Content-Security-Policy"]
        assert ("script-src" in headers["Content-Security-Policy"]) == (path == "/no-such-page")
        assert headers["X-Content-Type-Options"] == "nosniff"
        assert headers["Cache-Control"] == "no-store"
        assert "Access-Control-Allow-Origin" not in headers


def test_a_refused_method_is_answered_with_all_that_the_address_takes(served):
    assert served.request("DELETE", "/api/v1/twins").headers["Allow"] == "GET, HEAD, POST"
    assert served.get("/api/v1/transactions").headers["Allow"] == "POST"


def test_the_errors_of_the_framework_have_the_form_of_all_others(served):
    assert refusal(served.get("/api/none")) == (404, "URL_NOT_FOUND")
    assert refusal(served.request("DELETE", WHO)) == (405, "BAD_REQUEST")
    assert "takes no PATCH" in served.request("PATCH", WHO).json()["message"]
    invalid = served.get(WHO + "?number=x")
    assert refusal(invalid) == (400, "BAD_REQUEST")
    assert "number: " in invalid.json()["message"]


def test_a_fault_is_logged_and_not_disclosed(served, caplog):
    answer = served.get("/api/probe/fault")
    assert refusal(answer) == (500, "INTERNAL")
    assert "a secret" in caplog.text
    assert "a secret" not in answer.text


def test_head_gets_the_headers_of_get_and_starts_no_stream_or_export(served, monkeypatch, caplog):
    whole = served.get("/api/v1/twins")
    monkeypatch.delattr(tables.Csv, "write")
    monkeypatch.delattr(events._Position, "event")
    with served.program() as program:  # one connection, which an unfinished answer would block
        page, missing, stream, export = (
            program.head(f"{served.url}/api/v1/{path}")
            for path in ("twins", "twins/none", "events", "twins?format=csv")
        )
        assert program.get(served.url + WHO).ok
    assert (page.status_code, page.headers["Content-Length"]) == (200, str(len(whole.content)))
    assert missing.status_code == 404
    assert stream.headers["Content-Type"].startswith("text/event-stream")
    assert "Twinledger-Height" in export.headers
    assert not [each for each in caplog.records if each.levelno >= logging.WARNING]


def test_a_stream_that_fails_does_not_look_complete(served):
    with pytest.raises(requests.RequestException):
        served.get("/api/probe/stream?fail=true")


def test_a_large_body_is_refused_whether_or_not_it_announces_its_length(served, monkeypatch):
    monkeypatch.setattr(guard, "BODY", (10, 120))
    assert served.request("POST", "/api/probe/body", json=[1]).json() == 1
    for body in (b"[1,2,3,4,5,6]", iter([b"[1,2,3,", b"4,5,6]"])):
        assert refusal(served.request("POST", "/api/probe/body", data=body)) == (413, "TOO_LARGE")


def test_a_body_that_does_not_come_is_given_up(served, monkeypatch):
    monkeypatch.setattr(guard, "BODY", (10, 0.01))
    with served.connect() as connection:
        connection.sendall(
            b"POST /api/probe/body HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n"
        )
        assert connection.recv(1000).startswith(b"HTTP/1.1 408")


def test_a_header_without_end_is_refused(served, monkeypatch):
    monkeypatch.setattr(connections, "IDLE_S", 1000)
    with served.connect() as connection:
        connection.sendall(b"GET /healthz HTTP/1.1\r\nX: " + b"x" * 40_000)
        assert b"200" not in read_all(connection)


@pytest.mark.parametrize("sent", [b"", b"GET /healthz HTTP/1.1\r\nHost: loc"])
def test_a_silent_or_slow_connection_is_closed(served, monkeypatch, sent):
    with served.connect() as connection:
        connection.sendall(sent)
        monkeypatch.setattr(connections, "IDLE_S", 0)
        assert read_all(connection) == b""


def test_a_client_that_does_not_read_is_disconnected(served, monkeypatch):
    monkeypatch.setattr(server, "SEND_S", 0.01)
    with served.connect() as connection:
        connection.sendall(
            b"GET /api/probe/stream?size=1000000 HTTP/1.1\r\nHost: localhost\r\n\r\n"
        )
        assert connection.recv(1)
        wait_until(lambda: connection.getsockname() not in served.port.listener._open)
        read_all(connection)


def test_stopping_ends_open_streams_without_an_error(served, caplog):
    """The last test: it stops the server."""
    with served.connect() as connection, socket_of(served, {}):
        connection.sendall(b"GET /api/probe/stream HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert connection.recv(1)
        served.stop()
        read_all(connection)
    assert not caplog.records
