"""The story `coldchain`: two rival carriers, a warm box, and evidence that says who had it."""
