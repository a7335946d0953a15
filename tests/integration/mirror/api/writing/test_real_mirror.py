"""Real mirrors of companies: a sale and a vote with tokens alone, and kills under load."""

import json
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest
import requests

from tests.support.cli.user import WITHIN_S, until
from tests.support.mirror.mirror_run import submit
from tests.support.mirror.signing import SigningMirror
from tests.support.nodes.devnets import running_devnet
from twinledger.client import Role, connect_sync, operations
from twinledger.core.consortium.governance.changes import ChangeRules

pytestmark = [pytest.mark.full, pytest.mark.timeout(900)]
WRITERS, TWINS, KILLS, BETWEEN_KILLS = 16, 100, 4, 120


@pytest.fixture(scope="module")
def layout(tmp_path_factory):
    with running_devnet(tmp_path_factory.mktemp("rest") / "D", 2) as net:
        yield net.layout


def curl(mirror, headers, line, body=None):
    method, path = line.split()
    command = ["curl", "-sS", "--noproxy", "*", "--fail-with-body", "-X", method]
    command += ["-H", f"Authorization: {headers['Authorization']}", f"{mirror.url}/api/v1{path}"]
    command += ["-H", "Content-Type: application/json", "-d", json.dumps(body)] if body else []
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=WITHIN_S)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


def test_two_companies_sell_and_vote_with_curl_and_keep_a_price_apart(layout, tmp_path):
    ours, theirs = (node.member for node in layout.nodes)
    with (
        SigningMirror(layout, tmp_path / "seller", ours) as seller,
        SigningMirror(layout, tmp_path / "buyer", theirs) as buyer,
    ):
        erp, clerk = seller.application("erp"), buyer.application("clerk", Role.DELEGATE)
        boss = seller.application("boss", Role.DELEGATE)
        curl(seller, erp, "POST /twins", {"id": "a-1"})
        curl(
            seller, erp, f"PATCH /twins/a-1?readers=member:{ours}", {"reported": {"cost": "hush-1"}}
        )
        curl(seller, erp, "PATCH /twins/a-1?public=true", {"reported": {"km": 4}})
        curl(seller, erp, "PATCH /twins/a-1", {"reported": {"cost": "hush-2", "km": 5}})
        curl(seller, erp, "POST /twins", {"id": "pack-7"})
        sale = {"new_owner": theirs, "reason": "sold"}
        asked = curl(seller, boss, "POST /twins/pack-7/transfer", sale)
        buyer.wait_for(asked["receipt"]["height"])
        approval = f"/approvals/{asked['approval']}"
        read = curl(buyer, clerk, f"GET {approval}")
        curl(buyer, clerk, f"POST {approval}/approve", {"hash": read["hash"]})
        assert curl(buyer, clerk, "GET /twins/pack-7")["owner"] == theirs

        with connect_sync(profile=layout.profile, identity=layout.identity()) as ledger:
            plan = ledger.consortium().plan(ChangeRules((), (("max_operations", 999),)))
        buyer.wait_for(
            height := submit(layout, operations.propose(plan.ground, plan.change)).height
        )
        seller.wait_for(height)
        (open_one,) = curl(buyer, clerk, "GET /proposals?limit=1")["items"]
        proposal = f"/proposals/{open_one['proposal']['number']}"
        curl(
            buyer, clerk, f"POST {proposal}/vote", {"plan": open_one["plan_hash"], "approve": True}
        )
        assert curl(buyer, clerk, f"GET {proposal}")["status"] == "passed"
        assert curl(seller, erp, "GET /twins/a-1/values/cost")["value"] == "hush-2"
    others = [*layout.node_folder(layout.nodes[1]).rglob("*"), *tmp_path.rglob("*")]
    assert [it for it in others if it.is_file() and b"hush-" in it.read_bytes()] == []


def test_every_request_with_a_key_takes_effect_once_although_the_mirror_is_killed(layout, tmp_path):
    numbers, answers, stop = count(), {}, threading.Event()

    def send(session, number):
        """Repeats a request until it has an answer, as docs/rest.md says."""
        twin = f"/twins/meter-{number % TWINS}"
        path, body = f"{twin}/samples/n", {"value": number}
        if number % 3 == 0:  # a twin takes only a few open commands of one sender
            path, body = f"{twin}/commands", {"name": "go", "value": number}
        received = []
        headers = token | {"Idempotency-Key": f"request-{number}"}

        def attempt():
            try:
                answer = session.post(
                    f"{mirror.url}/api/v1{path}", json=body, headers=headers, timeout=WITHIN_S
                )
            except requests.ConnectionError, requests.exceptions.ChunkedEncodingError:
                return False
            assert answer.ok or answer.status_code > 500, answer.text
            received.append(answer)
            return answer.ok

        until(attempt, f"an answer to {number}")
        return received[-1].json()

    def keep_writing():
        with requests.Session() as session:
            session.trust_env = False
            while not stop.is_set():
                number = next(numbers)
                answers[number] = send(session, number)

    with SigningMirror(layout, tmp_path / "mirror", layout.default_member) as mirror:
        token = mirror.application("gateway")
        submit(layout, *(operations.create_twin(f"meter-{each}") for each in range(TWINS)))
        with ThreadPoolExecutor(WRITERS) as pool:
            writers = [pool.submit(keep_writing) for _ in range(WRITERS)]
            try:
                for kill in range(1, KILLS + 1):
                    wanted = kill * BETWEEN_KILLS
                    until(
                        lambda n=wanted: len(answers) >= n or any(w.done() for w in writers), "load"
                    )
                    mirror.stop(signal.SIGKILL)
                    mirror.start()
            finally:
                stop.set()
        for each in writers:
            each.result()
        with requests.Session() as session:
            session.trust_env = False
            assert send(session, 0)["receipt"] == answers[0]["receipt"]

    with connect_sync(profile=layout.profile, identity=layout.identity()) as ledger:
        ledger.linearize()
        updates = [it for each in range(TWINS) for it in ledger.twins.history(f"meter-{each}")]
    effects = [it.origin.transaction_id.hex() for it in updates if it.version > 1]
    assert sorted(effects) == sorted(each["transaction_id"] for each in answers.values())
    assert len(set(effects)) == len(answers) >= KILLS * BETWEEN_KILLS
    assert any(each["repeated"] for each in answers.values()), "no kill came at the right moment"
