"""Formats times for the result of a verification."""

from twinledger.proofs.wording.phrases import time_text

__all__ = ["time_text"]
