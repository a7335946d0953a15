"""The sentence for a hand-over, a sale or a report in a file of evidence."""

from __future__ import annotations

from twinledger.proofs.wording.phrases import moment, name, names, whole_text
from twinledger.twins.custody import CustodyEntry, CustodyKind


def custody_sentence(twin_id: str, it: CustodyEntry) -> str:
    """Returns who had the twin from when, who signed that, and what they noted."""
    twin, giver, receiver = name(twin_id), name(it.giver), name(it.receiver)
    since, stated = (f"On {moment(us)}" for us in (it.since_us, it.origin.effective_time_us))
    text = {
        CustodyKind.HAND_OVER: f"{since} {giver} handed {twin} over to {receiver}. Both signed.",
        CustodyKind.SALE: f"{since} {twin} went from {giver} to {receiver} with a sale.",
        CustodyKind.TAKE_OVER: f"{since} {receiver} took {twin} over from {giver}, who did NOT"
        " sign. The owner signed instead.",
        CustodyKind.LOST: f"{stated} the owner REPORTED that {giver} had lost {twin}.",
        CustodyKind.UNANSWERED: f"{stated} the owner REPORTED that {giver} did not answer.",
    }[it.kind]
    if it.kind is CustodyKind.SALE and giver == receiver:
        text = f"{since} {giver} sold {twin}, and kept it in its custody."
    if it.container:
        text += f" It went with {name(it.container)}."
    if it.note:
        text += f" Note: {whole_text(it.note)}."
    if it.reservation:
        text += f" {receiver} made the RESERVATION {whole_text(it.reservation)}."
    if it.photo:
        text += f" Its photo, version {it.photo_version} of {name(it.photo)}, is not in this file."
    return text


def recording_sentence(it: CustodyEntry) -> str:
    """Returns when and by whom an entry was recorded."""
    when = f"{moment(it.origin.block_time_us)} (block {it.origin.height})"
    return f"Recorded on {when} by {names(it.origin.authors)}."
