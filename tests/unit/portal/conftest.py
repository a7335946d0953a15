"""The fixtures that run a test on both databases."""

from tests.support.servers.postgres import database_url, postgres  # noqa: F401
