/** The sentences of the evidence for an alarm that follow its answer. */

import { natural } from "../core/bytes.js";
import { partition } from "../core/names.js";
import { SERIES } from "../verify/excursions/clause.js";
import { lengthOf, sharesOf, sum } from "../verify/excursions/episodes.js";
import {
  type CheckedExcursion,
  type Episode,
  isOnlyWithheld,
} from "../verify/excursions/result.js";
import { answer, timesOf } from "./answer.js";
import { clausePhrase, minutes, pathText } from "./clauses.js";
import { custodySentence, ENTRY_NOUNS, recordingSentence } from "./custody.js";
import { describeOperations } from "./disclosure.js";
import { grouped, moment } from "./formats.js";
import { firstOf, listing, name, names, plural, some, value, when } from "./phrases.js";
import { describeGap, disclosureSentence, sourceSentences } from "./series.js";
import { correctionSentences } from "./totals.js";

const LISTED_MAX = 6;
const NAMED_MAX = 20;

/** Yields the answer, and then what it rests on. */
export function* excursionSummary(it: CheckedExcursion): Generator<string> {
  yield* answer(it);
  yield* clauseSentences(it);
  if (it.series) yield* readingSentences(it);
  yield* firstOf(excursions(it), "excursion");
  const { shorter } = it.current;
  if (shorter.length) {
    const total = minutes(sum(shorter.map(lengthOf)));
    yield `Too short for the clause, and not counted: ${plural(shorter.length, "spell")}, ${total}.`;
  }
  const custody = it.entries.map((each) => custodySentence(it.id, each));
  yield* firstOf([...owners(it), ...custody], ...ENTRY_NOUNS);
  yield* firstOf([...correctionSentences(it.readings)], "correction");
}

/** Yields everything in full, and then what the file discloses. */
export function* excursionStatements(it: CheckedExcursion): Generator<string> {
  yield* excursions(it);
  yield* it.current.shorter.map((each) => episodeSentence(it, each, "Too short"));
  yield* owners(it);
  yield* it.entries.map((each) => `${custodySentence(it.id, each)} ${recordingSentence(each)}`);
  yield* correctionSentences(it.readings);
  for (const each of it.readings.current.toSorted((a, b) => natural(a.timeUs, b.timeUs))) {
    yield `Reading of ${moment(each.timeUs)}: ${value(each.value)}.`;
  }
  for (const each of disclosure(it)) yield `Disclosed: ${each}`;
}

/** Yields what a reader might wrongly take it to prove. */
export function* excursionLimits(it: CheckedExcursion): Generator<string> {
  const [{ judge, header, laterBlocks, legs }, [firstUs]] = [it, timesOf(it)];
  if (!judge) yield "The start, end, peak and minutes: this verifier cannot evaluate the clause.";
  yield "Anything about other times or other rules: the sender chose the period and the clause.";
  if (firstUs !== undefined && firstUs > it.readings.fromUs) {
    yield `Which value held before the period's first reading, of ${moment(firstUs)}.`;
  }
  const later = laterBlocks ? ` The ledger already had ${plural(laterBlocks, "later block")}.` : "";
  yield `That no reading, correction or hand-over of the period was recorded after ${when(header)}.${later}`;
  yield "That the readings' times and unit are right, or who is at fault.";
  if (!legs[0]?.isProven) {
    yield "That the owner did not sell it and buy it back, before any hand-over was recorded.";
  }
}

function* disclosure(it: CheckedExcursion): Generator<string> {
  const { readings, states } = it;
  const allOwners = some([...new Set(states.map(({ twin }) => name(twin.owner)))], NAMED_MAX);
  yield `The id, model and number of updates of ${name(it.id)}, and its owners: ${allOwners}.`;
  yield `The whole rule ${name(it.rule)}, its acceptance, and the rules that follow the twin.`;
  if (it.series) {
    const count = plural(readings.current.length, "reading");
    yield `${count} of ${name(it.series)} ${period(it)}, with the totals of those hours.`;
  }
  if (readings.private) yield disclosureSentence(readings.private);
  if (readings.otherDays) {
    yield `For ${plural(readings.otherDays, "day")} of other readers: how many recordings it has, the blocks of the first and the last, and who sealed it. No reading of theirs.`;
  }
  if (readings.corrections.length) {
    const count = plural(readings.corrections.length, "correction");
    yield `${count}, also by later owners, with authors, reasons, and old and new values.`;
  }
  const shown = new Set(states.flatMap(({ leaves }) => leaves.map((leaf) => leaf.key)));
  const keys = new Set(shown);
  if (keys.delete(SERIES + it.series)) {
    const newestUs = states
      .flatMap(({ leaves }) => leaves.filter((leaf) => leaf.key === SERIES + it.series))
      .flatMap((leaf) => (leaf.kind === "series" ? leaf.latestUs : []));
    const outsideUs = [...new Set(newestUs)].filter((us) => us < it.fromUs || us >= it.toUs);
    const lastUs = outsideUs.sort(natural).at(-1);
    const text =
      "Who recorded readings, with the series' size, first date and newest reading then.";
    yield lastUs === undefined
      ? text
      : `${text} That adds ${plural(outsideUs.length, "reading")} from OUTSIDE the period, up to ${moment(lastUs)}.`;
  }
  if (keys.size)
    yield `With who wrote them and when: ${some([...keys].sort().map(pathText), NAMED_MAX)}.`;
  if (it.entries.length) {
    const count = plural(it.entries.length, ...ENTRY_NOUNS);
    yield `${count}, with signers, notes and reservations: those of the period and the nearest on each side. Also who has the twin now.`;
  }
  if (it.updates) yield `The kind and time of ${plural(it.updates, "update")} of the twin.`;
  const known = new Set([it.id, ...states.map(({ twin }) => twin.model)]);
  yield* describeOperations(it.operations, new Map([[it.id, shown]]), known);
  if (it.others.length) {
    const others = some(it.others.map(name), NAMED_MAX);
    yield `That the same transactions concerned other twins, rules or keys: ${others}.`;
  }
  yield "The ledger's founding file, and its companies with their keys and addresses.";
}

