"""The graphs of twins that Azure Digital Twins and Eclipse Ditto write.

Read ``plugin`` first, then ``azure`` with ``azure_sheets`` and ``azure_writer``, or ``ditto``.
"""
