"""Proofs of any past height, from the mirror's own tables."""
