"""The statements that members sign about the history tree, in the formats of C2SP.

These are formats and signature checks only; ``consortium`` decides which witnesses count.

Read in this order: ``note`` (the signed envelope), ``checkpoint`` (a head), ``cosignature`` (a
witness's signature of it), ``endorsement`` (changes of keys) and ``evidence`` (proof that a witness
signed two histories).
"""
