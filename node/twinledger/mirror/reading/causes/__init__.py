"""The causes of firings.

Read `answers`, `disclosure` (who may learn of a firing), then `explaining` with `readings`,
`occasions` and `scenes`.
"""
