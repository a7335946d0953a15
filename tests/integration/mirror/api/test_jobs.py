"""Long work on the archive shows its progress, and ends when nobody waits or its time is up."""

import socket
import threading
from collections.abc import Callable
from urllib.parse import urlsplit

import pytest

from tests.support.cli.user import WITHIN_S, until
from tests.support.ledger.refusals import refused
from tests.support.mirror.rig import KEPT_HEIGHTS, Rig
from twinledger.client import Code, LedgerError
from twinledger.client import operations as op
from twinledger.mirror.past import jobs
from twinledger.mirror.past.progress import OnProgress
from twinledger.mirror.past.questions import PermittedProver

ADMIN = "utility/admin"


def endless(progress: OnProgress, on_begun: Callable[[], object] = lambda: None) -> None:
    """Reports progress until that raises."""
    on_begun()
    while True:
        progress("Hashing", 1, 4)
        threading.Event().wait(0.01)  # leaves the interpreter to the event loop


def test_a_watcher_sees_the_progress_of_a_job_and_can_end_it(rig: Rig):
    async def watch(stage: jobs.Stage) -> None:
        if stage.fraction:
            raise LedgerError(Code.STOPPING, f"{stage} is {stage.fraction}")

    with refused(Code.STOPPING, "Hashing: 1 of 4 is 0.25"):
        rig.run(jobs.run(rig.mirror, ADMIN, lambda _view, progress: endless(progress), watch))
    # An identity has one turn, so this needs the first job's thread to have ended.
    assert rig.run(jobs.run(rig.mirror, ADMIN, lambda view, _: view.reader.identity)) == ADMIN


def test_a_job_ends_at_its_time_limit(rig: Rig, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(jobs, "TIME_LIMIT_S", 0.05)
    with refused(Code.QUESTION_TOO_SLOW):
        rig.run(jobs.run(rig.mirror, ADMIN, lambda _view, progress: endless(progress)))


def test_a_proof_is_given_up_when_its_client_leaves(rig: Rig, monkeypatch: pytest.MonkeyPatch):
    height = rig.write(op.create_twin("j-left")).height
    for number in range(KEPT_HEIGHTS + 1):
        rig.write(op.update_twin("j-left", set={"flow": number}))
    begun, address = threading.Event(), urlsplit(rig.url)
    monkeypatch.setattr(
        PermittedProver, "prove", lambda self, _: endless(self._progress, begun.set)
    )
    request = f"GET /api/v1/twins/j-left?at={height}&proof=true HTTP/1.1\r\nHost: {address.netloc}"
    with socket.create_connection((address.hostname, address.port)) as client:
        client.sendall(f"{request}\r\n\r\n".encode())
        assert begun.wait(WITHIN_S)
        assert rig.get("/twins/j-left")["id"] == "j-left"  # queries go on meanwhile
    until(lambda: not rig.mirror.jobs.requests, "the job to end")
