"""The sources of each release."""

from pathlib import Path

import pytest

from tests.support.clients.verifiers import verifiers  # noqa: F401
from tests.support.lengths import only_full
from tests.support.releases.programs import RELEASES, unpack
from tests.support.servers.postgres import postgres  # noqa: F401

OLDEST, *LATER = RELEASES


@pytest.fixture(scope="session", params=[OLDEST, *only_full(LATER)])
def release(request, tmp_path_factory) -> Path:
    """The folder of a release's sources. Its name is the version."""
    folder = tmp_path_factory.mktemp("release") / request.param
    folder.mkdir()
    return unpack(request.param, folder)
