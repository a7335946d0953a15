/**
 * The answer of the evidence for an alarm: when, how long and with whom, in at most 53 words.
 *
 * It has four lengths, and the longest that fits is taken. Each has every warning. If none
 * fits, the answer counts the warnings, and they follow it.
 */

import { natural } from "../core/bytes.js";
import { memberOf, partition } from "../core/names.js";
import { SERIES } from "../verify/excursions/clause.js";
import {
  begun,
  custodiansOf,
  GAP_US,
  greatest,
  least,
  legAt,
  lengthOf,
  sharesOf,
  sum,
  worst,
} from "../verify/excursions/episodes.js";
import { insertions } from "../verify/excursions/insertions.js";
import {
  type CheckedExcursion,
  type Episode,
  type Figures,
  isOnlyWithheld,
  type Leg,
  leading,
  type Share,
} from "../verify/excursions/result.js";
import { DAY_US } from "../verify/series/days.js";
import { minutes, pathText } from "./clauses.js";
import { day, grouped, moment } from "./formats.js";
import { name, plural, some, value } from "./phrases.js";

/** The page adds the verdict and its buttons. */
const WORDS_MAX = 53;
const SHARES_MAX = 4;

type Length = "full" | "summed" | "terse";
/** The length of the figures, and whether the warnings are terse. */
const FORMS = [
  ["full", false],
  ["summed", false],
  ["summed", true],
  ["terse", true],
] as const;

/** Returns the text of the first screen, and then the warnings that did not fit into it. */
export function answer(it: CheckedExcursion): string[] {
  for (const [length, isTerse] of FORMS) {
    const text = [...sentences(it, length), ...warnings(it, isTerse), asOf(it)].join(" ");
    if (text.split(" ").length <= WORDS_MAX) return [text];
  }
  const all = [...warnings(it, false)];
  const counted = `See ${plural(all.length, "WARNING", "WARNINGS")} below.`;
  const text = [...sentences(it, "terse"), counted, asOf(it)].join(" ");
  return [text, ...all.map((each) => `WARNING: ${each}`)];
}

/** Returns the date of the state: a hand-over or a correction may have been recorded since. */
function asOf(it: CheckedExcursion): string {
  const [{ timeUs }, [first]] = [it.header, leading(it).excursions];
  const isSameDay = first && first.startUs / DAY_US === timeUs / DAY_US;
  return isSameDay ? `As of ${clock(timeUs)} that day.` : `As of ${day(timeUs)}.`;
}

/** Returns the times of the readings that have a value, ascending. */
export function timesOf({ readings }: CheckedExcursion): bigint[] {
  return readings.current.flatMap((it) => (it.value === null ? [] : it.timeUs)).sort(natural);
}

/** Returns `above 8`, if the clause is that simple. */
function statePhrase({ clause: { node }, judge }: CheckedExcursion): string {
  const [limits, parts] = [judge?.limits ?? [], node.name === "||" ? node.arguments : [node]];
  if (!limits.length) return "in alarm";
  const isPlain = limits.length === parts.length && parts.every((it) => /^[<>]/.test(it.name));
  if (!isPlain || parts.length > 2) return "out of range";
  return limits
    .map(
      (it) =>
        `${it.isInclusive ? "at or " : ""}${it.sign > 0 ? "above" : "below"} ${value(it.number)}`,
    )
    .join(" or ");
}

function* sentences(it: CheckedExcursion, length: Length): Generator<string> {
  const figures = leading(it);
  const [[first], [share]] = [figures.excursions, figures.shares];
  if (!it.judge) yield "The SENDER'S WORD, not computed:";
  if (first && share) {
    yield extent(it, figures, first, length);
    yield* custodians(figures, first, share, length);
  } else yield noExcursion(it);
  yield* shorterSpells(it, figures, length);
  if (it.recorded) yield correction(it, length);
}

/** The value that holds at the period's beginning is not in the file, so it claims less. */
function noExcursion(it: CheckedExcursion): string {
  const [firstUs] = timesOf(it);
  const period = `from ${dated(firstUs ?? it.readings.fromUs)} to ${dated(it.readings.toUs)} UTC`;
  if (it.judge && firstUs === undefined)
    return `The file has NO reading of ${subject(it)} ${period}.`;
  return `${subject(it)} had no excursion ${period}, in ${plural(it.readings.current.length, "reading")}.`;
}

