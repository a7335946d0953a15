"""Warns of what comes with a twin that is sold, and of what stays behind."""

from collections.abc import Iterator, Sequence

from twinledger.client.plans.consequences.cache import escape_untrusted
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.proofs.wording.rule_terms import coming_with
from twinledger.core.twins.content.records import Content


def sale_warning(twin_id: str, new_owner: str, versions: Sequence[str]) -> Finding:
    """Returns the warning for a transfer in which the rules `versions` follow the twin."""
    show = Step.SHOW_RULE.inline(rule=escape_untrusted(versions[0]))
    coming = coming_with(escape_untrusted(twin_id), len(versions))
    text = (
        f"{coming}, and {escape_untrusted(new_owner)} agrees by signing:"
        f" {abbreviated_list(versions)}."
    )
    advised = f"{text} To read {'it' if len(versions) == 1 else 'the first'}: {show}"
    return Finding("RULE_FOLLOWS", advised, twin=twin_id, problem=text, rule=" ".join(versions))


def kept_content(twin_id: str, contents: Sequence[Content], buyer: str) -> Iterator[Finding]:
    """Yields a warning if a twin has private values or files that its buyer does not hold."""
    if kept := [
        content.path
        for content in contents
        if not content.erased and buyer not in content.present_holders
    ]:
        text = (
            f"Private values and files keep their readers, so {buyer} does not get"
            f" {abbreviated_list(kept)} with {twin_id}. To hand those over, share them before the"
            " transfer."
        )
        yield Finding("CONTENT_STAYS", text, twin=twin_id)


def kept_series(twin_id: str, series: Sequence[str], buyer: str) -> Iterator[Finding]:
    """Yields what a sale does to a twin's private series, if it has any."""
    if series:
        text = (
            f"The private samples of {twin_id} so far ({abbreviated_list(series)}) keep their"
            f" readers, and the sale does not add {buyer}. New ones stay private: for {buyer}"
            " alone, unless it names readers or has made the model private. To hand over the"
            " past, export it."
        )
        yield Finding("SERIES_STAYS", text, twin=twin_id)
