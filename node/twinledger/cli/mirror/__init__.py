"""`twinledger mirror`, and the other commands that read a mirror's database.

The work itself is done by ``mirror.operating`` and ``portal``. Read `group` (the table), `options`
(folder and database) and `run`. Then `status`, `check`, `compact`, `lake` and `iceberg` look after
the data, and `logins`, `tokens`, `tiles` and `webhooks` after those who use it.

`asking`, `jobs` and `proving` query the database for other commands, such as those in `alarms`,
`exposure` and `predictions`.
"""