function period({ readings: { fromUs, toUs } }: CheckedExcursion): string {
  return `from ${moment(fromUs)} until before ${moment(toUs)}`;
}

function* clauseSentences({
  id,
  rule,
  clause,
  terms,
  states,
}: CheckedExcursion): Generator<string> {
  const number = BigInt(partition(rule, "@")[1]);
  const values = [...terms.written].map(
    ([path, { blockTimeUs }]) =>
      `${pathText(path)} as ${value(terms.properties.get(path) ?? null)} (set on ${moment(blockTimeUs)})`,
  );
  const bound = terms.bound
    ? `, and bound ${name(id)} when the readings were taken or recorded.`
    : `. This file does NOT show that it bound ${name(id)} at the time.`;
  yield [
    `The clause: ${name(rule)} ${clausePhrase(clause)}.`,
    values.length > 0 && `This file takes ${listing(values)}.`,
    `The clause was added on ${moment(terms.added.blockTimeUs)}${bound}`,
    terms.latest > number && `The rule's newest version is ${terms.latest}.`,
    terms.withdrawn >= number && "This version has been withdrawn.",
  ]
    .filter(Boolean)
    .join(" ");
  if (new Set(states.map(({ twin }) => twin.model)).size > 1) {
    yield "The twin's model has changed. The readings are shown as recorded, in whichever unit.";
  }
}

function* readingSentences(it: CheckedExcursion): Generator<string> {
  const { current, gaps, private: series } = it.readings;
  const count = plural(current.length, "reading");
  const part = isOnlyWithheld(it.readings) ? count : `${count}, but NOT all,`;
  const which = gaps.length ? part : `every one of the ${count}`;
  const computed = it.judge ? " This verifier computed the figures from them." : "";
  yield `The file has ${which} of ${name(it.series)} ${period(it)}.${computed}`;
  if (it.readings.fromUs !== it.fromUs || it.readings.toUs !== it.toUs) {
    yield "The rest of those hours is private and withheld. This file says nothing about it.";
  }
  yield* devices(it);
  yield* gaps.slice(0, LISTED_MAX).map((each) => `GAP: ${describeGap(each)}`);
  if (series) yield* sourceSentences({ ...series, publicCount: 0n });
}

/** An hour's totals name the first and the last update that added to it. */
function* devices({ readings: { hours, recordings } }: CheckedExcursion): Generator<string> {
  const by = (version: bigint) => recordings.get(version)?.authors ?? [];
  const known = hours.filter((it) => by(it.firstVersion).length || by(it.lastVersion).length);
  const authors = new Set(known.flatMap((it) => [...by(it.firstVersion), ...by(it.lastVersion)]));
  const who = names([...authors].sort());
  const isWhole = hours.every(
    ({ firstVersion: first, lastVersion: last }) =>
      by(first).length && by(last).length && last - first <= 1,
  );
  if (hours.length && isWhole) yield `They were recorded by ${who}.`;
  else if (known.length) {
    const share = `${grouped(known.length)} of their ${plural(hours.length, "hour")}`;
    yield `In ${share}, the first or last recording is shown to be by ${who}. The file does not name other authors.`;
  } else if (hours.length) yield "The file does not show who recorded them.";
}

function excursions(it: CheckedExcursion): string[] {
  const label = it.recorded ? "After corrections" : "Excursion";
  return [
    ...(it.recorded?.excursions ?? []).map((each) =>
      episodeSentence(it, each, "As first recorded"),
    ),
    ...it.current.excursions.map((each) => episodeSentence(it, each, label)),
  ];
}

function episodeSentence({ legs }: CheckedExcursion, episode: Episode, label: string): string {
  const end = `until ${episode.isOpen ? "at least " : ""}${moment(episode.untilUs)}`;
  const peak = episode.peak === null ? "" : `, peak ${value(episode.peak)}`;
  const shares = sharesOf(episode, legs).map(
    ({ leg, heldUs, gapUs }) =>
      `${name(leg.custodian)} for ${minutes(heldUs)}${gapUs ? ` (${minutes(gapUs)} without readings)` : ""}`,
  );
  const extent = `from ${moment(episode.startUs)} ${end}, ${minutes(lengthOf(episode))}${peak}`;
  return `${label}: ${extent}. It was with ${some(shares, NAMED_MAX)}.`;
}

function owners({ id, legs }: CheckedExcursion): string[] {
  return legs
    .filter(({ kind }) => kind === "owner")
    .map(({ custodian, fromUs, giver }) =>
      giver
        ? `On ${moment(fromUs)} ${name(giver)} sold ${name(id)} to ${name(custodian)}.`
        : `With no hand-over recorded until then, ${name(id)} was with its owner ${name(custodian)} on ${moment(fromUs)}.`,
    );
}
