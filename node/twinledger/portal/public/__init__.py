"""The public product page: chosen values of the company's own twins, for anybody with a label.

Read in this order: `addresses` (a page's address, which cannot be guessed), `settings` (the file
that says what is published), `choosing` (from typed names to a publication) and `label_choice`
(what a new owner publishes on a label that it did not print), which `bought` reads and writes.

For a visit: `content` (all that is public of a twin), `words`, `editions` (caches and proofs),
`document` (JSON), `page` (HTML) and `routes`. They run in a `process` of their own, which the
mirror starts in `supervising` and reaches through a `channel`.
"""
