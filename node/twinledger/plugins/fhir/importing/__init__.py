"""Imports FHIR, so that nothing of a resource is public.

The resources themselves are the truth, in private files of each Patient's or Device's twin
(``client.content.fhir``). The series follow from them. So an import stores the files first, and
then makes the series agree.

Read in this order: ``steps``, ``withholding`` (what other members do not get), ``filing`` (where
each resource goes), ``series`` (samples and corrections) and ``updates`` (the sending).
"""
