"""Reads tables: CSV, spreadsheets and Parquet, as people and programs save them."""
