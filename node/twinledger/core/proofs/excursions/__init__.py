"""Evidence for an alarm: who had a twin while a rule's condition held. See ``docs/formats``.

The verifier computes the answer, so the file must prove that its inputs are complete. The
TypeScript verifier does the same, and tests compare every sentence of the two.

Read in this order:

    checking: checks the claim as a whole.
    result: what is proven.
    records, readings: the claim's states and receipts, and its samples.
    withheld: the periods of a private series that the file cannot show.
    legs: who had the twin, and when.
    episodes: computes when the condition held, with ``proofs.clauses``.
    insertions: finds an episode into which somebody else may have inserted a reading.
    sentences: prepares the words.
"""
