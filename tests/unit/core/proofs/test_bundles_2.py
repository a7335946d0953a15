"""The proofs of docs/formats/bundles-2.json keep their bytes and their verdicts."""

import pytest

from tests.support.cli.commands import invoke
from tests.support.proofs.files import FORMATS, published_files_2
from tests.support.proofs.verdicts import REFERENCE
from tests.unit.core.proofs.bundles_2 import text


def test_the_published_bundles_are_up_to_date():
    assert (FORMATS / "bundles-2.json").read_text(encoding="ascii") == text(), (
        "these bundles are released: a change of their format needs a new version"
    )


def test_both_verifiers_give_each_its_verdict(tmp_path, capsys: pytest.CaptureFixture[str]):
    path, verdicts = tmp_path / "proof", []
    for file, verdict in published_files_2():
        assert file.chain_id
        path.write_bytes(file.raw)
        done = invoke("verify", path, "--chain-id", file.chain_id.hex())
        code = REFERENCE.main([str(path), file.chain_id.hex()])
        printed = capsys.readouterr().out
        if verdict == "PROVEN":
            assert (done.exit_code, code) == (0, 0), file.name
        else:
            assert f"Error {verdict}:" in done.stderr, file.name
            assert printed == f"NOT PROVEN: {verdict}\n", file.name
        verdicts.append(verdict)
    assert (verdicts.count("PROVEN"), len(verdicts)) == (8, 16)
