"""Internal names for the write path: values, plans, signatures and delivery.

The names are listed in ``writing.pyi`` beside this file, and each is imported on first use.
"""

from twinledger.client.stubs import lazy_names

__all__, __getattr__ = lazy_names(globals())
