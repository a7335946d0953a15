"""A devnet whose members have the user's own names."""

from pathlib import Path

import pytest

from tests.support.cli.commands import answer, invoke
from twinledger.devnet.creation import create


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        (("--members", ""), "is not 1 to 62 of"),
        (("--members", "maker,,insurer"), "is not 1 to 62 of"),
        (("--members", "maker operator"), "separate the names with commas"),
        (("--members", "maker/admin"), "is not 1 to 62 of"),
        (("--members", "maker,-x"), "beginning with a letter or digit"),
        (("--members", "müller"), "is not 1 to 62 of"),
        (("--members", "m" * 63), "is not 1 to 62 of"),
        (("--members", "maker,Maker"), "Maker is named twice"),
        (("--members", "maker", "--members", "maker"), "maker is named twice"),
        (("--members", ",".join(f"m{each}" for each in range(21))), "at most 20 members, not 21"),
        (("--members", "maker,insurer", "--nodes", "3"), "names 2: omit --nodes"),
    ],
)
def test_names_that_cannot_be_used_leave_no_folder(
    tmp_path: Path, options: tuple[str, ...], problem: str
) -> None:
    result = invoke("devnet", "up", *options, "--dir", tmp_path / "D", "--detach")
    assert (result.exit_code, problem in " ".join(result.output.split())) == (2, True)
    assert not (tmp_path / "D").exists()


@pytest.mark.parametrize("members", ["maker", "maker,auditor", "insurer,maker"])
def test_an_existing_devnet_gets_no_other_members_or_signer(tmp_path: Path, members: str) -> None:
    create(tmp_path, members=["maker", "insurer"])
    result = invoke("devnet", "up", "--members", members, "--dir", tmp_path, "--detach")
    assert result.exit_code == 2
    assert "holds a devnet of maker,insurer: omit --members" in result.output


@pytest.mark.full
def test_every_devnet_command_follows_the_names(tmp_path: Path) -> None:
    longest, at = "A.b_c-" + "d" * 56, ("--dir", tmp_path)
    up = ("devnet", "up", "--members", f"maker, {longest}", *at, "--detach")
    try:
        status = answer(*up, "--mirror")
        assert [node["name"] for node in status["nodes"]] == ["maker-1", f"{longest}-1"]
        assert status["mirror"].startswith("http://")
        answer("twin", "create", "pump-7", "--devnet", tmp_path)
        answer("twin", "create", "pump-8", "--devnet", tmp_path, "--as", f"{longest}/admin")
        owners = [answer("twin", "get", f"pump-{n}", "--devnet", tmp_path)["owner"] for n in (7, 8)]
        assert owners == ["maker", longest]
        assert "devnet restart maker-1" in invoke("devnet", "kill", "maker-1", *at).output
        answer("devnet", "restart", "maker-1", *at)
        assert answer(*up, "--nodes", 2)["chain_id"] == status["chain_id"]
    finally:
        answer("devnet", "down", *at)
