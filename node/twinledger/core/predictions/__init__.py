"""Forecasts and anomaly scores, and how they compare with what happened.

The ledger knows nothing of them: a prediction is the value of an ordinary twin's property. Read
`form` for that value, then `scoring`. ``docs/predictions.md`` describes both for users.
"""
