"""The arrival times of entries are known, however many a leader leaves uncommitted."""

from twinledger.server.ordering.replica import Arrivals

SECOND_US = 1_000_000


def test_thousands_of_earlier_entries_do_not_hide_when_an_entry_arrived() -> None:
    arrivals = Arrivals()
    for index in range(1, 20_001):
        arrivals.note(index, index * SECOND_US // 1000)
    arrivals.note(20_001, 90 * SECOND_US)
    assert len(arrivals._marks) == 21
    assert arrivals.take(20_001) == 90 * SECOND_US
    assert len(arrivals._marks) == 1


def test_an_entry_arrived_at_most_a_second_later_than_recorded() -> None:
    arrivals = Arrivals()
    for index, now_us in ((5, 0), (7, 999_999), (8, 1_000_000)):
        arrivals.note(index, now_us)
    assert [arrivals.take(index) for index in (4, 5, 7, 8)] == [None, 0, 0, 1_000_000]


def test_a_clock_that_was_set_back_counts_from_then_on() -> None:
    arrivals = Arrivals()
    arrivals.note(1, 3600 * SECOND_US)
    arrivals.note(2, 0)
    assert [arrivals.take(1), arrivals.take(2)] == [3600 * SECOND_US, 0]
