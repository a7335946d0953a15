"""`twinledger mirror run`, `status` and `check`, with a real process."""

import http.client
import os
import subprocess
import sys
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
import requests

from tests.support.cli.commands import answer, refusal
from tests.support.cli.user import WITHIN_S, User, until
from tests.support.mirror.followed import Followed
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.nodes.devnets import running_devnet
from tests.support.nodes.single_node import free_address
from twinledger.client import Profile
from twinledger.client import operations as op
from twinledger.core.ledger.catalogue.steps import Step


def test_a_running_mirror_reports_its_address_its_height_and_its_node(served: MirrorRun):
    height = submit(served.layout, op.create_twin("running-1")).height
    served.wait_for(height)
    assert [served.get(path)[0] for path in ("/healthz", "/readyz")] == [200, 200]
    assert served.get("/readyz", "HEAD") == (200, "")
    assert served.metric("node_up") == 1
    until(lambda: answer("mirror", "status", *served.where)["phase"] == "following", "its phase")
    status = answer("mirror", "status", *served.where)
    assert (status["url"], status["warnings"]) == (served.url, [])
    assert status["certified_height"] >= status["height"] >= height
    assert served.url in User().type("mirror", "status", *served.where)
    assert "is certified by utility." in User().type("mirror", "check", *served.where)


@pytest.mark.full
def test_an_operators_mirror_serves_nothing_until_the_login_that_it_advises_is_added(
    served: MirrorRun, tmp_path: Path
):
    user, profile, address = User(), tmp_path / "admin.toml", free_address()
    replace(served.layout.profile, key=served.layout.key_file("utility/admin")).save(profile)
    words = ["mirror", "run", "--profile", profile, "--dir", tmp_path / "m", "--listen", address]
    with (
        subprocess.Popen(
            [sys.executable, "-m", "twinledger.cli", *words],
            env={name: text for name, text in os.environ.items() if "PYTEST" not in name},
            stdout=subprocess.PIPE,
            text=True,
        ) as process,
        requests.Session() as program,
    ):
        try:
            printed = process.stdout.readline() + process.stdout.readline()
            program.trust_env = False
            url = f"http://{address}"
            until(lambda: program.get(f"{url}/readyz").ok, "a ready mirror")
            refused = program.get(f"{url}/api/v1/twins")
            assert (refused.status_code, "mirror login add" in refused.text) == (401, True)
            assert "mirror login add" in program.get(f"{url}/login").text
            assert not (tmp_path / "m" / "token").exists()
            password = "correct horse battery"
            user.follow(Step.ADD_LOGIN, printed, answer=password, name="ana")
            assert program.get(f"{url}/api/v1/twins", auth=("ana", password)).ok
        finally:
            process.terminate()


def test_a_folder_without_a_mirror_is_named_and_left_alone(served: MirrorRun, tmp_path: Path):
    where = ("--devnet", served.layout.path, "--dir", tmp_path / "none")
    assert refusal("mirror", "status", *where) == "CONFIG_INVALID"
    assert refusal("mirror", "check", *where) == "CONFIG_INVALID"
    assert not (tmp_path / "none").exists()


def test_the_database_may_come_from_the_environment_and_its_password_is_never_printed(
    served: MirrorRun,
):
    user = User(TWINLEDGER_MIRROR_DATABASE="postgresql://mirror:hunter2@127.0.0.1:1/ledger")
    output = user.type("mirror", "status", *served.where)
    output += user.fail("DATABASE_UNAVAILABLE", "mirror", "check", *served.where)
    assert "postgresql://127.0.0.1:1/ledger" in output
    assert "hunter2" not in output


def test_a_mistyped_variable_or_address_of_probes_is_refused(served: MirrorRun):
    user = User(TWINLEDGER_MIRROR__REQUIRE_LOGINS="true")
    user.fail("TWINLEDGER_MIRROR__REQUIRE_LOGINS", "mirror", "run", *served.where)
    User().fail("--probes is HOST:PORT", "mirror", "run", "--probes", "7481", *served.where)


@pytest.mark.full
def test_probes_need_no_login_and_fail_while_the_database_is_down(served: MirrorRun, tmp_path):
    address = free_address()

    def get(path: str) -> tuple[int, str]:
        with closing(http.client.HTTPConnection(address, timeout=WITHIN_S)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode().strip()

    folder, options = tmp_path / "mirror", ("--require-login", "--probes", address)
    User().type("mirror", "login", "add", "ana", "utility/admin", "--generate", "--dir", folder)
    with MirrorRun(served.layout, folder, *options):
        until(lambda: get("/readyz") == (200, "ok"), "a ready mirror")
        assert get("/api/v1/twins")[0] == 404
    with MirrorRun(served.layout, folder, *options, database="postgresql://127.0.0.1:1/ledger"):
        assert (get("/livez"), get("/readyz")) == ((200, "ok"), (503, "MIRROR_NOT_READY"))


@pytest.mark.full
def test_a_mirror_that_cannot_work_refuses_to_run(served: MirrorRun, tmp_path: Path):
    where = ("--devnet", served.layout.path)
    answer("identity", "add", "utility/not-an-auditor", "--role", "operator", *where)
    (tmp_path / "text").write_text("This is no database. " * 99)
    cases = {
        "MIRROR_NOT_ALLOWED": ("--as", "utility/not-an-auditor"),
        "DATABASE_IN_USE": ("--dir", served.folder),
        "DATABASE_FOREIGN": ("--database", tmp_path / "text"),
        "NO_SUCH_NODE": ("--node", "nobody-1"),
    }
    for code, options in cases.items():
        command = [sys.executable, "-m", "twinledger.cli", "mirror", "run", *where]
        command += ["--dir", tmp_path / code, "--listen", "127.0.0.1:0", *options]
        done = subprocess.run(
            [*map(str, command)], capture_output=True, text=True, timeout=WITHIN_S, check=False
        )
        assert (done.returncode, done.stderr.split(":")[0]) == (1, f"Error {code}"), done.stderr


@pytest.mark.full
def test_a_mirror_learns_from_other_members_that_its_node_has_a_new_certificate(tmp_path: Path):
    with running_devnet(tmp_path / "D", nodes=4) as net:
        layout, stale = net.layout, tmp_path / "stale.toml"
        replace(layout.profile, key=layout.key_file("utility/admin")).save(stale)
        config = net.process(layout.nodes[0]).config
        answer("node", "rotate-key", "--drop-old", "--config", config, "--devnet", layout.path)
        height = submit(layout, op.create_twin("pump-7")).height
        with Followed(stale, tmp_path / "mirror") as mirror:
            progress = mirror.reaches(height)
        assert progress.errors > 0
        assert progress.node is not None
        assert progress.node.node_id == "utility-1"
        assert Profile.load(stale).nodes == layout.profile.nodes
