"""The forms that change twins. Each ends in a confirmation of `acting`; an import in its plan.

Read in this order: `shapes` (which fields a value has), `entries` (their texts, and back),
`inputs` (their elements), `rights` (which buttons somebody gets), then the forms: `values`,
`readings`, `commands` and `notes`, which `toolbar` opens, and the pages `creating`
and `importing` with its `import_options`.
"""
