"""A timeout names the key as its cause, if waiting for the key took most of the time."""

import pytest

from twinledger.cli.shell.connection import Connection, Target
from twinledger.client import Identity, Profile
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.credentials.external.key import ExternalKey


@pytest.mark.parametrize(
    ("seconds", "code", "warns"),
    [
        (25, Code.CONNECTION_LOST, True),
        (1, Code.CONNECTION_LOST, False),
        (25, Code.TWIN_NOT_FOUND, False),
    ],
)
def test_only_a_timeout_after_a_long_wait_blames_the_key(seconds, code, warns, capsys):
    key = ExternalKey(bytes(32), "ssh-agent", bytes)
    key.waited_seconds = seconds
    connection = Connection(Target(Profile(bytes(32), ()), Identity("utility/ada", key)), 30)
    with pytest.raises(LedgerError), connection._warning_of_slow_keys():
        raise LedgerError(code)
    assert ("waiting for your key took 25 s" in capsys.readouterr().err) == warns
