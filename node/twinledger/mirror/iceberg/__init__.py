"""A mirror's samples as Iceberg tables, in a folder or on S3. See ``docs/formats/iceberg.md``.

The tables are derived: the public ones from the stored blocks, the private ones from the files of
`mirror.lake`. `database.lake_index` lists their files with digests, so the store is not trusted.

Read in this order: `stores` and `s3` (objects), `ownership` (whose they are), `files` (Parquet),
`metadata` (Iceberg's own files), `labels`, `public_rows` and `private_rows` (the rows),
`exporting` (the writer) and `checking`. `stretch_files` and `moves` serve samples that leave SQL.
"""
