"""`twinledger mirror`. Read `group` (the table), `options` (folder and database), then `run`.

`asking` reads a mirror's database for other commands, such as those of `predictions`.
"""
