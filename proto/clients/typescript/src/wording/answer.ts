/**
 * The answer of the evidence for an alarm: when, how long and with whom, in at most 53 words.
 *
 * It has three lengths, and the longest that fits is taken. Each has every warning.
 */

import { natural } from "../core/bytes.js";
import { memberOf } from "../core/names.js";
import { SERIES } from "../verify/excursions/clause.js";
import { GAP_US, legAt, sum } from "../verify/excursions/episodes.js";
import {
  type CheckedExcursion,
  type Episode,
  type Figures,
  type Leg,
  leading,
  type Share,
} from "../verify/excursions/result.js";
import { DAY_US } from "../verify/series/days.js";
import { minutes } from "./clauses.js";
import { day, grouped, moment } from "./formats.js";
import { name, plural, some, value } from "./phrases.js";

/** The page adds the verdict and its buttons. */
const WORDS_MAX = 53;
const SHARES_MAX = 4;

type Length = "full" | "summed" | "terse";

/** Returns the sentences of the first screen. */
export function answer(it: CheckedExcursion): string {
  const text = (length: Length) => [...sentences(it, length)].join(" ");
  const fitting = [text("full"), text("summed")].find(
    (each) => each.split(" ").length <= WORDS_MAX,
  );
  return fitting ?? text("terse");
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
  } else {
    const count = plural(it.readings.current.length, "reading");
    yield `${subject(it)} had no excursion from ${dated(it.fromUs)} to ${dated(it.toUs)} UTC, in ${count}.`;
  }
  if (it.recorded) yield correction(it, length);
  yield* warnings(it, figures, length === "terse");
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
    yield `${totals(figures, length === "terse" ? 2 : 3)}.`;
  }
  const givers = new Set(
    shares.flatMap(({ leg }) => (leg.kind === "take-over" ? name(leg.giver) : [])),
  );
  if (givers.size && length !== "terse")
    yield `${some([...givers], 1)} did NOT sign the take-over.`;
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

function totals({ byCustodian }: Figures, most: number): string {
  return some(
    [...byCustodian].map(([who, us]) => `${name(who)} ${minutes(us)}`),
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
  if (length === "terse") return `CORRECTED to ${minutes(current.heldUs)}.`;
  const left = current.excursions.length
    ? totals(current, 2) + peakPhrase(current)
    : "no excursion";
  return `${who} CORRECTED ${count}, leaving ${left}.`;
}

/** Yields only what could change who is named, or for how long. */
function* warnings(
  it: CheckedExcursion,
  { excursions, shares }: Figures,
  isTerse: boolean,
): Generator<string> {
  const every = [...excursions, ...it.current.excursions];
  const ends = [
    every.some((each) => each.isCutBefore) && "begun EARLIER",
    every.some((each) => each.isCutAfter) && "lasted LONGER",
  ].filter(Boolean);
  if (ends.length)
    yield `It may have ${ends.join(" and ")}${isTerse ? "" : " than this file shows"}.`;
  const [first] = excursions;
  if (first && first.previousUs !== null && first.startUs - first.previousUs > GAP_US) {
    const before = it.legs[legAt(it.legs, first.previousUs)]?.custodian ?? "";
    const when = isTerse ? "" : ` at ${time(first.previousUs, first.startUs)},`;
    if (before !== shares[0]?.leg.custodian)
      yield `The last good reading was${when} with ${name(before)}.`;
  }
  const gapUs = first ? sum(shares.map((each) => each.gapUs)) : unreadUs(it);
  if (gapUs) yield `No readings for ${minutes(gapUs)}${isTerse ? "" : " of it"}.`;
  if (isTerse && shares.some(({ leg }) => leg.kind === "take-over"))
    yield "A take-over is UNSIGNED.";
  if (it.readings.gaps.length) {
    yield isTerse ? "Readings are MISSING." : "Private readings are MISSING or disputed.";
  }
  if (!it.terms.wasInForce) {
    yield isTerse ? "Clause UNCONFIRMED." : "The clause is NOT shown to have applied then.";
  }
}

/** Returns the length of the period's gaps, in which an excursion would have gone unseen. */
function unreadUs({ readings, fromUs, toUs }: CheckedExcursion): bigint {
  const timesUs = readings.current
    .flatMap((it) => (it.value === null ? [] : it.timeUs))
    .sort(natural);
  const lengthsUs = [...timesUs, toUs].map((endUs, at) => endUs - (timesUs[at - 1] ?? fromUs));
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
