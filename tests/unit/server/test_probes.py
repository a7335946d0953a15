"""The probes answer while a node starts or hangs, and ask it at most a few times a second."""

import threading
from concurrent.futures import Future

from tests.support.client.looped import looped
from twinledger.server import probes as module
from twinledger.server.probes import Probes, Report


async def statuses(probes: Probes) -> list[int]:
    return [(await probes.answer(path)).status for path in ("/livez", "/readyz", "/metrics", "/")]


@looped
async def test_a_starting_node_is_alive_but_not_ready():
    probes = Probes()
    assert await statuses(probes) == [200, 503, 200, 404]
    assert b"twinledger_node_up 0.0" in (await probes.answer("/metrics")).body


@looped
async def test_a_hung_node_is_asked_once_and_is_dead_only_after_long(monkeypatch):
    monkeypatch.setattr(module, "_WAIT_S", 0.001)
    monkeypatch.setattr(module, "HUNG_S", threading.TIMEOUT_MAX)
    asked = list[Future[Report]]()
    probes = Probes(lambda: asked.append(Future()) or asked[-1])
    assert await statuses(probes) == [200, 503, 200, 404]
    monkeypatch.setattr(module, "HUNG_S", 0.0)
    assert (await statuses(probes), len(asked)) == ([503, 503, 200, 404], 1)

    monkeypatch.setattr(module, "_WAIT_S", 60.0)
    monkeypatch.setattr(module, "FRESH_S", threading.TIMEOUT_MAX)
    asked[0].set_result(Report([]))
    assert (await statuses(probes), len(asked)) == ([200, 200, 200, 404], 1)
