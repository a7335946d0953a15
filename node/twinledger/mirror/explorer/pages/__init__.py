"""The explorer's pages. Each is a function that takes a `Visit` and fills the frame.

Begin with `chain`, the simplest. `sentences` words the updates that several pages list.
"""
