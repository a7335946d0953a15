"""What `twinledger demo` says about its installation."""

import sys

from twinledger.cli.local import demo


def test_an_explorer_that_cannot_read_private_series_names_the_extra(monkeypatch):
    assert not demo._lacks_of_explorer()
    monkeypatch.setitem(sys.modules, "duckdb", None)
    assert "to add the mirror extra" in demo._lacks_of_explorer()[0]
