"""Forecasts and anomaly scores, and how they compare with what happened."""
