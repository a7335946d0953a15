"""Says in plain sentences what a verified proof means, for a reader who knows no cryptography.

A sentence says only what the bundle proves. Names and values are chosen by whoever signs a
transaction, so they enter a sentence only through ``phrases``.

Read in this order:

    sentences/: the templates, which TypeScript uses too. See docs/architecture/sentences.md.
    templates, catalogue: parse the templates, and fill them in.
    functions, phrases: what a template can call.
    shapes: the data that a template reads.
    summaries, overviews: choose what is said of a claim.
    proposals, clauses, units: the words for a proposal, a rule's condition and a unit.
    rule_terms: says what an owner agrees to by accepting a rule.
"""
