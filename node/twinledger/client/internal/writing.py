"""The steps of the write path: values, plans, signatures and delivery."""

from twinledger.client.stubs import lazy_names

__all__, __getattr__ = lazy_names(globals())
