"""The checks that ``proofs.verify`` runs on the parts of a bundle.

A check never returns a verdict as a bool: it raises a LedgerError, or returns what it has proven.
Bytes that are covered by a hash are interpreted only after that hash has been checked.

Read in this order:

    trust, recovery: lead from the anchor to the certified head, within an epoch and across epochs.
    result: what a successful check returns.
    twins, history, transactions, reads, totals: check the claims about public data.
    series, several_series, false_seals: check the claims about private series.
    openings: checks a disclosed private value or file against its commitment.
    case, timeline: check the evidence for a dispute, and put it in the order of dates.
    custody: reads the hand-overs that any evidence may contain.
    leaves: turns proven data into JSON and text.
"""
