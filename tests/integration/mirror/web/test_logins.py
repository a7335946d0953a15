"""A mirror with real TLS and logins."""

import json
import logging
import re
from base64 import urlsafe_b64encode
from collections import Counter
from contextlib import ExitStack
from typing import Any

import pytest
import requests
from click.testing import CliRunner
from nicegui import Client
from websockets.exceptions import ConnectionClosed, InvalidStatus

from tests.support.cli.commands import answer, refusal
from tests.support.execution.chain import MAKER, signer
from tests.support.mirror.served import DEADLINE_S, PASSWORD, Served, serving, wait_until
from tests.support.mirror.sockets import (
    POLLING,
    call,
    handshake,
    open_page,
    read_until,
    socket_of,
)
from twinledger.cli.root import root
from twinledger.client.operations import (
    admit_identity,
    create_twin,
    record,
    relate,
    revoke_identity,
    rotate_key,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.read_token import make_token
from twinledger.core.ledger.roles import Role
from twinledger.mirror.database.connecting import Database
from twinledger.portal.explorer import frame
from twinledger.portal.running import OWN_PATHS
from twinledger.portal.web import connections, guard, logins, pages
from twinledger.portal.web.limits import TokenBucket
from twinledger.portal.web.public_url import PublicUrl
from twinledger.system.files import html_verifier

WHO = "/api/probe/identity"
BROWSER = {"Accept": "text/html,*/*", "Sec-Fetch-Site": "none"}


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with serving(tmp_path_factory.mktemp("mirror"), with_logins=True) as served:
        yield served


@pytest.fixture
def name(served) -> str:
    return str(served.new_login())


def guard_of(served: Served) -> guard.Guard:
    layer: Any = served.app.middleware_stack
    while not isinstance(layer, guard.Guard):
        layer = layer.app
    return layer


def bearer(served: Served, name: str, **changes) -> dict[str, str]:
    chain, identity = served.mirrored.chain, f"utility/{name}"
    fields: dict[str, Any] = {
        "signer": signer(identity).key,
        "identity": identity,
        "now_us": chain.now_us,
    }
    fields |= {"chain_id": chain.genesis.chain_id, "node": "utility-1", "method": "/mirror"}
    token = make_token(**fields | changes)
    return {"Authorization": f"Bearer {urlsafe_b64encode(token).decode()}"}


# Every route.


def paths_of(routes, prefix: str = "") -> set[str]:
    """Returns the path of each route, also in included routers and mounted applications."""
    paths = set()
    for route in routes:
        if hasattr(route, "original_router"):
            paths |= paths_of(route.original_router.routes, prefix + route.include_context.prefix)
        elif hasattr(route, "routes"):
            paths |= {f"{prefix}{route.path}/x"} | paths_of(route.routes, prefix + route.path)
        else:
            paths.add(prefix + route.path)
    return paths


def test_no_sub_path_may_begin_as_a_route_does(served):
    for first in {path.split("/")[1] for path in paths_of(served.app.routes)} - {"", "x"}:
        with pytest.raises(LedgerError, match=r"--public-url"):
            PublicUrl.parse(f"https://example.com/{first}").require_unlike(OWN_PATHS)


def test_a_stranger_gets_the_verifier_compressed_and_only_once(served):
    url, whole = served.url + "/verifier.html", html_verifier.read()
    with served.program() as stranger:
        first = stranger.get(url)
        plain = stranger.get(url, headers={"Accept-Encoding": "gzip;q=0, identity"})
        again = stranger.get(url, headers={"If-None-Match": first.headers["ETag"]})
        assert stranger.post(url).status_code == 401
    assert (first.content, first.headers["Content-Encoding"]) == (whole, "gzip")
    assert (plain.content, plain.headers.get("Content-Encoding")) == (whole, None)
    assert (again.status_code, again.content) == (304, b"")
    policy = first.headers["Content-Security-Policy"]
    assert {"connect-src 'none'", "frame-ancestors 'none'"} <= set(policy.split("; "))


def test_one_address_cannot_ask_for_the_verifier_without_end(served, monkeypatch):
    monkeypatch.setattr(guard_of(served)._entrance, "_verifiers", TokenBucket(2, 3600, lambda: 0))
    with served.program() as stranger:
        answers = [stranger.get(served.url + "/verifier.html") for _ in range(3)]
    assert [each.headers.get("Retry-After") for each in answers] == [None, None, "3600"]
    assert "OVERLOADED" in answers[-1].text
    assert served.get("/verifier.html").ok


def test_no_route_answers_without_a_login(served):
    with served.program() as stranger:
        assert stranger.get(served.url + "/healthz").text == "ok\n"
        assert stranger.head(served.url + "/healthz").status_code == 200
        paths = paths_of(served.app.routes)
        assert {"/api/v1/openapi.json", "/metrics", "/_nicegui_ws/x", "/favicon.ico"} <= paths
        tricks = {
            POLLING,
            "/login/",
            "//login",
            "/login/%2e%2e/metrics",
            "/healthz/x",
            "/metrics?/login",
        }
        for path in paths | tricks:
            for method in ("GET", "POST"):
                refused = stranger.request(method, served.url + path)
                body = refused.json()
                error = body["messages"][0] if path.startswith("/aas/") else body
                assert (refused.status_code, error["code"]) == (401, "LOGIN_REQUIRED"), path
        for method in ("HEAD", "OPTIONS", "PUT", "DELETE"):
            assert stranger.request(method, served.url + "/login").status_code == 401
    with pytest.raises(InvalidStatus, match="403"), socket_of(served, {}):
        pass


@pytest.mark.full
@pytest.mark.parametrize(
    "more",
    [
        "",
        "format=csv",
        "format=graphml",
        "at=HEIGHT",
        "time=2027-01-01T00:00Z",
        "at=2027-01-01T00:00Z",
        "every=1h",
        "after=0",
    ],
)
def test_no_route_discloses_a_twin_to_a_login_of_another_member(served, more, monkeypatch):
    monkeypatch.setattr(frame, "_PATIENCE_S", DEADLINE_S)  # or content may come by the socket
    mirrored, number = served.mirrored, len(served.mirrored.blocks)
    twin, outsider = f"pump-{number}", f"maker/outsider-{number}"
    mirrored.run(
        admit_identity(outsider, signer(outsider).key.public_key, Role.OPERATOR), by=[MAKER]
    )
    logins.add(served.logins, "outsider", outsider, PASSWORD, replace=True)
    written = mirrored.run(
        create_twin(twin, model="canary", set={"note": "canary"}),
        create_twin(f"canary-{number}"),
        relate(twin, "feeds", f"canary-{number}"),
        record(twin, {"flow": [(mirrored.chain.now_us, 424.25)]}),
    )
    mirrored.append()
    parts = {"twin": twin, "path": "telemetry/flow", "series": "flow", "height": str(number + 1)}
    parts |= {"transaction": written.transaction_id.hex(), "question": "downstream"}
    disclosing: dict[str, set[str]] = {"first": set(), "outsider": set()}
    with served.program() as program:
        for path in paths_of(served.app.routes):
            if path.startswith(("/_nicegui", "/api/probe")):
                continue
            filled = re.sub(r"\{(\w+)[^}]*\}", lambda part: parts.get(part[1], "1"), path)
            query = more.replace("HEIGHT", parts["height"])
            query += f"&twin={twin}" if re.search("graph|map", path) else ""
            for name, paths in disclosing.items():
                url, login = f"{served.url}{filled}?{query}", (name, PASSWORD)
                with program.get(url, auth=login, stream=True) as answered:
                    assert answered.status_code != 500, path
                    is_endless = "event-stream" in answered.headers.get("Content-Type", "")
                    content = next(answered.iter_content(None)) if is_endless else answered.content
                if re.search(rb"canary|424\.25", content):
                    paths.add(path)
    assert disclosing["first"]
    assert not disclosing["outsider"]


# Programs.


def test_a_program_is_challenged_and_then_acts_as_its_logins_identity(served, name):
    assert served.get(WHO).headers["WWW-Authenticate"].startswith("Basic ")
    assert served.get(WHO, auth=(name, PASSWORD)).json() == f"utility/{name}"


def test_a_script_in_a_browser_is_not_challenged_for_a_password(served):
    assert (
        served.get(WHO, headers={"Sec-Fetch-Site": "same-origin"}).headers["WWW-Authenticate"]
        == "Bearer"
    )


@pytest.mark.parametrize(
    "header", ["", "Basic", "Basic !", "Basic /w==", "Bearer \xff", "Bearer AAAA", "Digest x"]
)
def test_a_malformed_authorization_is_refused(served, header):
    assert served.get(WHO, headers={"Authorization": header}).status_code == 401


@pytest.mark.parametrize("guesses", [20, pytest.param(1000, marks=pytest.mark.full)])
def test_guessing_is_throttled_alike_for_every_name_and_locks_nobody_out(served, name, guesses):
    def outcomes(name: str) -> Counter[tuple[int, str, bool]]:
        with served.program() as guesser:
            answers = [guesser.get(served.url + WHO, auth=(name, str(n))) for n in range(guesses)]
        return Counter(
            (each.status_code, each.text, "Retry-After" in each.headers) for each in answers
        )

    known, unknown = outcomes(name), outcomes(f"not-{name}")
    assert known.keys() == unknown.keys()
    assert {(status, waits) for status, _, waits in known} == {(401, False), (429, True)}
    assert max(known, key=known.__getitem__)[0] == 429
    assert served.get(WHO, auth=(name, PASSWORD)).ok


def test_a_signed_token_stands_for_its_identity_where_it_was_made_for(served, name):
    assert served.get(WHO, headers=bearer(served, name)).json() == f"utility/{name}"
    wrong: list[dict[str, Any]] = [
        {"method": "/tiles"},
        {"node": "maker-1"},
        {"chain_id": b""},
        {"signer": signer("maker/admin").key},
        {"identity": "utility/nobody"},
        {"now_us": served.mirrored.chain.now_us - 61_000_000},
    ]
    answers = [served.get(WHO, headers=bearer(served, name, **each)) for each in wrong]
    assert [each.status_code for each in answers] == [401] * len(wrong)
    assert answers[3].text == answers[4].text


def test_a_token_ends_with_its_key(served, name):
    token = bearer(served, name)
    assert served.get(WHO, headers=token).ok
    served.mirrored.run(rotate_key(f"utility/{name}", signer(f"new/{name}").key.public_key))
    assert served.get(WHO, headers=token).json()["code"] == "TOKEN_REFUSED"


def test_without_the_database_a_login_works_and_a_revoked_one_stays_out(served, name, monkeypatch):
    def unavailable(*_arguments):
        raise LedgerError(Code.DATABASE_UNAVAILABLE, "postgresql://inside")

    revoked = served.new_login()
    served.mirrored.run(revoke_identity(f"utility/{revoked}"))
    assert served.get(WHO, auth=(revoked, PASSWORD)).json()["code"] == "IDENTITY_REVOKED"
    monkeypatch.setattr(Database, "reading", unavailable)
    assert served.get(WHO, auth=(name, PASSWORD)).ok
    assert served.get(WHO, auth=(revoked, PASSWORD)).json()["code"] == "IDENTITY_REVOKED"
    for_stranger = served.get(WHO, headers=bearer(served, "stranger"))
    assert for_stranger.status_code == 503
    assert "inside" not in for_stranger.text


def test_one_login_cannot_use_up_the_mirror(served, name, monkeypatch):
    monkeypatch.setattr(guard, "OPEN_OF_AN_ACCOUNT_MAX", 1)
    with socket_of(served, served.log_in(name)):
        refused = served.get(WHO, auth=(name, PASSWORD))
        assert (refused.status_code, refused.headers["Retry-After"]) == (429, "1")
        assert served.get(WHO, auth=(served.new_login(), PASSWORD)).ok
    wait_until(lambda: served.get(WHO, auth=(name, PASSWORD)).ok)


def test_another_member_gains_no_room_by_admitting_identities(served, name, monkeypatch):
    monkeypatch.setattr(guard, "OPEN_OF_AN_ACCOUNT_MAX", 1)
    key = signer("maker/second").key
    served.mirrored.run(admit_identity("maker/second", key.public_key, Role.DEVICE), by=[MAKER])
    first = bearer(served, "", identity="maker/admin", signer=MAKER.key)
    second = bearer(served, "", identity="maker/second", signer=key)
    with socket_of(served, first), socket_of(served, bearer(served, name)):
        assert served.get(WHO, headers=second).status_code == 429
        assert served.get(WHO, headers=bearer(served, served.new_login())).ok


def test_a_login_that_asks_too_often_is_told_when_to_come_back(served, name, monkeypatch):
    monkeypatch.setattr(guard_of(served), "_requests", TokenBucket(2, 3600, lambda: 0))
    answers = [served.get(WHO, auth=(name, PASSWORD)) for _ in range(3)]
    assert [each.headers.get("Retry-After") for each in answers] == [None, None, "3600"]


def test_a_connection_that_never_begins_tls_is_closed(served, monkeypatch):
    monkeypatch.setattr(connections, "IDLE_S", 0)
    with served.connect() as connection:
        assert connection.recv(1) == b""


# Sessions.


def test_a_browser_is_sent_to_the_form_and_back_with_a_cookie_that_no_script_reads(served, name):
    assert (
        served.get("/twins?q=a%20b", headers=BROWSER).headers["Location"]
        == "/login?next=/twins%3Fq%3Da%2520b"
    )
    form = {"name": name, "password": PASSWORD, "next": "/twins?q=a%20b"}
    entered = served.request("POST", "/login", data=form)
    assert entered.headers["Location"] == "/twins?q=a%20b"
    for cookie in entered.raw.headers.getlist("Set-Cookie"):
        assert cookie.startswith("__Host-")
        assert {"HttpOnly", "Secure", "SameSite=lax", "Path=/"} <= set(cookie.split("; "))
    assert served.get(WHO, cookies=entered.cookies).json() == f"utility/{name}"


@pytest.mark.parametrize(
    "target",
    [
        "//evil.example",
        "/\\evil.example",
        "/\t/evil.example",
        "https://evil.example",
        "/\r\nX: y",
        "javascript:x",
    ],
)
def test_the_form_leads_to_no_other_site(served, target):
    form = {"name": "first", "password": PASSWORD, "next": target}
    assert served.request("POST", "/login", data=form).headers["Location"] == "/"


def test_the_form_repeats_no_markup_and_no_password(served):
    form = {"name": '"><script>', "password": "my secret", "next": '/"><script>'}
    refused = served.request("POST", "/login", data=form)
    assert refused.status_code == 403
    assert "The name or the password is wrong" in refused.text
    assert not re.search("<script>|my secret", refused.text)
    assert served.request("POST", "/login", data=b"\xff=%ff&&=").status_code == 403
    assert served.request("POST", "/login", data=b"x" * 20_000).status_code == 413


def test_another_site_can_log_nobody_in_or_out(served, name):
    session, form = served.log_in(name), {"name": name, "password": PASSWORD}
    for origin in ("https://evil.example", served.url.replace("https", "http")):
        for path in ("/login", "/logout"):
            refused = served.request("POST", path, data=form, headers=session | {"Origin": origin})
            assert refused.json()["code"] == "CROSS_SITE"
    assert served.get(WHO, headers=session).ok


ENDINGS = {
    "logout": lambda served, name, session: served.request("POST", "/logout", headers=session),
    "removal": lambda served, name, session: logins.remove(served.logins, name),
    "new password": lambda served, name, session: logins.add(
        served.logins, name, f"utility/{name}", "another password", replace=True
    ),
    "revocation": lambda served, name, session: served.mirrored.run(
        revoke_identity(f"utility/{name}")
    ),
}


@pytest.mark.parametrize("ending", ENDINGS)
def test_the_end_of_a_login_ends_its_streams_and_sockets_and_no_others(served, name, ending):
    session, bystander = served.log_in(name), served.log_in("first")
    with ExitStack() as stack:
        program = stack.enter_context(served.program())
        stream = stack.enter_context(
            program.get(f"{served.url}/api/probe/stream", headers=session, stream=True)
        )
        websocket = stack.enter_context(socket_of(served, session))
        other = stack.enter_context(socket_of(served, bystander))
        assert stream.ok
        ENDINGS[ending](served, name, session)
        assert served.get(WHO, headers=session).status_code == 401
        with pytest.raises(requests.RequestException):
            list(zip(stream.iter_content(), range(10_000), strict=False))
        with pytest.raises(ConnectionClosed):
            read_until(websocket, "never")
        assert call(other, "ack", {}) == [False]


# Pages.


def test_a_page_is_of_no_use_to_another_session(served, name, monkeypatch, caplog):
    events: list[str] = []
    monkeypatch.setattr(Client, "handle_event", lambda _page, event: events.append(event["by"]))
    owner, thief = served.log_in(name), served.log_in(name)
    page_id = open_page(served, owner)
    with (
        pytest.raises(InvalidStatus, match="403"),
        socket_of(served, thief, f"&client_id={page_id}"),
    ):
        pass
    with socket_of(served, owner) as own, socket_of(served, thief) as stolen:
        assert not handshake(stolen, page_id)
        assert handshake(own, page_id)
        stolen.send(
            f'42["log",{json.dumps({"client_id": page_id, "level": "error", "message": "forged"})}]'
        )
        call(stolen, "event", {"client_id": page_id, "by": "thief"})
        call(own, "event", {"client_id": page_id, "by": "owner"})
    assert events == ["owner"]
    assert "forged" not in caplog.text
    assert not logging.getLogger("engineio.server").handlers


def test_a_polling_socket_is_of_no_use_to_another_session(served, name):
    owner, thief = served.log_in(name), served.log_in("first")
    path = f"{POLLING}&sid={json.loads(served.get(POLLING, headers=owner).text[1:])['sid']}"
    assert served.request("POST", path, headers=thief, data="40").status_code == 403
    assert served.request("POST", path, headers=owner, data="40").ok


def test_a_login_with_too_many_pages_loses_its_own_unopened_ones(served, name, monkeypatch):
    monkeypatch.setattr(pages, "PAGES_OF_AN_ACCOUNT_MAX", 2)
    session = served.log_in(name)
    page_ids = [open_page(served, served.log_in(served.new_login())), open_page(served, session)]
    with socket_of(served, session) as websocket:
        assert handshake(websocket, page_ids[1])
        page_ids += [open_page(served, session) for _ in range(2)]
        wait_until(
            lambda: [each in Client.instances for each in page_ids] == [True, True, False, True]
        )


def test_no_header_moves_the_scripts_of_a_page(served):
    headers = {"X-Forwarded-Prefix": "/elsewhere"}
    assert "/elsewhere" not in served.get("/none", auth=("first", PASSWORD), headers=headers).text


# The commands.


def test_a_login_that_is_added_or_removed_counts_without_a_restart(served):
    folder = ("--dir", served.logins.parent)
    added = answer("mirror", "login", "add", "grafana", "utility/admin", "--generate", *folder)
    assert served.get(WHO, auth=("grafana", added["password"])).json() == "utility/admin"
    assert {"name": "grafana", "identity": "utility/admin", "signs": False} in answer(
        "mirror", "login", "list", *folder
    )
    answer("mirror", "login", "remove", "grafana", *folder)
    assert served.get(WHO, auth=("grafana", added["password"])).status_code == 401
    assert refusal("mirror", "login", "remove", "grafana", *folder) == "LOGIN_NOT_FOUND"


def test_a_password_is_taken_from_standard_input_and_not_printed(served):
    words = ["mirror", "login", "add", "ana", "maker/admin", "--dir", str(served.logins.parent)]
    assert "12 to 256 characters" in CliRunner().invoke(root, words, input="").stderr
    assert PASSWORD not in CliRunner().invoke(root, words, input=f"{PASSWORD}\r\nmore\n").output
    assert served.get(WHO, auth=("ana", PASSWORD)).json() == "maker/admin"


def test_a_login_that_cannot_be_added_is_refused_before_a_password_is_asked_for(tmp_path):
    answer("mirror", "login", "add", "ana", "maker/admin", "--generate", "--dir", tmp_path)
    for name, identity, code in (
        ("ana", "maker/admin", "LOGIN_EXISTS"),
        ("bo", "x", "BAD_IDENTITY"),
    ):
        assert refusal("mirror", "login", "add", name, identity, "--dir", tmp_path) == code


def token_command(served, *words):
    return answer("mirror", "token", *words, "--dir", served.logins.parent)


def test_an_applications_token_counts_until_it_is_replaced_or_removed(served, name):
    def asked(token):
        return served.get(WHO, headers={"Authorization": f"Bearer {token}"})

    first = token_command(served, "add", f"app-{name}", f"utility/{name}")["token"]
    assert asked(first).json() == f"utility/{name}"
    assert first not in served.logins.read_text()
    second = token_command(served, "add", f"app-{name}", f"utility/{name}", "--replace")["token"]
    assert [asked(each).status_code for each in (first, second, second[:-1])] == [401, 200, 401]
    token_command(served, "remove", f"app-{name}")
    assert asked(second).json()["code"] == "LOGIN_REQUIRED"


def test_a_token_ends_at_its_expiry_and_is_no_password(served, name):
    now_us, identity = served.mirrored.chain.now_us, f"utility/{name}"
    for label, expires_at_us, status in (("old", now_us, 401), ("new", now_us + 1, 200)):
        _, token = logins.add_token(served.logins, label, identity, expires_at_us=expires_at_us)
        assert served.get(WHO, headers={"Authorization": f"Bearer {token}"}).status_code == status
    assert served.get(WHO, auth=("new", token)).json()["code"] == "LOGIN_REFUSED"


def test_an_identity_signs_for_one_person_or_for_an_applications_tokens(tmp_path):
    def add(kind, name, identity, *more):
        password = ["--generate"] if kind == "login" else []
        return "mirror", kind, "add", name, identity, *password, *more, "--dir", tmp_path

    (warning,) = answer(*add("login", "ana", "maker/ana", "--sign"))["warnings"]
    assert f"{tmp_path}/keys/maker.ana.key" in warning
    assert "warnings" not in answer(*add("login", "viewer", "maker/ana"))
    for name in ("erp-1", "erp-2"):
        answer(*add("token", name, "maker/erp", "--sign", "--days", 1))
    for rival in (
        ("login", "ben", "maker/ana"),
        ("token", "t", "maker/ana"),
        ("login", "c", "maker/erp"),
    ):
        assert refusal(*add(*rival, "--sign")) == "IDENTITY_SHARED"
    assert refusal(*add("token", "ana", "maker/x", "--replace")) == "BAD_REQUEST"
    assert refusal("mirror", "token", "remove", "ana", "--dir", tmp_path) == "LOGIN_NOT_FOUND"
    listed = {
        kind: answer("mirror", kind, "list", "--dir", tmp_path) for kind in ("login", "token")
    }
    assert [(it["name"], it["signs"]) for it in listed["login"]] == [
        ("ana", True),
        ("viewer", False),
    ]
    assert [it["name"] for it in listed["token"]] == ["erp-1", "erp-2"]


def test_a_session_ends_when_its_login_loses_or_gains_the_right_to_sign(served, name):
    session = served.log_in(name)
    entries = json.loads(served.logins.read_text())
    entries[name]["signs"] = True
    served.logins.write_text(json.dumps(entries))
    assert served.get(WHO, headers=session).status_code == 401


def test_only_the_user_of_a_devnet_can_switch_to_another_identity(served, name):
    form = {"identity": "utility/admin"}
    assert (
        served.request("POST", "/switch", data=form, headers=served.log_in(name)).status_code == 400
    )


def test_a_login_for_an_identity_that_the_ledger_lacks_gets_nothing(served):
    logins.add(served.logins, "typo", "utility/admn", PASSWORD)
    assert served.get("/metrics", auth=("typo", PASSWORD)).json()["code"] == "IDENTITY_NOT_FOUND"


def test_a_closed_page_that_is_dropped_as_surplus_is_not_deleted_again(served, name, monkeypatch):
    monkeypatch.setattr(pages, "PAGES_OF_AN_ACCOUNT_MAX", 1)
    session = served.log_in(name)
    page = Client.instances[open_page(served, session)]
    monkeypatch.setattr(page.page, "resolve_reconnect_timeout", lambda: 3_600)
    with socket_of(served, session) as websocket:
        assert handshake(websocket, page.id)
    wait_until(lambda: bool(page._delete_tasks))
    (deleting,) = page._delete_tasks.values()
    open_page(served, session)
    wait_until(lambda: page.id not in Client.instances)
    assert deleting.cancelling()
