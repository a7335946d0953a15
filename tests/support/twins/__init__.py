"""Builders of models (``build``, ``dtdl``), predictions and operations, and readers of twins."""
