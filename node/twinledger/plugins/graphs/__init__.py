"""Reads graphs of twins that other products wrote: Azure Digital Twins, Eclipse Ditto and AAS.

Read in this order: ``recognition`` (the entry point, `read_graph`), ``documents`` (JSON as people
save it), ``properties`` (from JSON values to a twin's properties), then a format: ``azure`` and
``azure_sheets``, ``ditto``, or ``aas_files`` and ``aas_twins``.
"""
