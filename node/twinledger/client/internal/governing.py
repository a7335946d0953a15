"""The checks of changes to rules, identities and the consortium."""

from twinledger.client.stubs import lazy_names

__all__, __getattr__ = lazy_names(globals())
