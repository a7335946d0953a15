"""FHIR: patients' and devices' resources, as private files and private series.

Read in this order: ``plugin``, ``documents/`` (reads the files), ``stored/`` (the files that an
import keeps on the ledger, and the checks before they are shared or erased), ``importing/`` and
``exporting``.
"""
