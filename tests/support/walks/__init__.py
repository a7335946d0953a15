"""Walks: long random sequences of ordinary operations on a whole consortium.

`walk.py` draws the steps and shrinks a failing sequence. A world executes them: `simulated.py` in
virtual time (on `virtual_time.py` and `virtual_network.py`), `real.py` with real processes (checked
by `real_checks.py`).
"""
