"""`twinledger publish` and `twinledger twin qr`: public pages, and the labels that lead to them.

Read in this order: `site` (a mirror's settings, for its own company), `group` (the commands that
change them) with `shared`, `disclosure` (their announcements), `withdrawing`, `preview`, then
`former_labels` (the labels that former owners printed), and `qr`, `printing` and `labels` (the
files). What a page may show is decided in ``portal.public``.
"""
