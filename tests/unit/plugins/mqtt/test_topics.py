"""Patterns match as a broker's filters do."""

from itertools import product

import pytest
from paho.mqtt.client import topic_matches_sub

from twinledger.plugins.mqtt.topics import Pattern, covers, overlap


def joined(levels: str, depth: int) -> list[str]:
    return ["/".join(each) for n in range(1, depth + 1) for each in product(levels, repeat=n)]


FILTERS = ["#", *joined("ab+", 2), *(f"{each}/#" for each in joined("ab+", 2))]
MATCHES = {f: {t for t in joined("abc", 3) if topic_matches_sub(f, t)} for f in FILTERS}


def test_a_pattern_matches_the_topics_of_its_filter() -> None:
    for each, topic in product(FILTERS, [*joined("abc", 3), "$SYS/a", "a/", "/"]):
        assert (Pattern(each).match(topic) is not None) == topic_matches_sub(each, topic)
    assert Pattern("a/{x}/+/{y}").match("a/1/2/3") == {"x": "1", "y": "3"}


def test_overlapping_and_covering_agree_with_the_matched_topics() -> None:
    for one, other in product(FILTERS, FILTERS):
        assert overlap(one, other) == bool(MATCHES[one] & MATCHES[other]), (one, other)
        if (one, other) != ("+/#", "#"):  # equal, which one of the two directions shows
            assert covers(one, other) == (MATCHES[one] >= MATCHES[other]), (one, other)


@pytest.mark.parametrize("text", ["", "a/#/b", "a+", "a/x{y}", "{a}/{a}", "$share/g/a", "a\0"])
def test_a_malformed_pattern_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"level|topic|twice"):
        Pattern(text)