function subject({ id, judge }: CheckedExcursion): string {
  return judge ? `${name(id)}'s ${name(judge.path.slice(SERIES.length))}` : name(id);
}

function extent(it: CheckedExcursion, figures: Figures, first: Episode, length: Length): string {
  const [{ startUs, untilUs, isOpen }, count] = [first, figures.excursions.length];
  const total = `${minutes(figures.heldUs)}${count > 1 ? " in all" : ""}${peakPhrase(figures)}`;
  if (length === "terse") return `From ${dated(startUs)} UTC: ${total}.`;
  let when = `from ${clock(startUs)} UTC on ${day(startUs)}`;
  if (count > 1) when = `in ${grouped(count)} excursions ${when}`;
  else if (!isOpen) when += ` until ${time(untilUs, startUs)}`;
  const opening = figures === it.recorded ? "As first recorded, " : "";
  const atLeast = isOpen && count === 1 ? "at least " : "";
  return `${opening}${subject(it)} was ${statePhrase(it)} ${when}: ${atLeast}${total}.`;
}

function peakPhrase({ peak }: Figures): string {
  return peak === null ? "" : `, peak ${value(peak)}`;
}

function* custodians(
  figures: Figures,
  { isCutBefore }: Episode,
  first: Share,
  length: Length,
): Generator<string> {
  const { shares, byCustodian } = figures;
  if (byCustodian.size === 1 && !isCutBefore) yield `${holder(first.leg)} had it the whole time.`;
  else if (length === "full" && shares.length <= SHARES_MAX) {
    const begins = isCutBefore ? "The file first shows it" : "It began";
    yield `${begins} with ${holder(first.leg)}: ${minutes(first.heldUs)}.`;
    yield* shares.slice(1).map((each) => shareSentence(each, first.fromUs));
  } else {
    yield `${isCutBefore ? "First shown" : "It began"} with ${name(first.leg.custodian)}.`;
    yield `${totals(byCustodian, length === "terse" ? 2 : 3)}.`;
  }
}

/** A few good readings cut an excursion into such spells, so they are always named. */
function* shorterSpells(it: CheckedExcursion, figures: Figures, length: Length): Generator<string> {
  const { shorter, excursions } = figures;
  const totalUs = sum(shorter.map(lengthOf));
  const peak = it.judge && worst(it.judge, [figures.peak, ...shorter.map((each) => each.peak)]);
  const isWorse = peak !== null && peak !== figures.peak;
  if (!shorter.length) return;
  let text = isWorse ? `, peak ${value(peak)}` : "";
  if (length === "terse") {
    yield `Shorter spells: ${minutes(totalUs)}${text}.`;
    return;
  }
  const heldUs = custodiansOf(shorter.flatMap((each) => sharesOf(each, it.legs)));
  const worstOnes = shorter.filter((each) => each.peak === peak);
  const atPeak = custodiansOf(worstOnes.flatMap((each) => sharesOf(each, it.legs)));
  if (isWorse && atPeak.size < heldUs.size)
    text += ` with ${some([...atPeak.keys()].map(name), 2)}`;
  const opening = excursions.length
    ? `Also ${plural(shorter.length, "shorter spell")}`
    : `Too short for the clause, ${plural(shorter.length, "spell")}`;
  yield `${opening}: ${totals(heldUs, 2)}${text}.`;
}

function holder({ custodian, kind }: Leg): string {
  return name(custodian) + (kind === "owner" ? " (the owner)" : "");
}

function shareSentence({ leg, fromUs, heldUs, isStart }: Share, firstUs: bigint): string {
  const [when, held] = [time(fromUs, firstUs), minutes(heldUs)];
  if (isStart) return `It began again at ${when} with ${holder(leg)}: ${held}.`;
  const verb = leg.kind === "owner" || leg.kind === "sale" ? "bought it" : "took over";
  return `${name(leg.custodian)} ${verb} at ${when}: ${held}.`;
}

/** If not all can be named, the largest are. */
function totals(byCustodian: ReadonlyMap<string, bigint>, most: number): string {
  const all = [...byCustodian];
  if (all.length > most) all.sort((one, other) => natural(other[1], one[1]));
  return some(
    all.map(([who, us]) => `${name(who)} ${minutes(us)}`),
    most,
  );
}

