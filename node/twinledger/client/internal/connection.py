"""Nodes, sessions and failures."""

from twinledger.client.stubs import lazy_names

__all__, __getattr__ = lazy_names(globals())
