"""Corrections of samples: presents an hour to the ledger again, and changes some of its samples.

Read in this order:

* ``hours`` finds the samples that an hour has now, also if its blocks are pruned.
* ``recounting`` builds the operations that present an hour, and sends them with a correction.
* ``corrector`` checks what a caller wants changed, and corrects hour after hour.
* ``progress`` keeps the order of those hours, and says which are done.
* ``periods`` finds all samples of a period that is to be withdrawn.
* ``consequences`` says what stands on a wrong value: the work of rules, and a former unit.
* ``approving`` presents an hour again for a correction that has waited for approval.
* ``proving`` adds the records of corrections to a proof of totals.

``shortening`` stands apart: it records a private series again, with a shorter retention.
"""
