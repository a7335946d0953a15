"""The worked cases of docs/formats are those of the code."""

import json
import re
from pathlib import Path

from tests.support.execution.chain import Chain
from tests.unit.core.execution import vectors_2
from tests.unit.core.execution.vectors import executed, vectors
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.segments.files import SEAL, SEGMENT, SegmentFile

ROOT = Path(__file__).resolve().parents[4]
FILE = ROOT / "docs" / "formats" / "vectors.json"


def test_the_vectors_are_up_to_date():
    text = FILE.read_text(encoding="ascii")
    assert text == json.dumps(vectors(), indent=1, ensure_ascii=True) + "\n", (
        "these vectors are released: a change of what is hashed or signed needs a new version"
    )


def test_the_vectors_of_protocol_2_are_up_to_date():
    assert FILE.with_name("vectors-2.json").read_text(encoding="ascii") == vectors_2.text(), (
        "these vectors are released: a change of what is hashed or signed needs a new version"
    )


def test_the_ledger_derives_the_blocks_of_protocol_3_and_reads_its_files():
    released = json.loads(FILE.with_name("vectors-3.json").read_text(encoding="ascii"))
    first = released["genesis"]
    chain = Chain(genesis=Genesis.parse(first["file"].encode()))
    assert chain.genesis.anchor.hex() == first["anchor"]
    assert executed(chain.newest).items() <= first.items()
    for block in released["blocks"]:
        chain.append(*map(bytes.fromhex, block["transactions"]), time_us=int(block["time_us"]))
        assert executed(chain.newest) == block
    for each in released["files"]:
        raw, limits = bytes.fromhex(each["file"]), SEAL if each["kind"] == "seal" else SEGMENT
        pages = SegmentFile.of(raw, bytes.fromhex(each["root"]), limits).pages()
        assert [page is not None for _, page in pages] == [True]


def test_the_page_lists_every_prefix_of_the_code():
    sources = [path for top in ("consensus", "node") for path in (ROOT / top).rglob("*.py")]
    code = "".join(path.read_text(encoding="utf-8") for path in sources)
    page = "".join(each.read_text(encoding="utf-8") for each in FILE.parent.glob("*.md"))
    listed = re.findall(r"(?m)^\| `twinledger/v1/([a-z-]+)\\0` \|", page)
    assert sorted(listed) == sorted(re.findall(r'b"twinledger/v1/([a-z-]+)\\(?:0|x00)"', code))
