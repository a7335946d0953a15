/** The plain sentences of a case. The summary stays within about half a page. */

import { natural } from "../core/bytes.js";
import type {
  CaseSeries,
  CheckedCase,
  Course,
  Point,
  TimelineEntry,
} from "../verify/case-result.js";
import type { BlockHeader, TwinRecord } from "../verify/result.js";
import { clausePhrase } from "./clauses.js";
import { custodySentence, ENTRY_NOUNS } from "./custody.js";
import { describeDisclosure } from "./disclosure.js";
import { describeEntry, isPrompt, timelineSummary } from "./entries.js";
import { moment, rounded } from "./formats.js";
import { byKind, present } from "./leaves.js";
import { linkSentence, linksAtAGlance, quantity, relatedSentences, twinPhrase } from "./links.js";
import { unitText } from "./models.js";
import {
  firstOf,
  name,
  names,
  ONLY_PUBLIC,
  partPhrase,
  plural,
  propertyPhrase,
  some,
  value,
  when,
} from "./phrases.js";
import { mainSentence, seriesSentences, sourceSentences } from "./series.js";
import { corrected, figuresPhrase } from "./totals.js";

/** Beyond the headline and the timeline, a summary has the sentences that fit into this. */
const SUMMARY_CHARACTERS_MAX = 2_200;
/** A mean from one size to another is rounded to such fractions. */
const MEAN_SCALES = [
  { least: 1, limit: 1e12, scale: 100 },
  { least: 0.01, limit: 1, scale: 10_000 },
];

/** Yields the summary: the twin, what happened, what changed, the other twins, and the rest. */
export function* caseSummary(claim: CheckedCase): Generator<string> {
  const isOwn = ({ twinId }: { twinId: string }) => twinId === claim.id;
  const [entries, courses] = [claim.timeline.filter(isOwn), claim.values.filter(isOwn)];
  const sentences = [
    headline(claim, entries),
    ...timelineSummary(entries),
    ...linksAtAGlance(claim),
    ...firstOf(clauses(claim), "clause"),
    ...firstOf(custody(claim), ...ENTRY_NOUNS),
    ...claim.privateSeries.map((each) => [mainSentence(each), ...sourceSentences(each)].join(" ")),
  ];
  const changed = courses.filter(hasChanged);
  const further = [
    ...owners(claim),
    ...[...changed.filter(isStatus), ...changed.filter((it) => !isStatus(it))].map(courseSentence),
    ...claim.series.filter(isOwn).map(seriesInBrief),
    ...relatedSentences(claim),
    ...courses.filter((each) => !hasChanged(each)).map(courseSentence),
  ];
  yield* sentences;
  let room = SUMMARY_CHARACTERS_MAX - sentences.join("").length;
  let left = further.length;
  for (const sentence of further) {
    room -= sentence.length;
    if (room < 0) break;
    yield sentence;
    left--;
  }
  if (left) {
    yield `The details have ${plural(left, "more statement")} about its owners, values and related twins.`;
  }
  const unsaid = claim.series.filter((each) => left || !isOwn(each));
  const count = unsaid.reduce((sum, { whole }) => sum + whole.corrections, 0n);
  if (count)
    yield `The details show that ${plural(count, "sample was", "samples were")} CORRECTED.`;
}

/** Yields everything that the file shows, and then what it discloses. */
export function* caseStatements(claim: CheckedCase): Generator<string> {
  yield* claim.timeline.map((entry) => `${describeEntry(entry).sentence} Block ${entry.height}.`);
  yield* clauses(claim);
  yield* custody(claim);
  yield* claim.links.map(linkSentence);
  yield* claim.values.flatMap((course) => course.points.map((point) => `${held(course, point)}.`));
  yield* claim.series.map((each) => seriesSentence(each, claim));
  for (const each of claim.privateSeries) yield* seriesSentences(each);
  for (const { header, twins } of claim.states) {
    for (const { twin, leaves } of twins) {
      const model = twin.model && ` (model ${value(twin.model)})`;
      yield `On ${when(header)} the twin ${name(twin.id)}${model} was at version ${twin.version} and ${life(twin)}.`;
      for (const leaf of byKind(leaves)) {
        if (leaf.kind !== "property") yield `The ledger then held ${present(twin.id, leaf)}.`;
      }
    }
  }
  yield* describeDisclosure(claim).map((each) => `Disclosed: ${each}`);
}

function clauses(claim: CheckedCase): string[] {
  return [...claim.clauses].map(([rule, it]) => `The clause: ${name(rule)} ${clausePhrase(it)}.`);
}

function custody(claim: CheckedCase): string[] {
  return claim.custody.map((each) => custodySentence(claim.id, each));
}

/** Yields what a reader might wrongly take a case to prove. */
export function* caseLimits({ timeline, values, series, states }: CheckedCase): Generator<string> {
  yield "That nothing else happened. The sender chose what to show: there may be more alarms, closings of alarms, values, owners and related twins.";
  if (timeline.length || values.length) {
    yield "That a date is right which an author stated: only when the ledger recorded it.";
  }
  if (values.some(({ points }) => points.some(({ unit }) => unit))) {
    yield "That a value always had its unit: that is the one in the last block that shows it.";
  }
  if (series.length) {
    yield `That every reading was recorded, in one unit, or who recorded those that are only counted. More can be recorded or corrected after ${when(last(states).header)}.`;
  }
}

