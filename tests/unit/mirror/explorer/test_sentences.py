"""The marks on a twin's history."""

from types import SimpleNamespace
from typing import Any

import pytest

from twinledger.mirror.explorer.pages.sentences import dated_out_of_order


@pytest.mark.parametrize(
    ("stated_times", "marked"),
    [([1, 2, 2, 3], set()), ([2, 16, 9, 10, 20], {3, 4}), ([5, None, 6], set()), ([0, -1], {2})],
)
def test_an_update_is_marked_if_it_is_dated_before_an_earlier_one(stated_times, marked):
    updates: list[Any] = [
        SimpleNamespace(version=version, origin=SimpleNamespace(observed_at_us=time_us))
        for version, time_us in enumerate(stated_times, start=1)
    ]
    assert dated_out_of_order(updates[::-1]) == marked
