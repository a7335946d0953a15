"""Every version of every record, from which the state of a past height is put together.

A height is covered if it lies in a row of `version_ranges`. The first height of a range has the
whole state in `record_versions`, and each later one what its block changed. A lookup stays inside
its range, so whatever is known of the heights below cannot change its result. Ranges never touch:
two that meet become one.

Read `lookups` first, then `storing`, which is for the writer, and `checking`.
"""
