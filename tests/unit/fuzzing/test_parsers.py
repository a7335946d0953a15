"""A parser answers any input with a result or a LedgerError, quickly and in bounded memory.

Each input depends only on its parser's name and its number. A failure names the file that holds it.
Nothing here connects to an address that an input names.
"""

import socket
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from random import Random

import pyarrow as pa
import pytest
from hypothesis import Phase, given
from hypothesis import settings as examples
from hypothesis import strategies as st

from tests.support.bulk.tables import read_file
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import create
from tests.support.lengths import by_length, endurance, only_full
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.plant import ask
from tests.support.mirror.receiving import write_webhooks
from tests.support.mutating import TEXTS, mutated, unzipped, zipped
from tests.support.proofs.alterations import altered
from tests.support.proofs.disputes import PACK, Dispute, dispute, dispute_files
from tests.support.proofs.files import ProofFile, files_of
from tests.support.proofs.forgeries import forged, misshapen, signing
from tests.support.proofs.repairs import repair_files, repairs
from tests.support.proofs.stories import story
from tests.unit.fuzzing import samples
from tests.unit.fuzzing.attempts import Attempt, outcome_of
from twinledger.bulk.importing.staging import Staging
from twinledger.bulk.sources import read_source
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.client import allow_implausible, operations
from twinledger.client.rule_text import check_rule
from twinledger.connectors.mapping.payloads import numbered_entries
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.limits import Limits
from twinledger.core.proofs.verify import verify
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.filtering import filters
from twinledger.plugins.mqtt import payloads
from twinledger.plugins.mqtt import settings as connector
from twinledger.portal.public import settings as public
from twinledger.portal.web.sso import configuration as sso
from twinledger.portal.webhooks.settings import read_hooks
from twinledger.system.credentials.external import ssh_agent
from twinledger.system.credentials.external.pkcs11_uri import Pkcs11Uri
from twinledger.system.credentials.profile import Profile


def written(file: Path, valid: Sequence[bytes], chance: Random) -> bytes:
    file.write_bytes(raw := mutated(chance.choice(valid), chance, valid))
    return raw


def text_of(file: Path, valid: Sequence[bytes], chance: Random) -> str:
    return written(file, valid, chance).decode(errors="replace")


def stage(source: object, mapping: TableMapping) -> Staging:
    staging = Staging(Limits(), samples.NOW_US, None)
    for record in read_source(source, mapping):
        staging.add(record)
    return staging


def imports(make: Callable[[], list[samples.File]], file: Path) -> Iterator[Attempt]:
    valid, saved = make(), file.with_name("mapping.toml")

    def read(raw: bytes, options: bytes) -> None:
        file.write_bytes(raw)
        saved.write_bytes(options)
        stage(file, TableMapping.load(saved))

    def attempt(chance: Random) -> None:
        raw, options = chance.choice(valid)
        if options and chance.random() < 0.2:
            read(raw, mutated(options, chance, [each for _, each in valid]))
        else:
            read(mutated(raw, chance, [each for each, _ in valid]), options)

    for each in valid:
        read(*each)
    yield attempt


def settings(read: Callable[[Path], object], valid: bytes, file: Path) -> Iterator[Attempt]:
    write_webhooks(file).chmod(0o600)  # for the secret beside it
    file.write_bytes(valid)
    read(file)
    yield lambda chance: (written(file, [valid], chance), read(file))


def rules(file: Path) -> Iterator[Attempt]:
    def check(text: str) -> str:
        checked = check_rule(text, models=samples.MODELS)
        checked.require_valid()
        return checked.text

    for each in samples.RULES:
        check(each.decode())
    yield lambda chance: check(text_of(file, samples.RULES, chance))


def searches(file: Path) -> Iterator[Attempt]:
    def search(text: str) -> None:
        pairs = dict(each.partition("=")[::2] for each in text.split("&"))
        sort = pairs.pop("sort", "id")
        ask(mirrored, twins.page, filters.parse(pairs.items()), sort=sort)
        ask(mirrored, twins.page, filters.parse_search(text.replace("&", " ")))

    with Mirrored(file.with_name("mirror.sqlite")) as mirrored:
        pump = operations.create_twin("a", model=samples.PUMP, set={"speed": 1, "state": 1})
        mirrored.run(operations.register_model(samples.MODELS[samples.PUMP]), pump, create("b"))
        mirrored.run(operations.record("a", {"heat": [(1, 300.5)]}))
        yield lambda chance: search(text_of(file, samples.SEARCHES, chance))


def messages(file: Path) -> Iterator[Attempt]:
    file.write_bytes(samples.CONNECTOR)
    mappings = connector.load(file).readings

    def attempt(chance: Random) -> None:
        raw = written(file, samples.PAYLOADS, chance)
        for mapping in mappings:
            with suppress(LedgerError):
                content = payloads.content_of(raw, as_text=mapping.text)
                for _, entry in numbered_entries(mapping, content):
                    payloads.reading_of(mapping, {"machine": "a"}, entry, samples.NOW_US)
        payloads.answer_of("a", payloads.content_of(raw))

    yield attempt


