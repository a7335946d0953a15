"""Consortia in memory.

``governed`` proposes and votes, ``witnesses`` certifies heads, ``liars`` has evidence against
witnesses, and ``drafting`` writes recovery files.
"""
