"""The HTTP server: who is asking, and whether they may."""
