"""The public product page: chosen values of the company's own twins, for anybody with a label.

Read in this order: `addresses` (a page's address, which cannot be guessed) and `settings` (the
file that says what is published).
"""
