"""Internal names for reads without proofs, and for the builders of records.

The names are listed in ``reading.pyi`` beside this file, and each is imported on first use.
"""

from twinledger.client.stubs import lazy_names

__all__, __getattr__ = lazy_names(globals())
