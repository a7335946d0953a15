"""The ``proofs/building`` package."""
