/** The sentence for a hand-over, a sale or a report in a file of evidence. */

import type { CustodyEntry } from "../verify/excursions/result.js";
import { moment } from "./formats.js";
import { name, names, wholeText } from "./phrases.js";

/** The singular and the plural. */
export const ENTRY_NOUNS = ["hand-over or report", "hand-overs or reports"] as const;

/** Returns who had the twin from when, who signed that, and what they noted. */
export function custodySentence(twinId: string, it: CustodyEntry): string {
  const [twin, giver, receiver] = [name(twinId), name(it.giver), name(it.receiver)];
  const since = `On ${moment(it.sinceUs)}`;
  const stated = `On ${moment(it.origin.observedAtUs ?? it.origin.blockTimeUs)}`;
  const text = {
    "hand-over": `${since} ${giver} handed ${twin} over to ${receiver}. Both signed.`,
    sale:
      giver === receiver
        ? `${since} ${giver} sold ${twin}, and kept it in its custody.`
        : `${since} ${twin} went from ${giver} to ${receiver} with a sale.`,
    "take-over": `${since} ${receiver} took ${twin} over from ${giver}, who did NOT sign. The owner signed instead.`,
    lost: `${stated} the owner REPORTED that ${giver} had lost ${twin}.`,
    unanswered: `${stated} the owner REPORTED that ${giver} did not answer.`,
  }[it.kind];
  return [
    text,
    it.container && `It went with ${name(it.container)}.`,
    it.note && `Note: ${wholeText(it.note)}.`,
    it.reservation && `${receiver} made the RESERVATION ${wholeText(it.reservation)}.`,
    it.photo && `Its photo, version ${it.photoVersion} of ${name(it.photo)}, is not in this file.`,
  ]
    .filter(Boolean)
    .join(" ");
}

/** Returns when and by whom an entry was recorded. */
export function recordingSentence({ origin }: CustodyEntry): string {
  return `Recorded on ${moment(origin.blockTimeUs)} (block ${origin.height}) by ${names(origin.authors)}.`;
}
