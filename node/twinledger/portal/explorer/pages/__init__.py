"""The explorer's pages. Each is a function that takes a `Visit` and fills the frame.

Begin with `chain`, the simplest. `sentences` and `firings` word what several pages list.
`twins` shows its list with `twin_table`; the other `twin_` modules are parts of the page `twin`.
"""
