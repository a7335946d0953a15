"""The formats and connectors that ship with twinledger, one folder each.

No other part imports them. They are found through the entry points in pyproject.toml, exactly as
those of another package are. In each folder, start with ``plugin``.
"""
