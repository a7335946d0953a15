"""Certifying keeps working, whatever other nodes do."""

import asyncio
from types import SimpleNamespace
from typing import Any

from tests.support.client.looped import looped
from twinledger.server.certifying.heads import HeadNetwork, Heads, HeadThreads, OwnWitness
from twinledger.server.ordering.commit_notifier import CommitNotifier


class Silent:
    """Asks a node that never answers."""

    async def missed(self, _: object) -> Any:
        await asyncio.Event().wait()
        yield


@looped
async def test_heads_are_signed_again_while_another_node_leaves_a_question_open() -> None:
    unused: Any = None
    again = asyncio.Event()
    keeper: Any = SimpleNamespace(
        gathering=SimpleNamespace(size=0, latest=SimpleNamespace(witnesses=())),
        own=SimpleNamespace(size=0),
        suspicions=SimpleNamespace(heads=()),
        idle=again.set,
        next_check=lambda: None,
    )
    heads = Heads(
        keeper=keeper,
        stores=unused,
        witness=OwnWitness(name="me", signer=unused, mark=None),
        threads=HeadThreads(signing=unused, checks=unused),
        network=HeadNetwork(
            transport=SimpleNamespace(peers={}),  # type: ignore[arg-type]
            queries=Silent(),  # type: ignore[arg-type]
            leader=lambda: None,
        ),
        notifier=CommitNotifier(0),
        sign_again_s=0.001,
        set_number=0,
        diverged=unused,
    )
    running = asyncio.create_task(heads.run())
    for _ in range(3):
        await again.wait()
        again.clear()
    running.cancel()
