"""Imports FHIR."""

from twinledger.client.importing.standard import Standard


class FhirImport(Standard):
    """Imports FHIR."""
