"""`mirror run --sql-keep`, and both ways back, with real processes."""

import json
import re
import shutil
import signal

import pytest

from tests.support.cli.user import User, until
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.nodes.devnets import running_devnet
from twinledger.client import operations as op

MARCH_US = 1_772_323_200_000_000
PATHS = (
    "/api/v1/twins/pump/samples/flow?limit=200",
    "/api/v1/twins/pump/samples/flow?every=10m",
    "/api/v1/twins/pump/samples/flow?format=csv",
)


def answers(mirror):
    until(lambda: mirror.get("/readyz")[0] == 200, f"catching up; see {mirror.log}")
    return [
        (status, re.sub(r'"height": ?\d+', "", body)) for status, body in map(mirror.get, PATHS)
    ]


@pytest.mark.full
def test_old_samples_leave_and_return_and_the_answers_stay(tmp_path):
    lake, folder = tmp_path / "tables", tmp_path / "mirror"
    options = "--lake", lake, "--lake-every", 1
    with running_devnet(tmp_path / "net") as net:
        user, whole = (
            User(TWINLEDGER_DEVNET=str(net.layout.path)),
            MirrorRun(net.layout, folder, *options),
        )
        small = MirrorRun(net.layout, folder, *options, "--sql-keep", "30d")

        def moved():
            status = json.loads(user.type("mirror", "status", "--json", *small.where))
            return status["iceberg"] and status["iceberg"]["moved_samples"]

        for text, problem in (("30d", "needs --lake"), ("3m", "whole days"), ("0d", "whole days")):
            assert problem in user.attempt("mirror", "run", *small.where, "--sql-keep", text).stderr
        flow = [(MARCH_US + n * 60_000_000, n / 4) for n in range(120)]
        submit(net.layout, op.create_twin("pump"), op.record("pump", {"flow": flow}))
        with small:
            until(lambda: moved() == 114, f"moving; see {small.log}")
            expected = answers(small)
            assert {status for status, _ in expected} == {200}, expected
            assert "114 samples before" in user.type("mirror", "status", *small.where)
            user.type("mirror", "check", *small.where)
            small.stop(signal.SIGKILL)
        with whole:
            until(lambda: moved() == 0, f"returning; see {whole.log}")
            assert answers(whole) == expected
        with small:
            until(lambda: moved() == 114, f"moving again; see {small.log}")
        shutil.rmtree(lake)
        user.type("mirror", "drop-lake", "--abandon", *small.where)
        with MirrorRun(net.layout, folder) as plain:
            assert answers(plain) == expected
