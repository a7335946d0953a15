/** The plain sentences of a proof of a private series. The first one says if it is incomplete. */

import { DAY_US } from "../verify/series/days.js";
import {
  type CheckedFalseSeal,
  type CheckedSeries,
  countedTotals,
  type Gap,
} from "../verify/series/result.js";
import { day, moment, rounded } from "./formats.js";
import { grouping, name, names, partPhrase, plural, some, when } from "./phrases.js";
import { corrected, correctionSentences, figuresPhrase } from "./totals.js";

/** The beginning of the year 9999. A period without an end stops somewhere in that year. */
const OPEN_END_US = 253_370_764_800_000_000n;

export function* seriesSentences(claim: CheckedSeries): Generator<string> {
  yield mainSentence(claim);
  yield* claim.gaps.map((each) => `GAP: ${describeGap(each)}`);
  yield* sourceSentences(claim);
  yield claim.disclosed
    ? `The series is private, and whoever has this file can read ${entries(claim.disclosed)} in it.`
    : "The series is private. This file holds totals, and no list of samples.";
  yield* correctionSentences(countedTotals(claim));
}

/** Returns the figures, after a warning if they are not those of the whole period. */
export function mainSentence(claim: CheckedSeries): string {
  const [totals, time] = [countedTotals(claim), when(claim.header)];
  const figures = figuresPhrase(totals);
  const unproven = some(claim.unprovenRights.map(name));
  const conditions = [
    claim.seals.some((it) => it.vouchers.length <= 1) && "by the word of ONE company",
    unproven && `IF ${unproven} had the right to send this data`,
  ].filter(Boolean);
  const word = conditions.length ? `, ${conditions.join(" and ")},` : "";
  if (claim.complete)
    return `On ${time}${word} the ledger had recorded ${figures}. ${corrected(totals)}`;
  const verdict = claim.gaps.some(({ kind }) => kind === "disputed") ? "DISPUTED" : "INCOMPLETE";
  const warning = `this proof has ${plural(claim.gaps.length, "gap")}, so the true figures may differ`;
  const changes = totals.whole.corrections ? ` ${corrected(totals)}` : "";
  return `${verdict}: ${warning}. As of ${time} it counts ${figures.replace("exactly ", "")}.${changes}`;
}

/** Returns what is lacking, in a plain sentence. */
export function describeGap({ kind, fromUs, toUs, author, code, isMakersWord }: Gap): string {
  const dated = datedPhrase(fromUs, toUs);
  const data = author ? `Data that ${name(author)} sent` : "Data";
  const text = {
    private: `Any samples ${dated} that are for other readers are left out`,
    erased: `Samples ${dated} were erased, if there were any`,
    expired: `Any samples ${dated} have expired`,
    missing: `${data} is missing, and may hold samples or corrections ${dated}`,
    refused: `${data} was refused (${name(code)}), and may hold samples or corrections ${dated}`,
    disputed: `The seal of the samples ${dated} is DISPUTED by ${name(author)}`,
    public: `Any samples ${dated} that were recorded in public are not listed`,
  }[kind];
  return `${text}${isMakersWord ? "; only the proof's maker says so" : ""}.`;
}

function datedPhrase(fromUs: bigint, toUs: bigint): string {
  if (toUs >= OPEN_END_US) return fromUs > 0 ? `dated from ${moment(fromUs)} on` : "of any date";
  return `dated ${fromUs > 0 ? `from ${moment(fromUs)} until ` : ""}before ${moment(toUs)}`;
}

/** Yields who vouches for the seals, who sent the rest, and how much of it is public. */
export function* sourceSentences({
  seals,
  authors,
  unprovenRights,
  publicCount,
}: CheckedSeries): Generator<string> {
  const byWord = grouping(
    seals,
    ({ vouchers }) => (names(vouchers) || "NOBODY") + (vouchers.length === 1 ? " ALONE" : ""),
  );
  for (const [who, own] of byWord) {
    const days = plural(new Set(own.map((each) => each.day)).size, "sealed day");
    yield `The figures of ${days} are the word of ${who}.`;
  }
  if (authors.length) {
    const unproven = some(unprovenRights.map(name));
    const right = unproven && `that ${unproven} had the right to send it, and `;
    const word = `Only the proof's maker says ${right}that it fits the twin's model, if there is one.`;
    const advice =
      " To avoid this condition, ask the owner for a proof once it has sealed the data.";
    yield `The data that is not sealed was sent by ${some(authors.map(name))}. ${word}${unproven && advice}`;
  }
  if (publicCount) {
    yield `The figures include ${plural(publicCount, "sample")} from before the series was private.`;
  }
}

function entries(count: number): string {
  return plural(count, "sample or correction", "samples or corrections");
}

/** Returns what a case discloses of a private series. */
export function disclosureSentence(claim: CheckedSeries): string {
  const { series, whole } = countedTotals(claim);
  const totals = `its totals from ${moment(whole.fromUs)} to ${moment(whole.toUs)}`;
  return `Of the PRIVATE series ${name(series)}, its readers, ${totals}, and ${entries(claim.disclosed)} with their values.`;
}

export function* falseSealSentences(claim: CheckedFalseSeal): Generator<string> {
  const [{ fault }, series] = [claim, partPhrase(claim.id, claim.series)];
  const seal = `Seal ${claim.number} of ${day(claim.day * DAY_US)}, by ${name(claim.sealer)}, is FALSE`;
  if (fault.kind === "hour") {
    yield `${seal}: in the hour from ${moment(fault.fromUs)} it differs from what was sent for ${series}.`;
    const sides = { "The seal has": fault.sealed, "The writers sent": fault.sent };
    for (const [who, { count, sum, corrections }] of Object.entries(sides)) {
      const samples = `${plural(count, "sample")} with the sum ${rounded(sum)}`;
      yield `${who} ${samples}, and ${plural(corrections, "correction")}; all are in this file.`;
    }
  } else if (fault.kind === "day") {
    yield `${seal}: its totals of ${series} are not those of its own hours.`;
  } else yield `${seal}: it names other segments than the ledger recorded.`;
  yield `On ${when(claim.header)} it was the word of ${names(claim.vouchers) || "nobody"}.`;
}
