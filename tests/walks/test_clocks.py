"""What wrong clocks do to whole nodes, and that nothing of it stays when they are set."""

import asyncio
import time

from tests.walks.simulated import SimulatedWorld, Site, simulated
from twinledger.client.light import OLD_SECONDS, signed_at_s

YEAR_S = 365 * 86_400


def head_age_s(site: Site) -> float:
    """How old a node's newest certified head looks to a client whose clock is right."""
    assert site.node is not None
    certificate = site.node.parts.heads.certificate
    assert certificate is not None
    return time.time() - signed_at_s(certificate.raw)


def set_clocks(world: SimulatedWorld, ahead_s: float) -> None:
    """Set all clocks, and give the nodes time to sign by them."""
    for site in world.up:
        site.machine.ahead_s = ahead_s
    world.run(asyncio.sleep(30))


def test_heads_are_dated_right_again_after_all_clocks_were_a_year_ahead() -> None:
    with simulated() as world:
        world.check()
        set_clocks(world, YEAR_S)
        assert head_age_s(world.up[0]) < -YEAR_S / 2
        set_clocks(world, 0)
        for site in world.up:
            assert abs(head_age_s(site)) < OLD_SECONDS
        world.check()


def test_a_node_that_started_with_its_clock_ahead_helps_to_keep_an_idle_head_fresh() -> None:
    with simulated() as world:
        world.check()
        ahead, lost = world.up[:2]
        world.end(ahead, killed=False)
        ahead.machine.ahead_s = YEAR_S
        world.start(ahead)
        world.run(asyncio.sleep(30))
        world.end(lost, killed=True)
        world.run(asyncio.sleep(2 * OLD_SECONDS))
        for site in world.up:
            assert abs(head_age_s(site)) < OLD_SECONDS
        world.check()
