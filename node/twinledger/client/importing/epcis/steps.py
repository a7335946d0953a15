"""Imports EPCIS."""

from twinledger.client.importing.standard import Standard


class EpcisImport(Standard):
    """Imports EPCIS."""
