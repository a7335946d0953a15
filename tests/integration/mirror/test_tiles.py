"""A mirror serves the log over HTTP: an ordinary client follows it, and others learn nothing."""

import http.client
import json
import subprocess
import sys
import time
from base64 import b64decode
from contextlib import closing
from hashlib import sha256

import pytest
from click.testing import CliRunner

from tests.support.cli.user import WITHIN_S, until
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.reference.tlog_client import TlogClient, leaf_hash
from twinledger.cli.root import root
from twinledger.client import Identity, Role
from twinledger.client import operations as op
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.read_token import MIRROR_METHOD, TILES_METHOD
from twinledger.system.credentials.identity import bearer_token


def get(
    mirror: MirrorRun, path: str, token: str, method: str = "GET"
) -> tuple[int, http.client.HTTPMessage, bytes]:
    address = mirror.url.removeprefix("http://")
    with closing(http.client.HTTPConnection(address, timeout=WITHIN_S)) as connection:
        connection.request(method, f"/tiles/{path}", headers={"Authorization": f"Bearer {token}"})
        answer = connection.getresponse()
        return answer.status, answer.headers, answer.read()


def token_of(mirror: MirrorRun, identity: Identity, method: str = TILES_METHOD) -> str:
    layout = mirror.layout
    now_us = time.time_ns() // 1000
    return bearer_token(identity, layout.chain_id, layout.nodes[0].name, method, now_us)


def refusal(mirror: MirrorRun, path: str, token: str) -> tuple[int, str]:
    status, headers, content = get(mirror, path, token)
    assert headers["Cache-Control"] == "no-store"
    return status, json.loads(content)["code"]


@pytest.fixture(scope="module")
def operator(served: MirrorRun) -> Identity:
    """An identity that may not read blocks."""
    identity = Identity.generate("utility/tiles-operator")
    admission = op.admit_identity(identity.name, identity.public_key, Role.OPERATOR)
    served.wait_for(submit(served.layout, admission).height)
    until(lambda: served.get("/tiles/checkpoint")[0] == 200, "a checkpoint")
    return identity


@pytest.mark.usefixtures("operator")
def test_an_ordinary_client_follows_the_log_with_what_the_command_prints(served: MirrorRun) -> None:
    words = ["mirror", "tiles-token", "--devnet", str(served.layout.path), "--json"]
    assert CliRunner().invoke(root, [*words, "nobody"]).exit_code == 1
    done = CliRunner().invoke(root, [*words, served.layout.nodes[0].name])
    assert done.exit_code == 0, done.output
    printed = json.loads(done.stdout)
    name, key_id, key = printed["vkey"].split("+", 2)
    assert name == printed["origin"] == f"twinledger/{served.layout.chain_id.hex()}"
    assert key_id == sha256(name.encode() + b"\n" + b64decode(key)).hexdigest()[:8]
    assert get(served, "checkpoint", printed["token"])[0] == 200

    def fetch(path: str) -> bytes:
        status, _, content = get(served, path, token_of(served, served.layout.identity(None)))
        assert status == 200, content
        return content

    log = TlogClient(fetch, name, b64decode(key)[1:])
    receipt = submit(served.layout, op.create_twin("tiles-lamp"))
    until(lambda: log.checkpoint()[0] > receipt.height, "a checkpoint above the new block")
    size, expected = log.checkpoint()
    assert log.root(size) == expected
    entries = log.entries(size)
    assert [BlockHeader.decode(entry).height for entry in entries] == list(range(size))
    assert [leaf_hash(entry) for entry in entries] == log.hashes(0, size)


def test_strangers_and_those_who_may_not_read_blocks_learn_nothing(
    served: MirrorRun, operator: Identity
) -> None:
    admin = served.layout.identity(None)
    forged, for_rest = Identity.generate(admin.name), token_of(served, admin, MIRROR_METHOD)
    for path in ("checkpoint", "tile/0/000.p/1", "no/such/path"):
        assert refusal(served, path, token_of(served, operator)) == (403, "ACCESS_DENIED")
        for token in ("AAAA", token_of(served, forged), for_rest):
            assert refusal(served, path, token) == (401, "TOKEN_REFUSED")


@pytest.mark.usefixtures("operator")
def test_answers_are_named_and_say_how_long_they_hold(served: MirrorRun) -> None:
    token = token_of(served, served.layout.identity(None))
    status, headers, _ = get(served, "checkpoint", token)
    assert (status, headers["Content-Type"]) == (200, "text/plain; charset=utf-8")
    assert headers["Cache-Control"] == "private, no-cache"
    status, headers, content = get(served, "tile/0/000.p/2", token)
    assert (status, len(content), headers["Content-Type"]) == (200, 64, "application/octet-stream")
    assert headers["Cache-Control"] == "private, max-age=31536000, immutable"
    for path in ("tile/0/999", "tile/0/000.p/0", "else", ""):
        assert refusal(served, path, token) == (404, "TILE_NOT_FOUND")
    assert get(served, "checkpoint", token, "HEAD")[0] == 200
    assert get(served, "checkpoint", token, "POST")[0] == 405


def test_a_node_loads_no_http_server() -> None:
    """Runs in a separate process, because this one has already loaded one."""
    code = "import sys, twinledger.server.main; print(any(m in sys.modules for m in sys.argv[1:]))"
    words = [sys.executable, "-c", code, "uvicorn", "starlette"]
    assert subprocess.run(words, capture_output=True, check=True).stdout.strip() == b"False"
