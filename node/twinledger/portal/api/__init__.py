"""REST under /api/v1: thin routes over `reading`, in the project's form of JSON (docs/rest.md).

Start with `routes`, which joins all routes and makes their OpenAPI description. Its `router` goes
into an application made by `web`, which admits principals and reports errors.

* Shared by the routes: `dependencies` (who asks, and common parameters), `responses` (JSON, pages,
  proofs), and `exporting` with `tables` (CSV and Parquet).
* Routes that read: `twins`, `contents`, `series`, `chain`, `consortium`, `graphs`, `rules`,
  `alarms`, `predictions` and `events`.
* Routes that write: `submitting` with `write_warnings` (the caller has signed), and the folder
  `writing` (the mirror signs).
* The description: `schemas` derives its types, and `page` shows it to people.
"""
