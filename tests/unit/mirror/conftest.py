"""The fixtures that run a test on both databases."""

from tests.postgres import database_url, postgres  # noqa: F401
