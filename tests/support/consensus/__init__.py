"""A cluster of consensus cores that a test drives by hand."""
