"""Writes the archive of a ledger whose data folders have format 1, which no later node opens.

It runs the code of commit 683107f, taken from this checkout's history, and that code reads the
ledger. Run it with the Python of this checkout's environment, and import the archive into a new
ledger. The archive has the twins, their relationships and their histories.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from twinledger.bulk.archive.manifest import PROVENANCE, Omission, Source, left_out_of
from twinledger.bulk.writers.destination import Destination
from twinledger.bulk.writers.writer import ExportedRelationship, ExportedTwin, Writer
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.json_form import value_from_json
from twinledger.core.twins.models.records import CHECKED_PREFIX

COMMIT: Final = "683107ffc9ce76ef0419580ea11c2d42708c1e49"
SOURCES: Final = ("node", "consensus", "proto")
HERE: Final = Path(__file__).resolve().parent
_STOP_SECONDS: Final = 60
_LOG_LINES: Final = 5


def arguments() -> argparse.Namespace:
    """Returns the command's arguments."""
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("archive", type=Path, help="the zip file to write")
    ledger = parser.add_mutually_exclusive_group(required=True).add_argument
    ledger("--devnet", type=Path, help="an old devnet's folder; stopped nodes run meanwhile")
    ledger("--profile", type=Path, help="the profile of the old nodes")
    add("--key", type=Path, help="the key of an admin or auditor, unless the profile names it")
    add(
        "--start",
        type=Path,
        action="append",
        default=[],
        metavar="NODE.TOML",
        help="run this stopped node on its data folder meanwhile; repeatable",
    )
    add("--unverified", action="store_true", help="if too few nodes are left to prove reads")
    add("--code", type=Path, help=f"a checkout of {COMMIT[:7]}, if this one lacks that commit")
    add("--force", action="store_true", help="replace the archive if it exists")
    return parser.parse_args()


def unpack_code(folder: Path) -> Path:
    """Puts the old sources into a folder."""
    command = ["git", "-C", str(HERE.parent), "archive", COMMIT, *SOURCES]
    try:
        done = subprocess.run(command, capture_output=True, check=True)  # noqa: S603
    except FileNotFoundError, subprocess.CalledProcessError:
        sys.exit(f"git cannot give commit {COMMIT[:7]}. Fetch the whole history, or add --code.")
    subprocess.run(["tar", "-x", "-C", folder], input=done.stdout, check=True)  # noqa: S603, S607
    return folder


class OldCode:
    """Runs Python on the old sources."""

    def __init__(self, folder: Path) -> None:
        if not (folder / "node/twinledger/client/json_values.py").is_file():
            sys.exit(f"{folder} is not a checkout of commit {COMMIT[:7]}.")
        paths = os.pathsep.join(str(folder.resolve() / each) for each in SOURCES)
        self._variables = os.environ | {"PYTHONPATH": paths, "GRPC_VERBOSITY": "NONE"}

    def start(self, *words: object, **streams: Any) -> "subprocess.Popen[str]":
        """Starts a process."""
        command = [sys.executable, "-P", *map(str, words)]
        return subprocess.Popen(command, env=self._variables, text=True, **streams)  # noqa: S603

    def stopped_nodes(self, devnet: Path) -> list[Path]:
        """Returns the settings of those nodes of a devnet that are not running."""
        words = ("-m", "twinledger.cli", "devnet", "status", "--json", "--dir", devnet)
        output, _ = self.start(*words, stdout=subprocess.PIPE).communicate()
        if not output:
            sys.exit(f"The old code cannot open {devnet} as a devnet.")
        stopped = [each["name"] for each in json.loads(output)["nodes"] if each["pid"] is None]
        return [devnet / "nodes" / name / "node.toml" for name in stopped]

    @contextmanager
    def node(self, config: Path) -> Iterator[None]:
        """Runs a node, and shows the end of its log if it fails."""
        with tempfile.TemporaryFile("w+", errors="replace") as log:
            words = ("-m", "twinledger.cli", "node", "run", "--config", config)
            process = self.start(*words, stdout=log, stderr=log, start_new_session=True)
            try:
                yield
            finally:
                if process.poll() is not None:
                    log.seek(0)
                    tail = "".join(log.readlines()[-_LOG_LINES:])
                    print(f"The node of {config} ended early:\n{tail}", file=sys.stderr)
                process.terminate()
                try:
                    process.wait(_STOP_SECONDS)
                except subprocess.TimeoutExpired:
                    process.kill()
                    process.wait()

    def read(self, options: argparse.Namespace, folder: Path) -> Path:
        """Has the old client read the ledger into a file of `folder`, and returns that file."""
        task = {
            "devnet": options.devnet,
            "profile": options.profile or options.devnet / "profile.toml",
            "key": options.key,
            "verify": not options.unverified,
        }
        with (folder / "ledger.jsonl").open("w") as file:
            reader = self.start(
                HERE / "format_1_reader.py", json.dumps(task, default=str), stdout=file
            )
            try:
                if reader.wait():
                    sys.exit("No archive was written.")
            finally:
                reader.kill()
        return Path(file.name)


