"""Evidence for an alarm: who had a twin while a rule's condition held. See ``docs/formats``.

The verifier computes the answer, so the file must prove its inputs complete. Read in this order:
``result`` (the answer), ``checking`` (the claim as a whole), ``records`` (its states and receipts),
``clause``, ``readings``, ``entries`` and ``legs`` (who had the twin), and ``episodes`` (the
computation). The TypeScript verifier does the same, and tests compare every sentence of the two.
"""
