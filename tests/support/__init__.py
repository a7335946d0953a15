"""Fixtures and helpers that several test folders share, with a subfolder for each topic.

No test imports another test. A module that only one folder uses stays beside its tests; once a
second folder needs it, it moves here. Nothing here imports from a folder of tests.

``lengths`` sizes a test by the length of the run, ``readings`` names the real sensor data, and
``imports`` tells which modules a program loads.
"""
