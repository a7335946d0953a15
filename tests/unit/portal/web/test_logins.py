import stat
from concurrent.futures import ThreadPoolExecutor

import pytest

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.web import logins

PASSWORD = "correct horse battery"


def test_the_file_is_private_and_has_only_an_argon2id_hash_of_the_password(tmp_path):
    path = tmp_path / "new" / "logins.json"
    logins.add(path, "ana", "utility/ana", PASSWORD)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert "$argon2id$v=19$m=65536,t=2," in path.read_text()
    assert PASSWORD not in path.read_text()


def test_a_password_is_the_same_however_its_letters_are_composed(path):
    login = logins.add(path, "ana", "utility/ana", "caf\u00e9 au lait, merci")
    assert login.has_password("cafe\u0301 au lait, merci")
    assert not login.has_password("cafe au lait, merci")
    assert not login.has_password("\ud800\0")


def test_a_login_is_replaced_only_on_request(path):
    logins.add(path, "ana", "utility/ana", PASSWORD)
    with pytest.raises(LedgerError, match="LOGIN_EXISTS"):
        logins.add(path, "ana", "utility/admin", PASSWORD)
    assert logins.read(path)["ana"].identity == "utility/ana"
    logins.add(path, "ana", "utility/admin", PASSWORD, replace=True)
    assert logins.read(path)["ana"].identity == "utility/admin"


@pytest.mark.parametrize(
    ("name", "identity", "password", "code"),
    [
        ("a:b", "utility/ana", PASSWORD, Code.BAD_REQUEST),
        ("utility/ana", "utility/ana", PASSWORD, Code.BAD_REQUEST),
        ("ana\n", "utility/ana", PASSWORD, Code.BAD_REQUEST),
        ("ana", "ana", PASSWORD, Code.BAD_IDENTITY),
        ("ana", "utility/ana", "x" * 11, Code.BAD_REQUEST),
        ("ana", "utility/ana", "x" * 257, Code.BAD_REQUEST),
    ],
)
def test_a_bad_login_is_refused_and_nothing_is_written(path, name, identity, password, code):
    with pytest.raises(LedgerError, match=code):
        logins.add(path, name, identity, password)
    assert not path.exists()


def test_changes_at_the_same_time_are_all_kept(path):
    names = [f"user-{number}" for number in range(16)]
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda name: logins.add(path, name, "utility/ana", PASSWORD), names))
    assert logins.read(path).keys() == set(names)


@pytest.mark.parametrize(
    "content",
    ["{", "[]", '{"ana": 1}', '{"ana": {}}', '{"ana": {"identity": "a/b", "password_hash": "x"}}'],
)
def test_a_damaged_file_admits_nobody_is_logged_once_and_is_not_overwritten(path, content, caplog):
    logins.add(path, "ana", "utility/ana", PASSWORD)
    current = logins.CurrentLogins(path)
    assert "ana" in current.all()
    path.write_text(content)
    assert current.all() == current.all() == {}
    assert len(caplog.records) == 1
    with pytest.raises(LedgerError, match="CONFIG_INVALID"):
        logins.add(path, "ben", "utility/ben", PASSWORD)
    assert path.read_text() == content


def test_a_file_that_is_mounted_as_a_secret_is_read(path):
    logins.add(path, "ana", "utility/ana", PASSWORD)
    path.chmod(0o440)
    assert list(logins.read(path)) == ["ana"]


def test_a_file_that_other_users_can_read_is_refused(path):
    logins.add(path, "ana", "utility/ana", PASSWORD)
    path.chmod(0o640)
    with pytest.raises(LedgerError, match="chmod 600"):
        logins.read(path)
