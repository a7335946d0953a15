"""A rule's terms as a summary and as full text, and the button that accepts the rule."""

from collections.abc import Iterator
from functools import partial
from typing import Final

from twinledger.client.rule_text import parse_rule
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.proofs.wording.phrases import capital, listing
from twinledger.core.twins.rules.definitions import ALARMS, Action, ActionKind
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.mirror.reading.rules import RuleVersion
from twinledger.portal.explorer import elements, listings, words
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.signing.actions import agreements
from twinledger.portal.web.principals import can_sign

_SENTENCE_MAX: Final = 1_000


def name(version_id: str) -> str:
    """Returns `Maker's rule “cold”` for `maker/cold@1`."""
    member, _, own = version_id.partition("@")[0].partition("/")
    return f"{capital(member)}'s rule “{own}”"


def link(version_id: str, classes: str = "", twin: str = "") -> Tag:
    """Adds a version's `name` as a link to it, with one twin's firings if one is given."""
    return elements.link(name(version_id), elements.rule_address(version_id, twin=twin), classes)


def gist(version: RuleVersion, explanation: tuple[str, ...]) -> str:
    """Returns what a version does, and every term that takes a right from a twin's owner."""
    sentences = [shortened(_behaviour(version, explanation), _SENTENCE_MAX)]
    if version.parties:
        kept = [f"its {protected}" for protected in version.protects]
        if version.writes_without_grant or {*version.protects} - {ALARMS}:
            kept.append("the twin's model")
        protected = f", or changing {listing(kept)}," if kept else ""
        parties = listing(map(capital, version.parties))
        sentences.append(f"Ending it{protected} needs {parties}'s consent.")
    else:
        sentences.append("You can end it alone.")
    if version.writes_without_grant:
        sentences.append("While it applies, you cannot block its changes.")
    return " ".join(sentences)


def _behaviour(version: RuleVersion, explanation: tuple[str, ...]) -> str:
    if explanation and version.kind != "when":
        return explanation[1]  # the first says to which twins it applies
    try:
        rule = read_definition(parse_rule(version.text))
    except LedgerError:  # a node accepts some trees that the checker does not
        rule = None
    if rule is None or not rule.actions:
        return "What it does cannot be put into words, so read its text."
    watched = [f"reads {listing(map(words.key, rule.watched_paths))}"] if rule.watched_paths else []
    actions = dict.fromkeys(sentence for action in rule.actions for sentence in _action(action))
    return f"It {listing([*watched, *actions])}."


def _action(action: Action) -> Iterator[str]:
    related = " related twins" if action.relationship else ""
    match action.kind:
        case ActionKind.RAISE:
            yield "raises alarms"
        case ActionKind.CREATE:
            yield "creates twins"
        case ActionKind.SEND:
            yield f"sends the command {action.name}{related and f' to{related}'}"
        case ActionKind.SET:
            keys = listing(words.key(key) for key, _ in action.assignments)
            yield f"sets {keys}{related and f' on{related}'}"


def text_and_sentences(version: RuleVersion, explanation: tuple[str, ...]) -> None:
    """Adds a version's text, and below it the sentences that explain it."""
    listings.block(version.text)
    elements.bullets(shortened(sentence, _SENTENCE_MAX) for sentence in explanation)


def accept_button(visit: Visit, version: RuleVersion, explanation: tuple[str, ...]) -> None:
    """Adds Accept, if the mirror signs for this visit."""

    def details() -> None:
        twins = version.twin_id or "one twin"
        if version.model is not None:
            twins = f"every {words.model(version.model)} of your company"
            if version.subtypes:
                twins += ", with subtypes"
        elements.line(f"It binds {twins}, in place of any earlier form of this rule.")
        if version.follows:
            elements.line("It stays with a twin that gets a new owner.")
        elements.line(gist(version, explanation))

    async def accept() -> None:
        action = agreements.accept_rule(version.id, grant_writes=version.writes_without_grant)
        title = f"Accept {name(version.id)}?"
        whole = partial(text_and_sentences, version, explanation)
        await confirm(visit, title, action, verb="Accept", details=details, folded=whole)

    if can_sign(visit.request):
        with elements.line(classes="beside"):
            elements.button("Accept…", accept, "button primary")
