"""FHIR resources as twins store them, for imports and exports alike. `docs/fhir.md` has the format.

Read ``dossiers`` (the resources of one twin), and then ``logs`` (the private files that hold them).
"""
