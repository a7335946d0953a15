"""FHIR resources as twins store them. `docs/fhir.md` has the format.

Read ``dossiers`` (the resources of one twin), ``logs`` (the private files that hold them),
``register`` (the secret key, pseudonyms and the index), ``guards`` (which erasures and changes of
readers would leave a copy in those files, or pass on too much), ``remains`` (the copies in other
twins), and ``wording`` (the sentences about those).
"""
