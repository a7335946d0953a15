"""The history tree over HTTP, in the layout of c2sp.org/tlog-tiles."""