def proven(file: Path, proof: ProofFile) -> object:
    file.write_bytes(proof.raw)
    verified = verify(proof.raw, proof.chain_id)
    return verified.sentences, verified.claim.facts


def proofs(
    change: Callable[..., Iterator], make: Callable[[], Iterable], file: Path
) -> Iterator[Attempt]:
    changed = change([*make()], seed=0)
    yield lambda _: proven(file, next(changed))


def forged_cases(file: Path) -> Iterator[Attempt]:
    """A quorum signs a misshapen model, total or correction, and a case shows it."""
    ledger = dispute()
    keys = [f"model/{PACK}".encode(), *ledger.totals("heat"), *ledger.totals("incident")]
    records = {key: it for key in [*keys, b"twin/pack-7"] if (it := ledger.state.get(key))}

    def attempt(chance: Random) -> object:
        key = chance.choice([*records][:-1])
        lying = signing(records | {key: misshapen(records[key], chance)})
        return proven(file, lying.file("case", Dispute.case(lying, {1: {"pack-7": []}}, keys)))

    yield attempt


def agent_answers(file: Path) -> Iterator[Attempt]:
    def field(*parts: bytes) -> bytes:
        return sum(map(len, parts)).to_bytes(4) + b"".join(parts)

    key, kind = SigningKey.load(bytes(32)), field(b"ssh-ed25519")
    listed = b"\x0c" + (1).to_bytes(4) + field(kind, field(key.public_key)) + field(b"ada")
    signed = b"\x0e" + field(kind, field(key.sign(b"message")))

    def attempt(chance: Random) -> None:
        answers = [field(listed), field(listed), field(signed), field(listed)]
        at = chance.randrange(3)
        whole, body = mutated(answers[at], chance), field(mutated(answers[at][4:], chance))
        answers[at] = chance.choice([whole, body, body])
        file.write_bytes(answers[at])
        pending[:] = answers
        assert ssh_agent.choose_key("").sign(b"message") == key.sign(b"message")

    def serve() -> None:
        while True:
            with agent.accept()[0] as client, suppress(ConnectionError):
                client.recv(1024)
                client.sendall(pending.pop(0))

    pending: list[bytes] = []
    with (
        socket.socket(socket.AF_UNIX) as agent,
        ThreadPoolExecutor() as pool,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.chdir(file.parent)  # the path of a socket must be short
        patch.setenv(ssh_agent.SOCKET_VARIABLE, "agent")
        agent.bind("agent")
        agent.listen()
        pool.submit(serve)
        try:
            yield attempt
        finally:
            agent.shutdown(socket.SHUT_RDWR)


def token_uris(file: Path) -> Iterator[Attempt]:
    valid = [b"pkcs11:token=a%20b;object=ada;id=%01?module-path=/no/such/module.so"]
    yield lambda chance: Pkcs11Uri.parse(text_of(file, valid, chance))


PARSERS: dict[str, Callable[[Path], Iterator[Attempt]]] = {
    "csv": partial(imports, samples.tables),
    "xlsx": partial(imports, samples.workbooks),
    "parquet": partial(imports, samples.parquet_files),
    "graphs": partial(imports, samples.graphs),
    "archives": partial(imports, samples.archives),
    "connector": partial(settings, connector.load, samples.CONNECTOR),
    "webhooks": partial(settings, read_hooks, samples.WEBHOOKS),
    "sso": partial(settings, sso.read, samples.SSO),
    "public": partial(settings, public.read, samples.PUBLIC),
    "rules": rules,
    "filters": searches,
    "payloads": messages,
    "agent": agent_answers,
    "tokens": token_uris,
    "cases": partial(proofs, altered, lambda: [*dispute_files(), *repair_files().values()]),
    "totals": forged_cases,
    "records": partial(
        proofs, forged, lambda: [*files_of(repairs()), *files_of(story(2), each_transaction=False)]
    ),
}
_SLOW_TO_PREPARE = {"cases", "totals", "records", "filters", "graphs", "xlsx"}


@pytest.mark.parametrize(
    "name",
    [*(it for it in PARSERS if it not in _SLOW_TO_PREPARE), *only_full(sorted(_SLOW_TO_PREPARE))],
)
def test_a_mutated_input_is_read_or_refused_with_a_code(name: str, tmp_path: Path):
    outcomes, count = Counter[str](), by_length(20, endurance(full=1_000, soak=30_000))
    with contextmanager(PARSERS[name])(tmp_path / "input") as attempt:
        for number in range(count):
            try:
                outcomes[outcome_of(attempt, Random(f"{name} {number}"))] += 1
            except Exception as error:
                error.add_note(f"input {number} is in {tmp_path}")
                raise
    print(dict(outcomes))  # for pytest -rP
    assert outcomes["accepted"] < count


def columns(values: st.SearchStrategy, *kinds: pa.DataType) -> st.SearchStrategy[pa.Array]:
    rows = st.lists(values | st.none(), min_size=2, max_size=2)
    return st.builds(pa.array, rows, st.sampled_from(kinds))


_ZONES = (None, "UTC", "Pacific/Apia", "+23:59", "Nowhere", "a/" * 400 + "a")
_UNITS = ("s", "ms", "us", "ns")
_LONGS = st.integers(-(2**63), 2**63 - 1) | st.sampled_from([-62_135_596_800, 253_402_300_799])
_TIMES = (
    columns(_LONGS, *(pa.timestamp(unit, zone) for unit in _UNITS for zone in _ZONES))
    | columns(_LONGS, pa.int64(), pa.date64(), pa.time64("ns"), *map(pa.duration, _UNITS))
    | columns(st.integers(-(2**31), 2**31 - 1), pa.date32(), pa.time32("s"))
    | columns(st.floats(), pa.float64(), pa.float32(), pa.float16())
    | columns(st.datetimes().map(str) | st.sampled_from(TEXTS).filter(str.isprintable), pa.string())
)
_COLUMNS = (
    _TIMES
    | columns(st.integers(0, 2**64 - 1), pa.uint64())
    | columns(st.integers(-(10**70), 10**70), pa.decimal256(76, 0), pa.decimal256(76, 5))
    | columns(st.binary(max_size=4), pa.binary(), pa.large_binary(), pa.binary_view())
    | columns(st.text(max_size=4), pa.string_view(), pa.dictionary(pa.int8(), pa.string()))
)
_OPTIONS = st.fixed_dictionaries(
    {"twin": st.just("a"), "time": st.sampled_from([["t"], ["t", "x"]]), "number": st.just("y")},
    optional={
        "zone": st.sampled_from(_ZONES[1:4]),
        "time_format": st.sampled_from([*_UNITS, "excel", "dmy", "%Y"]),
    },
) | st.sampled_from([{"id": "t"}, {"id": "t", "text": "*"}, {"twin": "a", "zone": "Asia/Tokyo"}])


@pytest.mark.full
@examples(derandomize=True, phases=[Phase.generate], max_examples=endurance(full=500, soak=30_000))
@given(_TIMES, _COLUMNS, _COLUMNS, _OPTIONS)
def test_typed_columns_with_any_values_are_read_or_refused(t, x, y, options):
    table = pa.table({"t": t, "x": x, "y": y})
    outcome_of(lambda _: stage(table, TableMapping.of(options)), Random(0))


@pytest.mark.parametrize("read", [connector.load, read_hooks, sso.read, Profile.load])
@pytest.mark.parametrize("value", ["[" * 3_000, "9" * 5_000], ids=["nested", "digits"])
def test_toml_beyond_the_limits_of_python_is_invalid(read, value: str, tmp_path: Path):
    (file := tmp_path / "a.toml").write_text(f"a = {value}")
    file.chmod(0o600)
    with refused(Code.CONFIG_INVALID):
        read(file)


def test_a_zone_of_very_many_parts_is_unknown(tmp_path: Path):
    file, zone = tmp_path / "a", "a/" * 400 + "a"
    file.write_bytes(samples.CONNECTOR.replace(b"Europe/Berlin", zone.encode()))
    with pytest.raises(LedgerError, match="knows no zone"):
        connector.load(file)
    file.write_text("t,x\n2026-03-01 08:00,1\n")
    with pytest.raises(LedgerError, match="--zone takes a zone"):
        stage(file, TableMapping(twin="a", zone=zone))


@pytest.mark.parametrize("time", ["0001-01-01T00:00:00+23:59", "9999-12-31T23:59:59-23:59"])
def test_an_archived_sample_beyond_the_calendar_is_refused_alone(time: str, tmp_path: Path):
    members = unzipped(samples.archives()[0][0])
    first = b"1970-01-01T00:00:00.000001Z"
    members["samples.csv"] = members["samples.csv"].replace(first, time.encode())
    (file := tmp_path / "a.zip").write_bytes(zipped(members))
    with allow_implausible():
        staging = stage(file, TableMapping())
    assert (staging.sample_count, len([*staging.spool.refusals()])) == (2, 1)


def test_a_date_of_early_1970_can_be_allowed_but_seconds_are_no_microseconds(tmp_path: Path):
    (file := tmp_path / "a.csv").write_text("t,x\n1970-01-21T08:00Z,1\n1773520200,2\n")
    with allow_implausible():
        staging = stage(file, TableMapping(twin="a", time_format="us"))
    assert (staging.sample_count, len([*staging.spool.refusals()])) == (1, 1)


def test_a_short_year_that_can_only_come_first_needs_no_order(tmp_path: Path):
    (file := tmp_path / "a.csv").write_text("t,x\n99-03-01T08:00Z,1\n")
    assert read_file(file, twin="a").times == ["1999-03-01T08:00:00Z"]
    assert stage(file, TableMapping(twin="a", time_format="ymd")).sample_count == 1
