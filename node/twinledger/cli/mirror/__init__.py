"""`twinledger mirror`. Read `group` (the table), `options` (folder and database), then `run`."""
