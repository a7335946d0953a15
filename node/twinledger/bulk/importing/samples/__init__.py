"""Compares an import's samples with the ledger.

Start with ``comparison``, which decides for each hour by ``classifying``. ``recorded_hours`` reads
the ledger's samples, and ``second_names`` finds those that it has in another series. ``private``
plans private series, and ``routing`` the migrations of exported twins. ``first_samples`` shows a
user what was read.
"""
