"""Raised events as alarms, which are open until somebody closes them with their own key.

Read `answers`, then `queries`. `work_orders` finds the other kind of open work.
"""
