"""Proofs of any past height, from the mirror's own tables.

Start with `prover`, which makes whole bundles from `archive` (the tables as a chain) and `trees`.
`questions` applies a reader's rights, and `advice` explains a height that is missing. `jobs` runs
such long work in a running mirror, and it reports through `progress`. `replay` fills the gaps
between the covered heights.
"""
