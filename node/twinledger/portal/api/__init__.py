"""REST under /api/v1: thin routes over `reading`, in the project's JSON dialect (docs/rest.md).

Include `routes.router` in an application made by `web`, which admits principals and reports errors.

Read in this order: `dependencies` (who asks, and the shared parameters), `responses` (JSON, pages,
proofs), then the routes: `twins`, `contents`, `series`, `chain`, `consortium`, `graphs`, `rules`,
`predictions`, `submitting` with `write_warnings`, the folder `writing`, and `events`. `exporting`
with `tables` writes CSV and Parquet. `description` with `schemas` makes the OpenAPI description,
`page` shows it to people, and `routes` joins everything.
"""
