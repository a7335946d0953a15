"""Verify: gets a proof, checks it, and says in sentences what it proves and what it does not."""

import re
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from nicegui import ui

from twinledger.client.proofs import Proof
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.explorer import elements, words
from twinledger.mirror.explorer.elements import Tag
from twinledger.mirror.explorer.visit import Visit

_SENTENCES_MAX: Final = 6
_NAME_MAX: Final = 100


class Claim(NamedTuple):
    """Something on a page that can be proven.

    Attributes:
        subject: The page's words for it, such as `tank-1 level 6.68 m`.
        file_stem: The beginning of the name of its file.
        prove: Returns a checked proof that agrees with the page, or raises LedgerError.
        remark: How the page's figure follows from the proven ones, if it is not one of them.
    """

    subject: str
    file_stem: str
    prove: Callable[[], Awaitable[Proof]]
    remark: str = ""


def button(visit: Visit, claim: Claim, label: str = "Verify", classes: str = "button") -> Tag:
    """Adds a button that checks a claim and shows the result in a dialog."""
    return elements.button(
        label, lambda: _open(visit, claim), classes, aria_label=f"{label}: {claim.subject}"
    )


async def _open(visit: Visit, claim: Claim) -> None:
    # Not inside the button's list, which may be drawn anew while the dialog is open.
    with ui.context.client.content, ui.dialog() as dialog, elements.card(classes="proof"):
        body = Tag("div", "proof", aria_live="polite")
        with elements.line():
            elements.button("Close", dialog.close)
    dialog.props["aria-label"] = "Verification"
    dialog.on("hide", dialog.delete)
    dialog.open()
    await explain(visit, claim, body)


async def explain(visit: Visit, claim: Claim, box: Tag, *, brief: bool = False) -> None:
    """Checks a claim and fills a box with the result. `brief` is for a narrow card."""
    with box.clear():
        elements.loading("the proof, and checking it")
    try:
        proof = await claim.prove()
    except LedgerError as error:
        if not box.is_deleted:
            with box.clear():
                _failure(claim, error)
        return
    if not box.is_deleted:
        with box.clear():
            _proven(visit, claim, proof, brief=brief)


def _failure(claim: Claim, error: LedgerError) -> None:
    # Whatever is wrong with a proof has a code PROOF_...; other errors only kept it from coming.
    if error.code.startswith("PROOF_") or error.code is Code.ANSWER_UNPROVEN:
        Tag("h2", "failed", "NOT PROVEN")
        elements.line(claim.subject, "name")
        advice = "Do not rely on this value. Tell whoever runs this mirror."
        elements.alarm(error.message, f"{advice} ({error.code})", "failed")
    else:
        Tag("h2", text="Not checked")
        elements.line(claim.subject, "name")
        elements.line("No proof could be fetched, so this is neither proven nor refuted.")
        elements.problem(error)


def _proven(visit: Visit, claim: Claim, proof: Proof, *, brief: bool) -> None:
    proven = proof.proven
    with elements.line(classes="apart"):
        Tag("h2", "proven", "Proven")
        with elements.note("checked "):
            visit.age(words.now_us())
    elements.line(claim.subject, "name")
    main, signed, *others = proven.summary
    Tag("p", text=signed if brief else f"{main} {signed}")
    if not brief:
        for sentence in others[:_SENTENCES_MAX]:
            Tag("p", text=sentence)
    if claim.remark:
        Tag("p", text=claim.remark)
    first, *limits = proven.not_proven
    elements.note(f"Not proven: {first[0].lower()}{first[1:]}")
    with Tag("details"):
        Tag("summary", text="What else is not proven, and who signed")
        with Tag("ul", "note"):
            for limit in limits:
                Tag("li", text=limit)
        for member, signature in proven.signatures:
            elements.note(f"{member}: {signature}")
        elements.note(proven.quorum_sentence)
    _ways_on(claim, proof, whole=len(others) <= _SENTENCES_MAX)


def _ways_on(claim: Claim, proof: Proof, *, whole: bool) -> None:
    """Adds the two buttons: keep the file, or check it yourself."""
    file_name = re.sub(r"[^A-Za-z0-9._-]+", "-", claim.file_stem)[:_NAME_MAX] + ".proof"
    command = Step.VERIFY.command(proof_file=file_name, chain_id=proof.proven.chain_id.hex())

    def toggle() -> None:
        steps.set_visibility(not steps.visible)
        opener.set(aria_expanded=steps.visible)

    if not whole:
        elements.note("The file proves more than is shown here; checking it yourself prints all.")
    with elements.line(classes="beside"):
        elements.button("Save as file", lambda: ui.download.content(proof.raw, file_name))
        opener = elements.button("Check it yourself", toggle, aria_expanded=False)
    with elements.line(classes="stack close") as steps:
        elements.line("Save the file, and run this in its folder. It needs no network.")
        Tag("pre", text=command, tabindex=0)
        elements.note(
            "The long number is the ledger's chain id. To trust nobody, not even this mirror,"
            " compare it with the one that the companies gave you."
        )
    steps.set_visibility(False)
