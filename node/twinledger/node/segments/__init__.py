"""The node as a holder of private series. The specification is ``docs/formats/segments.md``."""