function correction(it: CheckedExcursion, length: Length): string {
  const [{ corrections }, { current }] = [it.readings, it];
  const members = new Set(corrections.flatMap(({ origin }) => origin.authors.map(memberOf)));
  const who = some([...members].map(name), 2);
  const count = plural(corrections.flatMap((each) => each.changes).length, "reading");
  if (leading(it) === current) {
    return length === "terse" ? "CORRECTED." : `That is only since ${who} CORRECTED ${count}.`;
  }
  const before = leading(it);
  const isSame =
    current.byCustodian.size === before.byCustodian.size &&
    [...current.byCustodian].every(([each, us]) => before.byCustodian.get(each) === us);
  if (isSame && current.peak !== null && current.peak !== before.peak) {
    const peak = `the peak to ${value(current.peak)}`;
    return length === "terse" ? `CORRECTED: ${peak}.` : `${who} CORRECTED ${peak}.`;
  }
  if (length === "terse") return `CORRECTED to ${minutes(current.heldUs)}.`;
  const left = current.excursions.length
    ? totals(current.byCustodian, 2) + (length === "full" ? peakPhrase(current) : "")
    : "no excursion";
  return `${who} CORRECTED ${count}, leaving ${left}.`;
}

/** Yields only what could change who is named, or for how long. */
function* warnings(it: CheckedExcursion, isTerse: boolean): Generator<string> {
  yield* custodyWarnings(it, isTerse);
  yield* readingWarnings(it, isTerse);
  yield* insertionWarning(it, isTerse);
  yield* clauseWarnings(it, isTerse);
}

function* custodyWarnings(it: CheckedExcursion, isTerse: boolean): Generator<string> {
  const legs = [...leading(it).shares, ...it.current.shares].map((each) => each.leg);
  const givers = new Set([
    ...legs.flatMap((each) => (each.kind === "take-over" ? each.giver : [])),
    ...legs.flatMap((each) => (each.isTaken ? each.custodian : [])),
  ]);
  if (givers.size) {
    const who = some([...givers].map(name), 1);
    yield isTerse ? "A take-over is UNSIGNED." : `${who} did NOT sign the take-over.`;
  }
  if (!legs.every((each) => each.isProven)) {
    yield isTerse ? "Owner UNCONFIRMED." : "Who owned it is the SENDER'S WORD.";
  }
}

function* readingWarnings(it: CheckedExcursion, isTerse: boolean): Generator<string> {
  const [{ excursions, shares }, [firstUs]] = [leading(it), timesOf(it)];
  const every = [...excursions, ...it.current.excursions];
  if (every.some((each) => each.isCutBefore)) {
    yield `It may have begun EARLIER${isTerse ? "" : " than this file shows"}.`;
  }
  if (every.some((each) => each.isOpen)) {
    const still = `It was still ${statePhrase(it)} at the last reading: `;
    yield `${it.judge && !isTerse ? still : ""}NO END is shown.`;
  }
  const [first] = excursions;
  if (first && first.previousUs !== null && first.startUs - first.previousUs > GAP_US) {
    const before = it.legs[legAt(it.legs, first.previousUs)]?.custodian ?? "";
    const when = isTerse ? "" : ` at ${time(first.previousUs, first.startUs)},`;
    if (before !== shares[0]?.leg.custodian)
      yield `The last good reading was${when} with ${name(before)}.`;
  }
  const gapUs = first ? sum(shares.map((each) => each.gapUs)) : unreadUs(it);
  if (gapUs) yield `No readings for ${minutes(gapUs)}${isTerse ? "" : " of it"}.`;
  if (!first && firstUs !== undefined && firstUs > it.readings.fromUs) {
    yield `NOT shown: the ${minutes(firstUs - it.readings.fromUs)} before the first reading.`;
  }
  if (!isOnlyWithheld(it.readings)) {
    yield isTerse ? "Readings are MISSING." : "Private readings are MISSING or disputed.";
  } else if (it.readings.gaps.length && !it.readings.withheld.length) {
    yield `${isTerse ? "Other readings" : "Readings for other companies"} may exist.`;
  }
  const periods = it.readings.withheld.map((at) => ({
    ...begun(at.fromUs, null),
    untilUs: at.toUs,
  }));
  if (periods.length) {
    const heldUs = custodiansOf(periods.flatMap((each) => sharesOf(each, it.legs)));
    const who = isTerse ? "" : ` with ${some([...heldUs.keys()].map(name), 2)}`;
    yield `WITHHELD: the readings of ${minutes(sum([...heldUs.values()]))}${who}.`;
  }
}

