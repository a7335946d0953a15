"""Proofs of any past height, from the mirror's own tables.

Read in this order: `archive` (the tables as a chain) with `trees`, `prover` (whole bundles),
`questions` (with a reader's rights), `advice` (for a height that is missing), `jobs` (long work in
a running mirror). All report `progress`. `replay` fills the gaps between the covered heights.
"""
