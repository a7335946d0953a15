"""The sources of each release."""

from pathlib import Path

import pytest

from tests.support.clients.verifiers import verifiers  # noqa: F401
from tests.support.releases.programs import RELEASES, unpack
from tests.support.servers.postgres import postgres  # noqa: F401


@pytest.fixture(scope="session", params=RELEASES)
def release(request, tmp_path_factory) -> Path:
    return unpack(request.param, tmp_path_factory.mktemp("release"))
