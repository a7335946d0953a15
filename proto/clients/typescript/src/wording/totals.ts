/** The plain sentences for the totals of a series, and for their corrections. */

import type { BlockHeader, Correction, ProvenTotals, Totals } from "../verify/result.js";
import { grouped, moment, rounded } from "./formats.js";
import { forReason, names, partPhrase, plural, value, when } from "./phrases.js";

export function* totalsSentences(totals: ProvenTotals, header: BlockHeader): Generator<string> {
  const { whole } = totals;
  const samples = `${plural(whole.count, "sample")} of ${partPhrase(totals.twinId, totals.series)}`;
  const dated = `dated from ${moment(whole.fromUs)} until before ${moment(whole.toUs)}`;
  const recorded = `the ledger had recorded exactly ${samples} ${dated}${figures(whole)}`;
  yield `On ${when(header)} ${recorded}. ${corrected(totals)}`;
  for (const { origin, changes, reason } of totals.corrections) {
    const who = `On ${moment(origin.blockTimeUs)} ${names(origin.authors)}`;
    yield `${who} ${changes.map(sampleChange).join("; and ")}, ${forReason(reason)}.`;
  }
}

function figures({ count, numbers, min, max, sum }: Totals): string {
  if (!numbers) return "";
  const part = numbers === count ? "" : `of the ${numbers} with numbers, `;
  const extremes = `minimum ${value(min)}, maximum ${value(max)}`;
  return `: ${part}${extremes}, sum ${rounded(sum)}, mean ${rounded(sum / Number(numbers))}`;
}

function corrected({ whole, notDetailed }: ProvenTotals): string {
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
