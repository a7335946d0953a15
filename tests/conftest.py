"""Test configuration: the markers, the ban on skips in CI, and the summary of seeds."""

import fcntl
import gc
import os
import signal
import tempfile
from collections.abc import Generator, Iterator
from contextlib import contextmanager, nullcontext
from functools import lru_cache
from pathlib import Path

import nacl.bindings
import nacl.pwhash
import pytest
from hypothesis import given, settings, strategies
from hypothesis.internal.conjecture import providers

from twinledger.compiled import FORM

SEED_LINE = "simulated seed"
"""The name of the report property that holds the summary of a simulated seed."""

ROOT = Path(__file__).resolve().parent.parent

# Failed asserts show their values in helper modules too.
pytest.register_assert_rewrite("tests.support", "tests.unit", "tests.integration")

settings.register_profile("quick", deadline=None, max_examples=40)
settings.register_profile("full", deadline=None, max_examples=100)
settings.register_profile("soak", deadline=None, max_examples=500)


def nothing_may_skip() -> bool:
    """Returns whether this is the project's CI, which has all that tests need: a skip is a bug."""
    return os.environ.get("CI") == "true" and (ROOT.parent / "shared").is_dir()


def require_compiled(form: str) -> None:
    """Skips a test of the compiled form only where nobody can expect that form."""
    if form == "compiled":
        return
    unwanted = os.environ.get("TWINLEDGER_COMPILE") == "0" or "TWINLEDGER_INTERPRETED" in form
    expected = os.environ.get("CI") == "true" or (ROOT.parent / "shared").is_dir()
    assert unwanted or not expected, f"the cores are {form}"
    pytest.skip(f"the cores are {form}")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--full", action="store_true", help="run the long tests too")
    parser.addoption("--soak", action="store_true", help="--full, at the sizes that take hours")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "full: takes long; runs only with --full or --soak")
    config.addinivalue_line("markers", "slow: takes half a second or more; in scripts/test --rest")
    config.addinivalue_line(
        "markers",
        "interpreted: counts calls in a compiled module or patches one; where the cores are "
        "compiled, tests/unit/compiled runs it in a process of its own",
    )
    gc.set_threshold(20_000)  # a worker holds every module, which makes collections expensive
    # Thousands of tests check the same few keys, and the answer depends only on the key.
    is_point = nacl.bindings.crypto_core_ed25519_is_valid_point
    nacl.bindings.crypto_core_ed25519_is_valid_point = lru_cache(256)(is_point)
    # The same holds for the key that a passphrase and a salt give, which takes most of a second.
    nacl.pwhash.argon2id.kdf = lru_cache(64)(nacl.pwhash.argon2id.kdf)
    # Few tests of devnets look at a mirror, and each start of one costs seconds.
    os.environ["TWINLEDGER_DEVNET_MIRROR"] = "0"
    for name in ("SSH_AUTH_SOCK", "TWINLEDGER_PKCS11_MODULE", "TWINLEDGER_DEVNET"):
        os.environ.pop(name, None)  # the developer's own keys and ledger
    os.environ.pop("TWINLEDGER_DEVNET_OPEN", None)
    # Other tests would starve a mirror's children, so the `nice` that starts them does nothing.
    os.environ["PATH"] = os.pathsep.join(
        [str(ROOT / "tests/support/mirror/programs"), *os.get_exec_path()]
    )
    # Imports keep a journal there.
    state = tempfile.TemporaryDirectory(prefix="twinledger-state-")
    config.add_cleanup(state.cleanup)
    os.environ["XDG_STATE_HOME"] = state.name
    settings.load_profile("full" if config.getoption("--full") else "quick")
    if config.getoption("--soak"):
        config.option.full = True
        settings.load_profile("soak")
    if not config.option.full:
        # Else Hypothesis parses all our modules for constants to try: a quarter of the collection.
        pytest.MonkeyPatch().setattr(providers, "is_local_module_file", lambda _: False)
    # A process that a shell starts in the background ignores interrupts, and so would every program
    # that a test starts and interrupts.
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_itemcollected(item: pytest.Function) -> None:
    """Marks the tests on PostgreSQL as slow: its server works as long as the test does."""
    if "postgres" in item.fixturenames or "postgresql" in item.name.partition("[")[2]:
        item.add_marker(pytest.mark.slow)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    unwanted = {"full": not config.getoption("--full"), "interpreted": FORM == "compiled"}
    dropped = {item for item in items for mark in item.iter_markers() if unwanted.get(mark.name)}
    if dropped:
        config.hook.pytest_deselected(items=list(dropped))
        items[:] = [item for item in items if item not in dropped]


def pytest_collection_finish() -> None:
    """Keeps the modules and the thousands of tests out of all later garbage collections."""
    # Hypothesis looks for its generator's owner at the first use, and would not see a frozen one.
    settings(database=None)(given(strategies.none())(lambda _: None))()
    gc.collect()
    gc.freeze()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    return _without_skip(report)


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    with _in_turn(collector.path) if isinstance(collector, pytest.Module) else nullcontext():
        report = yield
    return _without_skip(report)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Prints the summary of every simulated seed.

    The hook is here because, when workers run the tests, the process that prints loads no conftest
    from a subfolder.
    """
    lines = [
        str(text)
        for outcome in ("passed", "failed")
        for report in terminalreporter.stats.get(outcome, [])
        for name, text in report.user_properties
        if name == SEED_LINE
    ]
    if lines:
        terminalreporter.section("simulated seeds")
        for text in sorted(lines, key=_seed):
            terminalreporter.write_line(text)


@contextmanager
def _in_turn(file: Path) -> Iterator[None]:
    """Lets one worker at a time read a file: the others then load what the first has compiled."""
    with file.open("rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            yield
        finally:
            fcntl.flock(lock, fcntl.LOCK_UN)  # closing would leave it to a fork


def _seed(text: str) -> int:
    return int(text.split()[1].rstrip(":"))


def _without_skip[Report: (pytest.TestReport, pytest.CollectReport)](report: Report) -> Report:
    """Turns a skip into a failure if skips are banned; an expected failure is not a skip."""
    if report.skipped and not hasattr(report, "wasxfail") and nothing_may_skip():
        report.outcome = "failed"
        report.longrepr = f"nothing may skip here, but this did: {report.longrepr}"
    return report
