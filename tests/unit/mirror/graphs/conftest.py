"""No search in these tests is cut short because the machine is busy."""

from tests.support.mirror.plant import no_time_limit  # noqa: F401 - a fixture
