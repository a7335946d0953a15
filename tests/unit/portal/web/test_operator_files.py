"""Which modes the operator's settings and secrets may have."""

from types import SimpleNamespace

import pytest

from twinledger.core.ledger.errors import LedgerError
from twinledger.portal.web import operator_files
from twinledger.portal.web.operator_files import secret_text, settings_text


def accepted_modes(read, path):
    path.write_text("text")
    modes = []
    for mode in (0o600, 0o440, 0o640, 0o660, 0o644, 0o664, 0o646):
        path.chmod(mode)
        try:
            read(path)
        except LedgerError:
            continue
        modes.append(f"{mode:o}")
    return " ".join(modes)


def test_a_secret_is_its_owners_alone_or_mounted_by_kubernetes(tmp_path):
    assert accepted_modes(lambda path: secret_text(path, None), tmp_path / "secret") == "600 440"


@pytest.mark.parametrize(
    ("group", "members", "modes"),
    [
        ("ana", [], "600 440 640 660 644 664"),
        ("ana", ["ben"], "600 440 640 644"),
        ("staff", [], "600 440 640 644"),
    ],
)
def test_nobody_but_their_owner_may_change_settings(tmp_path, monkeypatch, group, members, modes):
    entry = SimpleNamespace(pw_name="ana", gr_name=group, gr_mem=members)
    monkeypatch.setattr(operator_files.pwd, "getpwuid", lambda _: entry)
    monkeypatch.setattr(operator_files.grp, "getgrgid", lambda _: entry)
    assert accepted_modes(settings_text, tmp_path / "settings.toml") == modes
