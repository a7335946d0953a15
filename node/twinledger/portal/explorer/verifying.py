"""Verify: gets a proof, checks it, and says in sentences what it proves and what it does not."""

from collections.abc import Callable
from typing import Final

from twinledger.client import Proof
from twinledger.files import html_verifier
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.past import jobs
from twinledger.portal.explorer import elements, words
from twinledger.portal.explorer.claims import Checked, Claim
from twinledger.portal.explorer.dialogs import Dialog
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.web import verifier_page
from twinledger.portal.web.headers import file_name
from twinledger.proofs.wording.phrases import without_escapes

_LIMITS_STATED: Final = 2


def button(visit: Visit, claim: Claim, label: str = "Verify", classes: str = "button") -> Tag:
    """Adds a button that checks a claim and shows the result in a dialog."""
    return elements.button(
        label, lambda: _open(visit, claim), classes, aria_label=f"{label}: {claim.subject}"
    )


async def _open(visit: Visit, claim: Claim) -> None:
    window = Dialog(visit.overlay, "Verification")
    await explain(visit, claim, window.body, is_open=lambda: window.is_open)


async def explain(
    visit: Visit,
    claim: Claim,
    box: Tag,
    *,
    brief: bool = False,
    is_open: Callable[[], bool] = lambda: True,
) -> None:
    """Checks a claim and fills a box with the result. `brief` is for a narrow card."""
    with box.clear():
        watcher = show_progress("the proof, and checking it", is_open)
    try:
        with jobs.watched(watcher):
            checked = await claim.check()
    except LedgerError as error:
        if not box.is_deleted:
            with box.clear():
                _failure(claim, error)
        return
    visit.log("read", file=file_name(claim.file_stem, "proof"))
    if not box.is_deleted:
        with box.clear():
            _proven(visit, claim, checked, brief=brief)


def show_progress(subject: str, is_open: Callable[[], bool]) -> jobs.Watcher:
    """Adds a line that says what is loading. Returns the watcher that shows a job's progress there.

    The watcher ends the job once the line is gone, or its dialog is closed.
    """
    line = elements.loading(subject)
    bar = Tag("progress", "job", aria_label="Progress")
    bar.set_visibility(False)

    async def watch(stage: jobs.Stage) -> None:
        if line.is_deleted or not is_open():
            raise LedgerError(Code.STOPPING, "nobody waits for this proof any more")
        line.write(f"{stage.name}…")  # without the count, which a screen reader would repeat
        bar.set(value=stage.fraction)
        bar.set_visibility(True)

    return watch


def _failure(claim: Claim, error: LedgerError) -> None:
    # Whatever is wrong with a proof has a code PROOF_...; other errors only kept it from coming.
    if error.code.startswith("PROOF_") or error.code is Code.ANSWER_UNPROVEN:
        Tag("h2", "failed", "NOT PROVEN")
        elements.line(claim.subject, "value")
        advice = "Do not rely on this value. Tell whoever runs this mirror."
        elements.alarm(error.message, f"{advice} ({error.code})", "failed")
    else:
        Tag("h2", text="Not checked")
        elements.line(claim.subject, "value")
        elements.line("No proof could be fetched, so this is neither proven nor refuted.")
        if error.code is Code.CONNECTION_LOST:  # its next step is for those who send transactions
            elements.alarm("The mirror's node does not answer.", "Try again when it is back.")
        else:
            elements.problem(error)


def _proven(visit: Visit, claim: Claim, checked: Checked, *, brief: bool) -> None:
    proven, checked = checked.proof.proven, checked.with_own_gaps()
    with elements.line(classes="apart"):
        Tag("h2", *(("attention", "Proven in part") if checked.gap else ("proven", "Proven")))
        with elements.note("checked "):
            visit.age(words.now_us())
    overview = proven.overview
    main, signed, *_ = overview
    before, stressed, after = claim.subject.rpartition(claim.stressed or claim.subject)
    if checked.gap:  # so the page's own sentence must not stand here
        Tag("p", "name", f"The proof does not show {checked.gap}.")
    else:
        with Tag("p", text=before):
            elements.text(stressed, "name")
            elements.text(after)
    # Only the proof's own sentence has a name's escape, which tells look-alikes apart.
    brief_enough = brief and not checked.gap and without_escapes(main) == main
    sentences = [signed] if brief_enough else overview
    for sentence in sentences:  # apart, or "version 6." and "4 of the 4" would read as 6.4
        Tag("p", "exact", sentence)
    if checked.remark:
        Tag("p", text=checked.remark)
    stated = 1 if brief else _LIMITS_STATED
    with elements.line():
        for limit in (*proven.not_proven[:stated], *claim.limits):
            elements.note(f"Not proven: {limit[0].lower()}{limit[1:]}")
    with elements.details("What else is not proven, and who signed"):
        with Tag("ul", "note"):
            for limit in proven.not_proven[stated:]:
                Tag("li", text=limit)
        for member, signature in proven.signatures:
            elements.note(f"{member}: {signature}")
        elements.note(proven.quorum_sentence)
    _next_steps(visit, claim, checked.proof, whole=brief or overview == proven.summary)


def _next_steps(visit: Visit, claim: Claim, proof: Proof, *, whole: bool) -> None:
    """Adds the two buttons: keep the file, or check it yourself."""
    name = file_name(claim.file_stem, "proof")
    command = Step.VERIFY.command(proof_file=name, chain_id=proof.proven.chain_id.hex())

    def toggle() -> None:
        steps.set_visibility(not steps.visible)
        opener.set(aria_expanded=steps.visible)

    if not whole:
        elements.note("The file proves more than is visible here; checking it yourself prints all.")
    with elements.line(classes="beside"):
        elements.button("Save as file", lambda: visit.download(proof.raw, name))
        opener = elements.button("Check it yourself", toggle, aria_expanded=False)
    with elements.line(classes="stack close") as steps:
        with Tag("p", text="Save the file. Give it and the chain id to "):
            elements.link("the verifier for browsers", verifier_page.PATH, target="_blank")
            elements.text(", which you can ")
            elements.link("save and pass on", verifier_page.PATH, download=html_verifier.FILE_NAME)
            elements.text(". Or run this in its folder. Neither needs a network.")
        Tag("pre", text=command, tabindex=0)
        elements.note(
            "The long number is the ledger's chain id. To trust nobody, not even this mirror,"
            " compare it with the one that the companies gave you."
        )
    steps.set_visibility(False)
