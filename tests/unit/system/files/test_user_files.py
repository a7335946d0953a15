"""A file that a user names by mistake is not lost."""

from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from twinledger.client import Identity
from twinledger.core.ledger.errors import Code
from twinledger.system.files.user_files import replace_file


@pytest.mark.slow
@pytest.mark.parametrize("passphrase", [None, b"secret"])
def test_a_key_is_never_replaced_by_other_output(tmp_path: Path, passphrase: bytes | None):
    key = tmp_path / "admin.key"
    Identity.generate("utility/admin").save(key, passphrase)
    before = key.read_bytes()
    with refused(Code.CONFIG_INVALID, "keys are never overwritten"):
        replace_file(key, b"a profile")
    assert key.read_bytes() == before
