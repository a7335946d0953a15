"""The committed verifier.html and verify.js are those of the sources. This needs no Node.js."""

import gzip
import re
from hashlib import sha256
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
PACKAGE = ROOT / "proto" / "clients" / "typescript"
VERIFIER = ROOT / "node/twinledger/core/proofs/static/verifier.html"
PUBLIC_SCRIPT = ROOT / "node/twinledger/portal/public/static/verify.js"
both = pytest.mark.parametrize("built", [VERIFIER, PUBLIC_SCRIPT], ids=lambda path: path.name)


def sources_digest() -> str:
    """Computes the same as `sourcesDigest` in build-pages.mjs."""
    sources = [
        path.relative_to(PACKAGE).as_posix()
        for folder in ("core", "page", "v1", "verify", "wording")
        for path in (PACKAGE / "src" / folder).rglob("*")
        if path.suffix in (".ts", ".css", ".html")
    ]
    names = sorted([*sources, "build-pages.mjs", "package-lock.json"])
    lines = (f"{sha256((PACKAGE / name).read_bytes()).hexdigest()}  {name}\n" for name in names)
    return sha256("".join(lines).encode()).hexdigest()


@both
def test_a_built_file_is_of_the_present_sources(built: Path) -> None:
    is_current = sources_digest().encode() in built.read_bytes()[:200]
    assert is_current, f"{built.name} is stale: run scripts/gen_verifier"


@both
def test_a_built_file_keeps_the_licences_and_is_small(built: Path) -> None:
    text = built.read_text(encoding="utf-8")
    libraries = set(re.findall(r"^It includes (\S+):$", text, re.MULTILINE))
    assert libraries == {"@bufbuild/protobuf", "@noble/curves", "@noble/hashes"}
    for words in ("Permission is hereby granted", "Neither the name of Google", "END OF TERMS"):
        assert text.count(words) > 0, words
    assert len(gzip.compress(text.encode())) < (150_000 if built == PUBLIC_SCRIPT else 200_000)


@both
def test_no_built_script_turns_a_text_into_markup_or_code(built: Path) -> None:
    sinks = r"innerHTML|outerHTML|insertAdjacentHTML|DOMParser|document\.write|\beval\("
    assert re.findall(sinks, built.read_text(encoding="utf-8")) == []
