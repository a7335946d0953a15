"""Twins as Asset Administration Shells: the read API of v3.0, under /aas/v3.0 (docs/aas.md).

Nothing is stored. Each answer is made from what `reading` gives the principal, so it has the rights
of REST. The terms are those of IDTA-01001-3-0 (metamodel) and IDTA-01002-3-0 (API).

Read in this order: `identifiers`, `elements` (from values), `shells` (from twins), `forms` (their
JSON), `repository` (queries and pages) and `routes`.
"""
