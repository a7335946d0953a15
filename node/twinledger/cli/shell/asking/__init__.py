"""`--ask` on every writing command: read ``options``, then ``rendering`` (approvals in words)."""
