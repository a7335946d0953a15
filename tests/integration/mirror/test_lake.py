"""A real mirror with its lake's writer, beside a real node."""

import asyncio
import json
import shutil
import signal

import pytest

from tests.support.cli.user import User, until
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.nodes.devnets import running_devnet
from twinledger.client import connect
from twinledger.client import operations as op
from twinledger.system.files.platform import now_us


def record(layout, *series):
    async def work():
        async with connect(profile=layout.profile, identity=layout.identity(None)) as ledger:
            samples = {name: [(now_us(), 71.25)] for name in series}
            await ledger.twins.record("patient", samples, readers=["all"])

    asyncio.run(work())


@pytest.mark.parametrize("rebuilds", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_mirror_takes_in_seals_and_erases(tmp_path, rebuilds, monkeypatch):
    def holds(count):
        lake = json.loads(user.attempt("mirror", "status", "--json", *mirror.where).stdout)[
            "private_samples"
        ]
        return lake and (lake["samples"], lake["missing_segments"]) == (count, 0)

    user, upload = User(), tmp_path / "twinledger-import-of-a-killed-mirror"
    upload.mkdir()
    (upload / "lock").touch(0o600)
    (upload / "lock").write_text("1")
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with (
        running_devnet(tmp_path / "net", protocol=3) as net,
        MirrorRun(net.layout, tmp_path / "mirror") as mirror,
    ):
        mirror.wait_for(submit(net.layout, op.create_twin("patient")).height)
        assert not (mirror.folder / "lake").exists()
        assert not upload.exists()
        record(net.layout, "pulse", "weight")
        assert "are sealed" in user.type("mirror", "seal", *mirror.where)
        assert holds(2)
        assert mirror.metric("mirror_private_problem") == 0
        if rebuilds:
            until(lambda: len([*net.layout.path.rglob("*.item")]) == 1, "only the seal")
            mirror.stop(signal.SIGKILL)
            user.fail("MIRROR_NOT_READY", "mirror", "seal", *mirror.where)
            shutil.rmtree(mirror.folder / "lake")
            mirror.start()
            until(lambda: holds(2), "the day from its seal")
        submit(net.layout, op.erase_series("patient", ["pulse"]))
        until(lambda: holds(1), "the erasure")
        assert "Private samples: 1 up to" in user.type("mirror", "check", *mirror.where)
