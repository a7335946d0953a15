/** The plain sentences for the totals of a series, and for their corrections. */

import type { BlockHeader, Correction, ProvenTotals, Totals } from "../verify/result.js";
import { grouped, moment, rounded } from "./formats.js";
import { forReason, names, ONLY_PUBLIC, partPhrase, plural, value, when } from "./phrases.js";

export function* totalsSentences(totals: ProvenTotals, header: BlockHeader): Generator<string> {
  yield `On ${when(header)}, ${ONLY_PUBLIC}, the ledger had recorded ${figuresPhrase(totals)}. ${corrected(totals)}`;
  yield* correctionSentences(totals);
}

export function* correctionSentences(totals: Pick<ProvenTotals, "corrections">): Generator<string> {
  for (const correction of totals.corrections) {
    const { blockTimeUs, authors } = correction.origin;
    yield `On ${moment(blockTimeUs)} ${names(authors)} ${correctionPhrase(correction)}.`;
  }
}

/** Returns `exactly 3 samples of pump-7's heat dated from ...: minimum 1.0, maximum ...`. */
export function figuresPhrase({ twinId, series, whole }: ProvenTotals): string {
  const samples = `${plural(whole.count, "sample")} of ${partPhrase(twinId, series)}`;
  const dated = `dated from ${moment(whole.fromUs)} until before ${moment(whole.toUs)}`;
  return `exactly ${samples} ${dated}${figures(whole)}`;
}

/** Returns the words that follow the authors of a correction. */
export function correctionPhrase({ changes, reason }: Correction): string {
  return `${changes.map(sampleChange).join("; and ")}, ${forReason(reason)}`;
}

function figures({ count, numbers, min, max, sum }: Totals): string {
  if (!numbers) return "";
  const part = numbers === count ? "" : `of the ${numbers} with numbers, `;
  const extremes = `minimum ${value(min)}, maximum ${value(max)}`;
  return `: ${part}${extremes}, sum ${rounded(sum)}, mean ${rounded(sum / Number(numbers))}`;
}

/** Returns the sentences on how many samples were corrected. */
export function corrected({ whole, notDetailed }: ProvenTotals): string {
  if (!whole.corrections) return "No sample was corrected.";
  const samples = plural(whole.corrections, "sample was", "samples were");
  const text = `${samples} CORRECTED or withdrawn, and these are the figures afterwards.`;
  return notDetailed
    ? `${text} This file has no details of ${grouped(notDetailed)} of them.`
    : text;
}

function sampleChange(change: Correction["changes"][number]): string {
  const sample = `the sample dated ${moment(change.timeUs)}`;
  if (change.withdrawn) return `withdrew ${sample}, which was ${value(change.old)}`;
  return `corrected ${sample} from ${value(change.old)} to ${value(change.new)}`;
}
