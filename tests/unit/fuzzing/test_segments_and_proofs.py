"""Changed segments, seals and proofs are refused with a code, or say what the original said.

TWINLEDGER_FUZZ_SECONDS=N gives each case so much processor time, and TWINLEDGER_FUZZ_FIRST=N begins
with that input. Each input depends only on its case and its number.
"""

import pytest

from tests.support.ledger.refusals import refused
from tests.support.lengths import by_length, endurance
from tests.support.proofs.corruptions import taken
from tests.unit.fuzzing import proof_files, segment_files
from tests.unit.fuzzing.attempts import outcomes_of, seconds
from twinledger.core.ledger.canonical import INT_MIN, decode, encode
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.segments.leaves import SealedCorrection

pytestmark = pytest.mark.timeout(endurance(full=300, soak=7_200) + 10 * seconds())


@pytest.mark.parametrize("name", segment_files.ATTEMPTS)
def test_a_changed_segment_or_seal_is_refused_or_read_as_it_was_written(name: str):
    inputs = by_length(40, endurance(full=2_000, soak=200_000))
    assert outcomes_of(f"segments {name}", segment_files.ATTEMPTS[name], inputs)["accepted"]


@pytest.mark.slow
@pytest.mark.parametrize("name", proof_files.ATTEMPTS)
def test_a_changed_proof_is_refused_or_says_nothing_false(name: str):
    inputs = by_length(12, endurance(full=1_000, soak=100_000))
    assert outcomes_of(f"proofs {name}", proof_files.ATTEMPTS[name], inputs)["accepted"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("field", "value"), [("silent", [[]]), ("duration_us", "1"), ("in_total", [1])]
)
def test_a_signed_rule_with_a_field_of_another_type_is_not_proven(field: str, value: object):
    (file, *_), *_ = proof_files.originals()[-1]
    content = taken(file.raw)
    values = content["claim"]["states"][-1]["values"]
    (version,) = (it for it in values if it["key"].startswith(b"rule-version/"))
    record = decode(version["value"])
    record["tree"]["second"][field] = value
    version["value"] = encode(record)
    with refused(Code.PROOF_STATE):
        proof_files.signed_anyway(content, file)


@pytest.mark.slow
def test_a_signed_twin_with_the_least_version_does_not_crash_the_verifier():
    (file,) = (it for it, *_ in proof_files.originals()[1] if it.name == "sold")
    content = taken(file.raw)
    twin = content["claim"]["states"][0]["twins"][0]
    twin["record"] = encode(decode(twin["record"]) | {"version": INT_MIN})
    with suppress_codes(Code.PROOF_STATE):
        proof_files.signed_anyway(content, file)


def test_a_sealed_correction_needs_a_number_for_its_segment():
    with refused(Code.BAD_SEGMENT):
        SealedCorrection.read([1, 1.5, [0.5], "a slip", True, b""])
