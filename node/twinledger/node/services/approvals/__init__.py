"""The reads of approvals: ``listing``, then ``previewing`` (whom one needs, what it would do)."""
