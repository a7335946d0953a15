"""Evidence for an alarm: who had a twin while a rule's condition held. See ``docs/formats``.

The verifier computes the answer, so the file must prove its inputs complete. Read in this order:
``result`` (what is proven), ``checking`` (the claim as a whole), ``records`` (its states and
receipts), ``readings``, ``legs`` (who had the twin), ``episodes`` (the computation, with
``../clauses``), and then ``sentences``, which prepares the words. The TypeScript verifier does the
same, and tests compare every sentence of the two.
"""
