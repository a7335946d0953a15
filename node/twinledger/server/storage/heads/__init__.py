"""The heads that this node signed, and the certificates and evidence that it holds.

Nothing here signs or verifies a signature.

Read in this order: ``mark`` (the newest head this node signed), ``records`` (the layout of the
book) and ``book`` (certificates, evidence, the heads of other witnesses).
"""
