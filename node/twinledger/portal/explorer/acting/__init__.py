"""Lets people act: forms make an action, and only a confirmation has it signed.

Read in this order: `forms` (fields, their contents and their dialog), `confirmation`, `wording`
(operations and their effects in a model's words) and `advice` (errors for somebody in a browser).
`uploads` is the field for a file, `closing` the form for an alarm, `rule_terms` what a rule asks
of an owner, and `waiting` the inbox's query.
"""
