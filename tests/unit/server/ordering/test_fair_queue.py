"""Fair queueing, when some parties want more than others."""

import random
from collections import Counter
from itertools import islice

from twinledger.server.ordering.fair_queue import Account, FairQueue

TURN = 10
CROWD, HONEST = Account("crowd", "device"), Account("honest", "device")


def waiting(*items: tuple[Account, int]) -> FairQueue[tuple[Account, int]]:
    turns = FairQueue[tuple[Account, int]](TURN)
    for item in items:
        turns.add(item[0], item)
    return turns


def taken(
    turns: FairQueue[tuple[Account, int]], count: int, cost: int = TURN
) -> list[tuple[Account, int]]:
    items = []
    for _ in range(count):
        item = turns.next()
        turns.take(item[0], item, cost)
        items.append(item)
    return items


def test_the_items_of_one_member_keep_their_order():
    turns = waiting(*((CROWD, number) for number in range(5)))
    assert [number for _, number in taken(turns, 5)] == [0, 1, 2, 3, 4]
    assert not turns


def test_a_late_party_waits_for_one_turn_of_each_other_party():
    turns = waiting(*((CROWD, number) for number in range(100)), (HONEST, 0))
    assert (HONEST, 0) in taken(turns, 2)


def test_a_party_of_many_members_gets_no_more_than_one_of_one():
    many = [(Account("crowd", f"device {number}"), 0) for number in range(100)]
    turns = waiting(*many, *((HONEST, number) for number in range(100)))
    parties = Counter(account.party for account, _ in taken(turns, 100))
    assert parties == {"crowd": 50, "honest": 50}


def test_in_a_party_the_members_take_turns_too():
    other = Account("crowd", "other")
    turns = waiting(*((CROWD, number) for number in range(100)), (other, 0), (other, 1))
    assert {(other, 0), (other, 1)} <= set(taken(turns, 4))


def test_costly_items_of_one_leave_as_much_to_the_cheap_ones_of_another():
    turns = waiting(
        *((CROWD, number) for number in range(100)), *((HONEST, number) for number in range(1000))
    )
    spent = Counter[Account]()
    for _ in range(500):
        item = turns.next()
        cost = 7 * TURN if item[0] == CROWD else 1
        turns.take(item[0], item, cost)
        spent[item[0]] += cost
    assert abs(spent[CROWD] - spent[HONEST]) <= 8 * TURN


def test_items_can_be_put_back_among_the_others_of_their_member_and_be_removed():
    turns = waiting((CROWD, 1), (CROWD, 2), (CROWD, 4))
    turns.put_back(CROWD, [(CROWD, 3), (CROWD, 0)], lambda item: item[1])
    turns.remove(CROWD, (CROWD, 1))
    turns.remove(CROWD, (CROWD, 1))
    turns.remove(HONEST, (HONEST, 1))
    assert taken(turns, 4) == [(CROWD, 0), (CROWD, 2), (CROWD, 3), (CROWD, 4)]
    assert not turns


def test_draining_takes_the_same_turns_as_taking_and_leaves_the_item_at_which_it_stops():
    draw = random.Random(1)
    accounts = [Account(party, member) for party in "abc" for member in range(3)]
    items = [(draw.choice(accounts), number) for number in range(300)]
    costs = {item: draw.randrange(1, 2 * TURN) for item in items}
    one_by_one, drained = waiting(*items), waiting(*items)
    expected = [taken(one_by_one, 1, costs[one_by_one.next()])[0] for _ in items]
    for begin in range(0, len(items), 7):
        assert list(islice(drained.drain(costs.__getitem__), 8)) == expected[begin : begin + 8]
    assert not drained
