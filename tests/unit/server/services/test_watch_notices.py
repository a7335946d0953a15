"""A watch of a prefix looks at a bounded number of a segment's twins."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from twinledger.server.services import twin_service


@pytest.mark.parametrize(("last", "is_noticed", "lookups"), [(3, False, 3), (100_000, True, 0)])
def test_a_segment_of_twins_that_are_far_apart_is_noticed_without_a_search(
    monkeypatch, last, is_noticed, lookups
):
    find = Mock(return_value="meter-1")
    monkeypatch.setattr(twin_service, "may_concern", lambda *_: True)
    monkeypatch.setattr(twin_service, "key_range", lambda _root: (1, last))
    monkeypatch.setattr(twin_service, "split_key", lambda key: SimpleNamespace(twin=key))
    monkeypatch.setattr(twin_service, "find_numbered_twin", find)
    watcher = SimpleNamespace(prefix="pump-", wants=lambda twin_id: twin_id.startswith("pump-"))
    assert twin_service._concerns_watch(Mock(), watcher, Mock()) is is_noticed
    assert find.call_count == lookups
