import math

import pytest

from tests.support.mirror.episodes import Watched
from tests.support.servers.postgres import empty_database
from twinledger.mirror.episodes import keeper


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)])
def public(request, tmp_path, monkeypatch):
    monkeypatch.setattr(keeper, "STEP_S", math.inf)
    with Watched(empty_database(request, request.param), tmp_path / "mirror") as watched:
        yield watched


@pytest.fixture
def private(public):
    public.is_private = True
    return public


@pytest.fixture(
    params=[False, pytest.param(True, marks=pytest.mark.slow)], ids=["public", "private"]
)
def box(request, public):
    public.is_private = request.param
    return public
