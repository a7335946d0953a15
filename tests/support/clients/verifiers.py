"""Asks `twinledger verify` and the TypeScript verifier about the same proof files."""

import json
import re
import subprocess
from base64 import b64encode
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from tests.support.cli.commands import invoke
from tests.support.clients.modules import without_json_fault
from tests.support.clients.toolchains import npm_package, run
from tests.support.proofs.files import ProofFile

OPTIONS = {"head": "--trusted-head", "recovery": "--recovery", "attached": "--file"}


class Verifiers:
    """The command, and one process of test/verdicts.ts."""

    def __init__(self, node: subprocess.Popen[str], folder: Path) -> None:
        self._node, self._folder = node, folder

    def typescript(self, **question: bytes | None) -> list[str]:
        assert self._node.stdin is not None
        assert self._node.stdout is not None
        given = {key: b64encode(raw).decode() for key, raw in question.items() if raw is not None}
        print(json.dumps(given), file=self._node.stdin, flush=True)
        return list(json.loads(self._node.stdout.readline()))

    def python(self, file: ProofFile) -> list[str]:
        words = ["--chain-id", file.chain_id.hex()] if file.chain_id else []
        for field, option in OPTIONS.items():
            if (raw := getattr(file, field)) is not None:
                words += [option, self._written(field, raw)]
        done = invoke("verify", self._written("proof", file.raw), "--explain", *words)
        code = re.search(r"^Error (\w+):", done.stderr, re.MULTILINE)
        return [code[1] if code else "PROVEN", (done.stdout + done.stderr).removesuffix("\n")]

    def _written(self, name: str, raw: bytes) -> str:
        (self._folder / name).write_bytes(raw)
        return str(self._folder / name)

    def agreed(self, files: Iterable[ProofFile]) -> Counter[str]:
        """Asserts that both say the same of each file, and counts the verdicts."""
        verdicts = Counter[str]()
        for file in files:
            code, text = self.python(file)
            other_code, other_text = self.typescript(
                proof=file.raw,
                chainId=file.chain_id,
                trustedHead=file.head,
                recovery=file.recovery,
                attached=file.attached,
            )
            text, other_text = without_json_fault(text), without_json_fault(other_text)
            assert [other_code, *other_text.split("\n")] == [code, *text.split("\n")], file.name
            verdicts[code] += 1
        return verdicts


@pytest.fixture(scope="module")
def verifiers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Verifiers]:
    package, folder = npm_package(), tmp_path_factory.mktemp("verifiers")
    program = folder / "verdicts.mjs"
    options = ("--bundle", "--platform=node", "--format=esm", f"--outfile={program}")
    run(package / "node_modules/.bin/esbuild", "test/verdicts.ts", *options, cwd=package)
    with subprocess.Popen(
        ["node", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8"
    ) as node:
        yield Verifiers(node, folder)