/** Names the first, and prefers one whose author is proven. */
function* insertionWarning(it: CheckedExcursion, isTerse: boolean): Generator<string> {
  const layers = [it.current, it.recorded].map((each) =>
    each && it.judge ? [...each.excursions, ...each.shorter] : [],
  );
  const all = layers.flatMap((each) => insertions(it.readings, each));
  const [found, [first]] = [all.find((each) => each.others.length) ?? all[0], layers.flat()];
  if (!found || !first) return;
  const [when, who] = [time(found.timeUs, first.startUs), some(found.others.map(name), 1)];
  const both = `SEVERAL authors: ${some(found.usual.map(name), 1)} and ${who}.`;
  if (found.reason === "unnamed") {
    yield isTerse
      ? "Authors NOT shown."
      : `Readings around ${when} are NOT shown to have one author.`;
  } else if (found.reason === "late") {
    const late = `Readings of the ${when} hour were ADDED LATER`;
    yield isTerse ? "Readings ADDED LATER." : `${late}, author not shown.`;
  } else if (isTerse) yield both;
  else if (found.reason === "other end") {
    yield `The good reading at ${when} is by ANOTHER author: ${who}.`;
  } else yield `Readings around ${when} have ${both}`;
}

/** A first version that came after the readings is ordinary for imported history. */
function* clauseWarnings(it: CheckedExcursion, isTerse: boolean): Generator<string> {
  const [{ bound, written }, timesUs] = [it.terms, timesOf(it)];
  if (!bound)
    yield isTerse ? "Clause UNCONFIRMED." : "The clause is NOT shown to have applied then.";
  const [firstUs, lastUs] = [timesUs[0], timesUs.at(-1)];
  if (firstUs === undefined || lastUs === undefined) return;
  const late = (what: string, timeUs: bigint, isCalm = false) =>
    `${what} was set ${isCalm ? "after" : "AFTER"} ${timeUs > lastUs ? "the readings" : "the first reading"}.`;
  let saidHeight = 0n;
  if (bound && bound.blockTimeUs > firstUs) {
    const isFirst = partition(it.rule, "@")[1] === "1";
    const what = isFirst ? "The clause" : "The clause's version";
    saidHeight = bound.height;
    const terse = `Clause set ${isFirst ? "later" : "LATER"}.`;
    yield isTerse ? terse : late(what, bound.blockTimeUs, isFirst);
  }
  for (const [path, { blockTimeUs, height }] of written) {
    if (blockTimeUs <= firstUs || height <= saidHeight) continue;
    yield isTerse ? `${pathText(path)} set LATER.` : late(pathText(path), blockTimeUs);
  }
}

/**
 * Returns the length of the period's gaps, in which an excursion would have gone unseen.
 *
 * The periods of other readers do not count.
 */
function unreadUs(it: CheckedExcursion): bigint {
  const [timesUs, { toUs, withheld }] = [timesOf(it), it.readings];
  const lengthsUs = timesUs.map((startUs, at) => {
    const endUs = timesUs[at + 1] ?? toUs;
    const overlapsUs = withheld.map(
      (gap) => least(endUs, gap.toUs) - greatest(startUs, gap.fromUs),
    );
    return endUs - startUs - sum(overlapsUs.filter((each) => each > 0n));
  });
  return sum(lengthsUs.filter((each) => each > GAP_US));
}

function clock(timeUs: bigint): string {
  return moment(timeUs).slice(-12, -7);
}

export function dated(timeUs: bigint): string {
  return `${clock(timeUs)} on ${day(timeUs)}`;
}

/** Returns a time, with its day unless that is the day of another. */
function time(timeUs: bigint, firstUs: bigint): string {
  return timeUs / DAY_US === firstUs / DAY_US ? clock(timeUs) : dated(timeUs).replace(/ \d+$/, "");
}
