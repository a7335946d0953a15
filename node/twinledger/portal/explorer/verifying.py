"""Verify: gets a proof, checks it, and says in sentences what it proves and what it does not."""

from collections.abc import Callable
from functools import partial

from twinledger.client import Proof
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import without_escapes
from twinledger.mirror.past import jobs
from twinledger.portal.explorer import elements
from twinledger.portal.explorer.claims import CheckedProof, Claim
from twinledger.portal.explorer.dialogs import Dialog
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.web import verifier_page
from twinledger.portal.web.headers import file_name
from twinledger.system.files import html_verifier


def button(visit: Visit, claim: Claim, label: str = "", classes: str = "button") -> Tag:
    """Adds a button that checks a claim in a dialog. Without a label it is a small shield."""
    title = label or "Verify"
    action = partial(_open, visit, claim)
    names = {"aria_label": f"{title}: {claim.subject}", "title": title}
    return elements.button(label, action, classes if label else "button shield", **names)


async def _open(visit: Visit, claim: Claim) -> None:
    window = Dialog(visit.overlay, "Verification")
    box = window.body
    with box.clear():
        watcher = show_progress("the proof, and checking it", lambda: window.is_open)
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
            _proven(visit, claim, checked)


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


def _proven(visit: Visit, claim: Claim, checked: CheckedProof) -> None:
    proven = checked.proof.proven
    checked = checked.with_own_gaps()
    Tag("h2", *(("attention", "Proven in part") if checked.gap else ("name", "Proven")))
    before, stressed, after = claim.subject.rpartition(claim.stressed or claim.subject)
    if checked.gap:  # so the page's own sentence must not stand here
        Tag("p", "name", f"The proof does not show {checked.gap}.")
    else:
        with Tag("p", text=before):
            elements.text(stressed, "name")
            elements.text(after)
    main, signed, *_ = proven.overview
    # Only the proof's own sentence has a name's escape, which tells look-alikes apart.
    is_whole = claim.stressed and not (checked.gap or proven.overview[2:])
    is_enough = is_whole and without_escapes(main) == main
    for sentence in [signed] if is_enough else proven.overview:
        Tag("p", "exact", sentence)
    if checked.remark:
        Tag("p", text=checked.remark)
    elements.note("That shows who recorded what, not that it is true or that all is well.")
    for limit in claim.limits:
        elements.note(f"Not proven: {limit[0].lower()}{limit[1:]}")
    with elements.details("What is not proven, and who signed"):
        if is_enough:
            Tag("p", "note exact", main)
        elements.bullets(proven.not_proven, "note")
        for member, signature in proven.signatures:
            elements.note(f"{member}: {signature}")
        elements.note(proven.quorum_sentence)
    _own_check(checked.proof)
    if proven.overview != proven.summary:
        elements.note("The file proves more than is visible here; the verifier shows all.")
    name = file_name(claim.file_stem, "proof")
    raw = checked.proof.raw
    with elements.line():
        elements.button("Save as file", lambda: visit.download(raw, name))


def _own_check(proof: Proof) -> None:
    with elements.details("Check it yourself"), elements.line(classes="stack close"):
        with Tag("p", text="Save the file. Give it and this chain id to "):
            elements.link("the verifier for browsers", verifier_page.PATH, target="_blank")
            elements.text(", which you can ")
            elements.link("save and pass on", verifier_page.PATH, download=html_verifier.FILE_NAME)
            elements.text(". It needs no network.")
        Tag("pre", text=proof.proven.chain_id.hex(), tabindex=0)
        elements.note(
            "To trust nobody, not even this mirror, compare the chain id with the one that the"
            " companies gave you."
        )
