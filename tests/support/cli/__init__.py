"""Runs the command line.

``commands`` and ``running`` run it in the test's process, on inputs from ``cases``. ``user`` pastes
the commands that the program prints, and ``pages`` types a page of the manual.
"""
