"""A user keeps values and files private, shares and erases them, and follows the printed steps."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.user import User
from twinledger.ledger.catalogue.steps import Step

SECRET = "b7e1c09a-secret"


@pytest.fixture(scope="module")
def devnet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    yield tmp_path_factory.mktemp("x")
