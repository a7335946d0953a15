"""The fixtures of the tests of clients."""

from tests.support.clients.verifiers import verifiers  # noqa: F401 - a fixture