def entries(dump: Path, wanted: str) -> Iterator[dict[str, Any]]:
    """Yields the entries of one kind that the old client printed."""
    with dump.open() as lines:
        yield from (json.loads(each)[1] for each in lines if each.startswith(f'["{wanted}"'))


def twins(dump: Path, ids: set[str], writer: Writer) -> Iterator[ExportedTwin]:
    """Yields the twins, and counts what they lose."""
    for entry in entries(dump, "twin"):
        writer.left_out.update({Omission[kind]: it for kind, it in entry.pop("left_out").items()})
        del entry["relationships"]
        for section in ("reported", "desired"):
            entry[section] = {path: value_from_json(it) for path, it in entry[section].items()}
        twin = ExportedTwin(**entry)
        if twin.successor and twin.successor not in ids:
            writer.left_out[Omission.OUTSIDE_SUCCESSORS] += 1
            twin = replace(twin, successor="")
        if twin.model.startswith(CHECKED_PREFIX):
            writer.left_out[Omission.NAMED_MODELS] += 1
        yield twin


def relationships(dump: Path, ids: set[str], writer: Writer) -> Iterator[ExportedRelationship]:
    """Yields the relationships between the twins, and counts the others."""
    for entry in entries(dump, "twin"):
        for name, target in entry["relationships"]:
            if target in ids:
                yield ExportedRelationship(entry["id"], name, target)
            else:
                writer.left_out[Omission.OUTSIDE_RELATIONSHIPS] += 1


def write(dump: Path, destination: Destination, *, proven: bool) -> None:
    """Writes the archive, and prints what it holds and lacks."""
    (fields,) = entries(dump, "source")
    fields["chain_id"] = bytes.fromhex(fields["chain_id"])
    source = Source(**fields, proven=proven)
    ids = {each["id"] for each in entries(dump, "twin")}
    with destination.writer(source) as writer:
        assert isinstance(writer, Writer)  # noqa: S101 - it is an archive
        writer.write_twins(twins(dump, ids, writer))
        writer.write_relationships(relationships(dump, ids, writer))
        for update in entries(dump, "update"):
            writer.write_update(update)
        writer.left_out.update(Omission[kind] for gap in entries(dump, "gap") for kind in gap)
        writer.finish()
    held = [f"{kind}: {writer.counts[kind]:,}" for kind in ("twins", "relationships", "updates")]
    print(f"Wrote {destination.path} ({', '.join(held)})")
    print(f"from chain {source.chain_id.hex()} at height {source.height}")
    for each in left_out_of(writer.left_out):
        print(f"Left out: {each}")
    print(PROVENANCE)


def main() -> None:
    """Runs the old nodes that are stopped, reads the ledger, stops them, and writes the archive."""
    options = arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the nodes are stopped
    destination = Destination(options.archive, "archive", force=options.force)
    with tempfile.TemporaryDirectory(prefix="twinledger-format-1-") as scratch:
        code = OldCode(options.code or unpack_code(Path(scratch)))
        stopped = code.stopped_nodes(options.devnet) if options.devnet else []
        with ExitStack() as nodes:
            for config in options.start or stopped:
                nodes.enter_context(code.node(config))
            dump = code.read(options, Path(scratch))
        write(dump, destination, proven=not options.unverified)


if __name__ == "__main__":
    try:
        main()
    except LedgerError as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit("Interrupted.")
