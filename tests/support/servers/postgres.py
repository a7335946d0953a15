"""A real PostgreSQL server for tests, and a fixture that runs a test on both databases."""

import os
import pwd
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

import pytest

PASSWORD = "correct-horse"
_DEADLINE_S = 120
_SETTINGS = ("fsync=off", "shared_buffers=32MB")


def find_programs() -> Path | None:
    """Returns the folder of the server's programs: the one on PATH, or Debian's newest."""
    if on_path := shutil.which("initdb"):
        return Path(on_path).resolve().parent
    installed = Path("/usr/lib/postgresql").glob("*/bin/initdb")
    return max(
        (each.parent for each in installed), key=lambda p: float(p.parent.name), default=None
    )


class Postgres:
    """A server on 127.0.0.1 with its own data, which demands a password."""

    def __init__(self, programs: Path, *settings: str) -> None:
        """Creates and starts it. By default it does not sync: a kill loses nothing even so."""
        from twinledger.devnet.creation import free_ports

        self._programs = programs
        self._settings = settings or _SETTINGS
        # Not pytest's folder: the server refuses to run as root, and another user cannot enter it.
        self._folder = Path(tempfile.mkdtemp(prefix="twinledger-postgres-"))
        self._as_user: list[str] = []
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            os.chown(self._folder, nobody.pw_uid, nobody.pw_gid)
            # Not Popen's `user`: that makes it fork, which can abort while threads are in gRPC.
            ids = (f"--reuid={nobody.pw_uid}", f"--regid={nobody.pw_gid}", "--clear-groups")
            self._as_user = ["setpriv", *ids]
        (self.port,) = free_ports(1)
        self._numbers = count()
        self._process: subprocess.Popen[bytes] | None = None
        (self._folder / "password").write_text(PASSWORD)
        (self._folder / "password").chmod(0o644)
        # With SCRAM, hashing the password would be half of what each connection costs.
        options = ["--no-sync", "--auth=md5", "--pwfile=password", "--username=mirror"]
        initdb = self._spawn("initdb", *options, "--encoding=UTF8", "--locale=C", "data")
        assert initdb.wait() == 0, (self._folder / "log").read_text()
        # By default these versions write a new database twice: into its files and into the log.
        version = float((self._folder / "data/PG_VERSION").read_text())
        self._strategy = "STRATEGY FILE_COPY" if version >= 15 else ""
        self.start()

    def _spawn(self, program: str, *arguments: str) -> subprocess.Popen[bytes]:
        with (self._folder / "log").open("ab") as log:
            command = [*self._as_user, str(self._programs / program), *arguments]
            return subprocess.Popen(command, cwd=self._folder, stdout=log, stderr=log)

    def url(self, name: str) -> str:
        return f"postgresql://mirror:{PASSWORD}@127.0.0.1:{self.port}/{name}"

    def execute(self, statement: str) -> None:
        """Runs a statement of an administrator."""
        import psycopg

        with psycopg.connect(self.url("postgres"), autocommit=True) as connection:
            connection.execute(statement)

    def new_database(self, options: str = "") -> str:
        """Creates an empty database and returns its address."""
        name = f"mirror{next(self._numbers)}"
        self.execute(f"CREATE DATABASE {name} {options} {self._strategy}")
        return self.url(name)

    def start(self) -> None:
        """Starts the server unless it runs, and waits until it answers."""
        import psycopg

        settings = (f"port={self.port}", "listen_addresses=127.0.0.1", "unix_socket_directories=")
        arguments = [f"--{setting}" for setting in (*settings, *self._settings)]
        deadline = time.monotonic() + _DEADLINE_S
        while True:
            # After a kill it refuses to start until the last of its old processes has ended.
            if self._process is None or self._process.poll() is not None:
                self._process = self._spawn("postgres", "-D", "data", *arguments)
            try:
                return self.execute("SELECT 1")
            except psycopg.OperationalError:
                assert time.monotonic() < deadline, (self._folder / "log").read_text()
                time.sleep(0.05)

    def kill(self) -> None:
        """Kills all of its processes at once, as a crash would."""
        if self._process is None:
            return
        self._process.send_signal(signal.SIGSTOP)  # so that it starts no more
        listed = subprocess.run(
            ["ps", "-A", "-o", "pid=", "-o", "ppid="], capture_output=True, text=True, check=True
        )
        for pid, parent in map(str.split, listed.stdout.splitlines()):
            if int(parent) == self._process.pid:
                with suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)
        self._process.kill()
        self._process.wait()
        self._process = None

    def close(self) -> None:
        """Stops it and removes its data."""
        if self._process is not None:
            self._process.send_signal(signal.SIGQUIT)
            self._process.wait()
        shutil.rmtree(self._folder)


@contextmanager
def pgbouncer(server: Postgres, *settings: str) -> Iterator[str]:
    """Runs PgBouncer in front of a server, and yields the address of an empty database there."""
    import psycopg

    from twinledger.devnet.creation import free_ports

    program = shutil.which("pgbouncer") or shutil.which("/usr/sbin/pgbouncer")
    if program is None:
        pytest.skip("PgBouncer is not installed: sudo apt-get install pgbouncer")
    (port,) = free_ports(1)
    url = server.new_database().replace(f":{server.port}/", f":{port}/")
    files = {
        "users": [f'"mirror" "{PASSWORD}"'],
        "pgbouncer.ini": [
            *("[databases]", f"* = host=127.0.0.1 port={server.port}", "[pgbouncer]"),
            *("listen_addr = 127.0.0.1", f"listen_port = {port}", "unix_socket_dir ="),
            *("auth_type = plain", "auth_file = users", *settings),
        ],
    }
    for name, lines in files.items():
        (server._folder / name).write_text("\n".join(lines) + "\n")
        (server._folder / name).chmod(0o644)
    process = server._spawn(program, "pgbouncer.ini")
    try:
        deadline = time.monotonic() + _DEADLINE_S
        while True:
            with suppress(psycopg.OperationalError), psycopg.connect(url):
                break
            is_starting = process.poll() is None and time.monotonic() < deadline
            assert is_starting, (server._folder / "log").read_text()
            time.sleep(0.05)
        yield url
    finally:
        process.kill()
        process.wait()


@pytest.fixture(scope="session")
def postgres(pytestconfig: pytest.Config) -> Iterator[Postgres]:
    """The session's server. A test that kills it must start it again."""
    programs = find_programs()
    if programs is None:
        pytest.skip("PostgreSQL is not installed: sudo apt-get install postgresql")
    # Autovacuum visits each database once a minute, also long after its test. Only the long tests
    # use a database for that long.
    autovacuum = "on" if pytestconfig.getoption("--full") else "off"
    server = Postgres(programs, *_SETTINGS, f"autovacuum={autovacuum}")
    yield server
    server.close()


def empty_database(request: pytest.FixtureRequest, kind: str) -> str:
    """Returns the address of an empty database, for a fixture of any scope."""
    if kind == "sqlite":
        folder = request.getfixturevalue("tmp_path_factory").mktemp("mirror")
        return f"sqlite:///{folder}/mirror.sqlite"
    server: Postgres = request.getfixturevalue("postgres")
    return server.new_database()


DATABASES = ("sqlite", "postgresql")


@pytest.fixture(params=DATABASES)
def database_url(request: pytest.FixtureRequest) -> str:
    """The address of an empty database, of each kind in turn."""
    return empty_database(request, request.param)