// The states.

/** Returns each state that shows the case's twin, with that twin. */
function ofSubject({ id, states }: CheckedCase): { header: BlockHeader; twin: TwinRecord }[] {
  return states.flatMap(({ header, twins }) =>
    twins.flatMap(({ twin }) => (twin.id === id ? [{ header, twin }] : [])),
  );
}

function headline(claim: CheckedCase, entries: readonly TimelineEntry[]): string {
  const { header, twin } = last(ofSubject(claim));
  const raised = entries.filter(({ kind }) => kind === "alarm");
  const alarms = raised.length
    ? `${plural(raised.length, "alarm")}: ${some([...new Set(raised.map((it) => name(it.name)))])}`
    : "no alarm, which does not prove that there was none";
  const late = raised.filter((alarm) => alarm.laterThan).length;
  return [
    `This file shows extracts from the ledger's record, or twin, of ${twinPhrase(claim, twin)}.`,
    `They include ${alarms}.`,
    late && `${plural(late, "alarm was", "alarms were")} NOT recorded in the order of the dates.`,
    `On ${moment(header.timeUs)} it ${life(twin)}.`,
  ]
    .filter(Boolean)
    .join(" ");
}

function life({ owner, retired, successorId }: TwinRecord): string {
  const successor = successorId ? ` in favour of ${name(successorId)}` : "";
  return `belonged to ${name(owner)}${retired ? `, and was RETIRED${successor}` : ""}`;
}

function* owners(claim: CheckedCase): Generator<string> {
  const former = ofSubject(claim)
    .filter(({ twin }, index, all) => twin.owner !== (all[index + 1]?.twin ?? twin).owner)
    .map(({ header, twin }) => `${name(twin.owner)} on ${moment(header.timeUs)}`);
  if (former.length) yield `Earlier the twin belonged to ${some(former)}.`;
}

// Values and series.

function hasChanged({ points, atEnd }: Course): boolean {
  return points.length > 1 || !atEnd;
}

function isStatus({ points }: Course): boolean {
  return ["string", "boolean"].includes(typeof last(points).value);
}

function held({ twinId, path, section, label }: Course, point: Point): string {
  const { blockTimeUs, authors } = point.origin;
  const target = propertyPhrase(twinId, path, section === "desired");
  const [from, until] = [moment(blockTimeUs), moment(point.untilUs)];
  const span = from === until ? `on ${from}` : `from ${from} until at least ${until}`;
  const dated = isPrompt(point.timeUs, blockTimeUs) ? "" : ` and dated ${moment(point.timeUs)}`;
  return `The ledger held ${quantity(point)} as ${target}${label && ` (${value(label)})`} ${span}, last written by ${names(authors)}${dated}`;
}

/** Leads with the last value by date, which need not be the one that was recorded last. */
function courseSentence(course: Course): string {
  const byDate = course.points.toSorted((one, other) => natural(one.timeUs, other.timeUs));
  const [first, latest, newest] = [byDate[0], last(byDate), last(course.points)];
  const dated = (point: Point) => `${quantity(point)} dated ${moment(point.timeUs)}`;
  const sentences = [`${held(course, latest)}.`];
  if (newest !== latest) {
    sentences.push(`That is the last by date, but ${dated(newest)} was recorded LATER.`);
  }
  if (!course.atEnd) {
    sentences.push("The file does NOT show it at the end: it may have been changed or removed.");
  }
  if (first && first !== latest) {
    const count = plural(byDate.length - 1, "earlier value");
    sentences.push(
      `The file has ${count}, beginning with ${dated(first)}. ${between(course.complete)}`,
    );
  }
  return sentences.join(" ");
}

/** Returns the sentence on whether values are missing between those that the file has. */
export function between(isComplete: boolean): string {
  return isComplete
    ? "None between is left out, unless it was replaced at once."
    : "Others may lie between.";
}

function seriesInBrief(series: CaseSeries): string {
  const { count, numbers, min, max, sum, fromUs, toUs } = series.whole;
  const samples = `${plural(count, "sample")} of ${partPhrase(series.twinId, series.series)}`;
  let figures = "";
  if (numbers > 1n) {
    const part = numbers === count ? "" : `of the ${numbers} with numbers, `;
    const unit = series.unit && ` (in ${unitText(series.unit)})`;
    figures = `: ${part}lowest ${value(min)}, highest ${value(max)}, mean about ${mean(sum / Number(numbers))}${unit}`;
  }
  return `The ledger had, ${ONLY_PUBLIC}, exactly ${samples} dated between ${moment(fromUs)} and ${moment(toUs)}${figures}. ${corrected(series)}`;
}

function mean(number: number): string {
  const size = Math.abs(number);
  const scale = MEAN_SCALES.find(({ least, limit }) => least <= size && size < limit)?.scale;
  return rounded(scale ? Math.floor(number * scale + 0.5) / scale : number);
}

function seriesSentence(series: CaseSeries, { states }: CheckedCase): string {
  const unit = series.unit && ` The model's unit is ${unitText(series.unit)}.`;
  return `On ${when(last(states).header)}, ${ONLY_PUBLIC}, the ledger had ${figuresPhrase(series)}.${unit} ${corrected(series)}`;
}

/** Returns the last item of a list that the check has found not to be empty. */
function last<T>(items: readonly T[]): T {
  return items.reduce((_, item) => item);
}
