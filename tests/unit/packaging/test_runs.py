"""scripts/test in a small checkout: its two parts share all tests, and hide no failure."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]
CLUSTERS = (
    "releases/test_rolling_upgrade",
    "test_join",
    "test_devnet",
    "test_kills",
    "test_bare_clients",
)
TESTS = """
import os, pytest

@pytest.mark.parametrize("speed", ["fast", pytest.param("slow", marks=pytest.mark.slow)])
def test_it(speed, request):
    name = f"{request.path.stem}-{speed}"
    with open("ran", "a") as ran:
        print(name, file=ran)
    assert name not in os.environ["BROKEN"].split()
"""
DYING_WORKER = """
import os, time

def pytest_xdist_node_collection_finished():
    open(f"collected-{os.getpid()}", "w").close()

def pytest_collection_modifyitems():
    if os.environ["PYTEST_XDIST_WORKER"] == "gw0":
        while not os.path.exists(f"collected-{os.getppid()}"):
            time.sleep(0.01)
        os._exit(1)
"""
HANGING_TEARDOWN = """
import signal, time, pytest, pytest_timeout

signal.setitimer = lambda *_: None  # as if the exception were swallowed

@pytest.fixture
def stuck():
    yield
    time.sleep(200)

def test_it(stuck, request):
    # The short limit is not running yet, however long the failure takes to report.
    settings = pytest_timeout.Settings(200, "signal", False, False)._asdict()
    settings = type("Settings", (), settings)
    request.node.ihook.pytest_timeout_set_timer(item=request.node, settings=settings)
    settings.timeout = 2
    assert False, "the first cause"
"""


@pytest.fixture
def run(tmp_path):
    files = {
        "pytest.ini": "[pytest]\npythonpath = .\nmarkers = slow\naddopts = -p xdist -p timeout\n",
        "scripts/environment": f"PATH={Path(sys.executable).parent}:$PATH\n",
        "scripts/clients": "#!/bin/sh\n",
        "scripts/check": '#!/bin/sh\necho check$1 >>ran\n[ "$BROKEN" != check ]\n',
        "tests/unit/test_unit.py": TESTS,
        **{f"tests/integration/{name}.py": TESTS for name in (*CLUSTERS, "test_new")},
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    for name in ("scripts/test", "tests/progress.py", "tests/time_limits.py"):
        shutil.copy(ROOT / name, tmp_path / name)

    def run(*arguments, broken=""):
        (tmp_path / "ran").write_text("")
        done = subprocess.run(
            [tmp_path / "scripts/test", *arguments],
            env={**os.environ, "BROKEN": broken, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
            capture_output=True,
            text=True,
            check=False,
        )
        return done, sorted((tmp_path / "ran").read_text().split())

    return run


def test_the_plain_run_has_the_fast_tests_and_the_chosen_clusters(run):
    done, ran = run()
    assert done.returncode == 0, done.stdout + done.stderr
    clusters = [f"{Path(name).name}-{speed}" for name in CLUSTERS for speed in ("fast", "slow")]
    assert ran == sorted(["check--fast", "test_unit-fast", *clusters])
    assert "ended with 10 of 10 done\n" in done.stderr


def test_the_rest_has_all_other_tests_and_runs_them_although_a_check_fails(run):
    done, ran = run("--rest", broken="check")
    assert ran == ["check--rest", "test_new-fast", "test_new-slow", "test_unit-slow"]
    assert done.returncode == 1
    assert done.stderr.endswith(": checks. See above.\n")


def test_a_failed_test_is_named_in_the_progress_and_fails_the_run(run):
    done, _ = run(broken="test_unit-fast test_join-slow")
    assert done.returncode == 1
    assert "FAILED tests/unit/test_unit.py::test_it[fast]\n" in done.stderr
    assert "10 done, 1 FAILED, first tests/integration/test_join.py::test_it[slow]\n" in done.stderr
    assert done.stderr.endswith(": clusters, units. See above.\n")
    assert "assert 'test_join-slow' not in" in done.stdout


def test_a_worker_that_dies_while_it_collects_fails_the_run(run, tmp_path):
    (tmp_path / "conftest.py").write_text(DYING_WORKER)
    done, ran = run()
    assert (done.returncode, ran) == (1, ["check--fast"])
    assert done.stderr.endswith(": clusters, units. See above.\n")


def test_a_teardown_that_hangs_after_a_failure_ends_with_the_failure_and_the_stacks(run, tmp_path):
    (tmp_path / "tests/integration/test_new.py").write_text(HANGING_TEARDOWN)
    done, _ = run("--rest")
    assert done.returncode == 1
    assert "AssertionError: the first cause" in done.stdout
    assert "Timeout (0:00:03)!\nThread" in done.stdout
