"""Answers the calls that list and preview approvals.

Read ``listing``, then ``previewing`` (whom one needs, what it would do), and ``conditions`` (the
values and alarms of the twins that change hands).
"""
