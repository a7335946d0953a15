"""Owners share the time of a mirror's checks, however costly those of one of them are."""

from twinledger.mirror.triggers.fair_queue import FairQueue, Lane


def test_an_owner_with_costly_items_gets_fewer_turns_even_if_it_comes_anew() -> None:
    queue, turns = FairQueue[int](), list[str]()
    for number in range(20):
        queue.add(Lane("plain", number % 2), number)
    for _ in range(12):
        queue.add(Lane("heavy", 0), 0)
        turn = queue.next_turn()
        assert turn is not None
        lane, item = turn[0], next(iter(turn[1]))
        queue.remove(lane, item)
        queue.charge(lane.owner, 5 if lane.owner == "heavy" else 1)
        turns.append("H" if lane.owner == "heavy" else str(item))
    assert "".join(turns) == "0H1234H56789"
    assert len(queue) == 11
