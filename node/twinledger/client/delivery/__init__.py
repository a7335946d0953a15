"""Sends many operations: packs them, sends them, and divides what is rejected.

Read in this order: ``loads`` (what one transaction carries), ``courier`` (the loop), ``dividing``
(where it cuts samples), ``lateness`` (values that were overtaken), ``journal`` (what is noted
before it is sent) and ``outcomes`` (what became of that after a crash).

The loop has three users: ``recording`` with its ``batcher``, the import, and the outbox.
``ending`` sends what batchers hold when the program ends.
``pipeline`` and ``window`` stream transactions that the caller has formed, and divide nothing.
``screening`` checks a file of such transactions before the first is sent.
``needs`` tells the outbox which readings rules do not let wait.
``private/`` is the loop for private series, which the same three use.
"""
