"""Only a request with the credentials of a login that signs makes the mirror sign."""

from base64 import urlsafe_b64encode

import pytest

from tests.support.mirror.rig import ALLOWED_ORIGIN, PASSWORD
from twinledger.client.sending.signing import SigningQueue
from twinledger.core.ledger.read_token import MIRROR_METHOD, make_token
from twinledger.portal.api import routes
from twinledger.portal.web import guard, logins
from twinledger.portal.web.admission import Admission

WRITES = [
    (method.upper(), path.removeprefix("/api/v1").format_map(dict.fromkeys(names, "1")))
    for names in [("twin", "name", "target", "path", "number", "member")]
    for path, operations in routes.document()["paths"].items()
    for method, operation in operations.items()
    if operation["tags"] == ["Writing"]
]


@pytest.fixture
def refusals(rig, monkeypatch):
    """Returns a function that tries every write with some headers. Nothing may be signed."""

    def attempt(headers, by=None, writes=WRITES):
        with monkeypatch.context() as patch:
            patch.delattr(SigningQueue, "signed")
            answers = [
                rig.request(path, by, method=method, headers=headers, json={"id": "intruder"})
                for method, path in writes
            ]
        return {(each.status_code, each.json()["code"]) for each in answers}

    return attempt


def test_another_site_cannot_write_even_with_a_token(erp, refusals):
    for sign in ({"Origin": "https://other.example"}, {"Sec-Fetch-Site": "same-site"}):
        assert refusals(erp.headers | sign) == {(403, "CROSS_SITE")}


@pytest.mark.parametrize(
    "media_type", ["application/x-www-form-urlencoded", "multipart/form-data", "text/plain"]
)
def test_a_form_cannot_write(erp, refusals, media_type):
    posts = [each for each in WRITES if each[0] in ("POST", "PATCH")]
    headers = erp.headers | {"Content-Type": media_type}
    assert refusals(headers, writes=posts) == {(415, "BAD_REQUEST")}


def test_nobody_signs_who_may_only_read(rig, refusals):
    token, only_reads = rig.token("reader", signs=False), {(403, "LOGIN_CANNOT_SIGN")}
    assert refusals(token) == refusals({}, by="reader") == refusals({}) == only_reads
    reader, node = rig.identities["reader"], rig.mirror.follower.profile.nodes[0].node_id
    signed = make_token(
        signer=reader.key,
        identity=reader.name,
        now_us=rig.ledger.now_us,
        chain_id=rig.ledger.chain_id,
        node=node,
        method=MIRROR_METHOD,
    )
    headers = {"Authorization": f"Bearer {urlsafe_b64encode(signed).decode()}"}
    assert rig.request("/twins", headers=headers).ok
    assert refusals(headers) == only_reads


def test_a_revoked_expired_or_foreign_token_signs_nothing(rig, refusals, tmp_path):
    revoked, expired = rig.token("gone"), rig.token("old", expires_at_us=1)
    assert rig.request("/twins", method="POST", headers=revoked, json={"id": "before"}).ok
    logins.remove(rig.logins, "gone-token", is_token=True)
    _, foreign = logins.add_token(tmp_path / "logins.json", "erp-token", "utility/erp", signs=True)
    for headers in (revoked, expired, {"Authorization": f"Bearer {foreign}"}):
        assert refusals(headers) == {(401, "LOGIN_REQUIRED")}


def test_a_sessions_cookie_does_not_write_from_an_allowed_origin(rig, refusals, monkeypatch):
    monkeypatch.setattr(Admission, "demands_login", property(lambda _: True), raising=False)
    rig.token("ana")
    logins.remove(rig.logins, "ana-token", is_token=True)
    logins.add(rig.logins, "ana", "utility/ana", PASSWORD, signs=True, replace=True)
    form = {"name": "ana", "password": PASSWORD}
    rig.request(f"{rig.url}/login", method="POST", data=form, allow_redirects=False)
    try:
        assert rig.request("/twins", method="POST", json={"id": "by-cookie"}).status_code == 201
        assert refusals({"Origin": ALLOWED_ORIGIN}) == {(401, "LOGIN_REQUIRED")}
    finally:
        rig.session.cookies.clear()


def test_an_allowed_origin_writes_with_a_token(rig, erp):
    asking = {
        "Origin": ALLOWED_ORIGIN,
        "Access-Control-Request-Method": "PATCH",
        "Access-Control-Request-Headers": "authorization,content-type,idempotency-key,if-match",
    }
    preflight = rig.request("/twins/1", method="OPTIONS", headers=asking)
    assert (preflight.ok, "Access-Control-Allow-Credentials" in preflight.headers) == (True, False)
    answer = erp.send("POST /twins", {"id": "from-a-page"}, Origin=ALLOWED_ORIGIN)
    assert (answer.status_code, answer.headers["Access-Control-Expose-Headers"]) == (201, "*")


def test_writes_and_reads_of_a_login_have_budgets_of_their_own(erp, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(guard, "OPEN_OF_AN_ACCOUNT_MAX", 0)
        twin_id = erp.twin()
        assert erp.refusal(f"GET /twins/{twin_id}") == (429, "LOGIN_OVER_LIMIT")
    monkeypatch.setattr(guard, "OPEN_WRITES_OF_AN_ACCOUNT_MAX", 0)
    assert erp.refusal(f"PATCH /twins/{twin_id}", {}) == (429, "LOGIN_OVER_LIMIT")
    assert erp.send(f"GET /twins/{twin_id}").ok
