"""Says what an owner agrees to by accepting a rule of the second edition, or by buying a twin."""

from collections.abc import Iterator, Sequence

from twinledger.client.plans.consequences.cache import harmless
from twinledger.client.reading.best_effort import some
from twinledger.client.rule_text.explaining import protection_sentences
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.proofs.wording.phrases import listing
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.rule_pb2 import RuleDefinition


def coming_with(twin_id: str, count: int) -> str:
    """Returns `One rule comes with pack-7` or `2 rules come with pack-7`."""
    return f"{'One rule comes' if count == 1 else f'{count} rules come'} with {harmless(twin_id)}"


def sale_warning(twin_id: str, new_owner: str, versions: Sequence[str]) -> Finding:
    """Returns the warning for a transfer that some rules follow."""
    show = Step.SHOW_RULE.inline(rule=harmless(versions[0]))
    text = (
        f"{coming_with(twin_id, len(versions))}, and {harmless(new_owner)} agrees by signing:"
        f" {some(versions)}."
    )
    advised = f"{text} To read {'it' if len(versions) == 1 else 'the first'}: {show}"
    return Finding("RULE_FOLLOWS", advised, twin=twin_id, problem=text, rule=" ".join(versions))


def kept_content(twin_id: str, contents: Sequence[Content], buyer: str) -> Iterator[Finding]:
    """Yields a warning if a twin has private values or files that its buyer does not hold."""
    if kept := [it.path for it in contents if not it.erased and buyer not in it.present_holders]:
        text = f"Private values and files keep their readers, so {buyer} does not get {some(kept)}"
        text += f" with {twin_id}. To hand those over, share them before the transfer."
        yield Finding("CONTENT_STAYS", text, twin=twin_id)


def kept_series(twin_id: str, series: Sequence[str], buyer: str) -> Iterator[Finding]:
    """Yields what a sale does to a twin's private series, if it has any."""
    if series:
        text = (
            f"The private samples of {twin_id} so far ({some(series)}) keep their readers, and the"
            f" sale does not add {buyer}. New ones stay private: for {buyer} alone, unless it names"
            " readers or has made the model private. To hand over the past, export it."
        )
        yield Finding("SERIES_STAYS", text, twin=twin_id)


def commitments(definition: RuleDefinition, member: str) -> Iterator[str]:
    """Yields a sentence for each thing that an owner may not expect of a member's rule."""
    yield from obligations(definition, member)
    yield from mechanics(definition)


def obligations(definition: RuleDefinition, member: str) -> Iterator[str]:
    """Yields the commitments that limit an owner's rights."""
    terms = definition.second
    if terms.follows:
        yield (
            "It follows each twin to its new owner, whose admin or delegate must agree to it."
            " Disabling it does not free a twin that it has followed."
        )
    if terms.parties:
        parties = "all of " * (len(terms.parties) > 1) + listing(terms.parties)
        ends = ["disabling it", "accepting another version"]
        ends += [] if terms.follows else ["a transfer that ends it"]
        yield (
            f"An admin or delegate of {' and of '.join(terms.parties)} must agree to"
            f" {listing(ends)}. You can always retire a twin. It also ends when the consortium"
            f" removes {' or '.join(dict.fromkeys([member, parties]))}."
        )
    yield from protection_sentences(definition)


def mechanics(definition: RuleDefinition) -> Iterator[str]:
    """Yields the commitments that say how the rule works."""
    second = read_definition(definition).second
    if second is None:
        return
    if second.terms.binds:
        yield (
            "It stays with a twin that is migrated. It raises an alarm on a migration, when it"
            " fails, and when a relationship that it uses is removed."
        )
    if second.is_timed:
        yield (
            "It also fires for twins whose condition is true already. To fire on time, it needs"
            " some member's mirror to be running."
        )
    if any(it.set.each or it.send.each for it in definition.when.actions):
        yield (
            "One transaction reaches a few hundred related twins at most. For the rest, it needs"
            " some member's mirror to be running, and this version to stay accepted."
        )
