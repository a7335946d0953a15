"""Asset Administration Shells, in JSON, XML or an AASX package.

Read in this order: ``plugin``, ``files`` (opens an environment), ``twins`` (turns it into records).
"""
