"""Says what an owner agrees to by accepting a rule, or by buying a twin that the rule follows."""

from collections.abc import Iterator
from typing import Final

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import listing
from twinledger.core.twins.models.naming import is_free_label
from twinledger.core.twins.rules.definitions import ALARMS, PROTECTABLE, READINGS, RESULTS, SETTINGS
from twinledger.core.twins.rules.printing import print_path
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.rule_pb2 import RuleDefinition

REFUSED_TWINS: Final = (
    "The refused twins are listed on the twin's page in a mirror's explorer, and by its REST API at"
    " /firings?failed=true. They are not tried again by themselves. Once the cause is removed, an"
    " admin of the twin's owner or of the rule's member can trigger the rule to retry them. That"
    " needs protocol 3; otherwise make the condition false and true again, which acts on all anew"
)
_PROTECTED: Final = {
    READINGS: "Correcting or erasing {parts} {needs}. So does a late sample, except from a party's"
    " device.",
    SETTINGS: "Any change of {parts} {needs}.",
    RESULTS: "Once it has set {parts}, changing or deleting that {needs}.",
    ALARMS: "Closing the alarm {parts} {needs}.",
}


def coming_with(twin: str, count: int) -> str:
    """Returns `One rule comes with pack-7` or `2 rules come with pack-7`."""
    return f"{'One rule comes' if count == 1 else f'{count} rules come'} with {twin}"


def scope_text(definition: RuleDefinition) -> str:
    """Returns the twins that a rule is for, such as `twin ID`, `label NAME` or `model ID`."""
    if definition.twin_id:
        return printable(f"twin {definition.twin_id}")
    kind = "label" if is_free_label(definition.model) else "model"
    subtypes = " and subtypes" if definition.second.subtypes else ""
    return printable(f"{kind} {definition.model}{subtypes}")


def idle_text(definition: RuleDefinition) -> str:
    """Says that a rule binds none of the reader's twins."""
    scope = scope_text(definition)
    twin = scope if definition.twin_id else f"twin of the {scope}"
    return f"Your company owns no active {twin}, so it does nothing yet."


def acts_on_each(definition: RuleDefinition) -> bool:
    """Returns whether a rule has an action on each related twin."""
    return any(action.set.each or action.send.each for action in definition.when.actions)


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
        parties = listing(terms.parties)
        if len(terms.parties) > 1:
            parties = f"all of {parties}"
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
    if acts_on_each(definition):
        yield (
            "One transaction reaches a few hundred related twins at most. For the rest, it needs"
            " some member's mirror to be running, and this version to stay accepted."
        )


def protection_sentences(definition: RuleDefinition) -> Iterator[str]:
    """Yields the meaning of `protects` and `writes without a grant`."""
    second = definition.second
    if not second.protects and not second.writes_without_grant:
        return
    try:
        rule = read_definition(definition)
    except LedgerError:  # its check reports that
        return
    parts = {word: ", ".join(map(print_path, rule.protectable(word))) for word in PROTECTABLE}
    needs = f"needs the consent of {' and '.join(second.parties)}"
    for word in PROTECTABLE:
        if word in second.protects and parts[word]:
            yield _PROTECTED[word].format(parts=parts[word], needs=needs)
    if second.writes_without_grant:
        yield (
            f"It sets {parts[RESULTS]} without a grant, and no denial stops that. Nobody else"
            " gains a right."
        )
    if second.parties and second.writes_without_grant:
        yield f"A migration, or a sign-off that would stop those writes, {needs}."
    elif any(parts[word] for word in second.protects if word != ALARMS):
        yield f"A migration {needs}."
