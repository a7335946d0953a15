"""Internal names for nodes, sessions and failures.

The names are listed in ``connection.pyi`` beside this file, and each is imported on first use.
"""

from twinledger.client.stubs import lazy_names

__all__, __getattr__ = lazy_names(globals())
