/** The plain sentences of a case. The summary stays within about half a page. */

import type {
  CaseSeries,
  CheckedCase,
  Course,
  Point,
  TimelineEntry,
} from "../verify/case-result.js";
import type { BlockHeader, TwinRecord } from "../verify/result.js";
import { describeDisclosure } from "./disclosure.js";
import { briefSentence, describeEntry, isPrompt } from "./entries.js";
import { day, moment } from "./formats.js";
import { byKind, present } from "./leaves.js";
import { unitText } from "./models.js";
import {
  grouping,
  linkPhrase,
  name,
  names,
  plural,
  propertyPhrase,
  some,
  value,
  when,
} from "./phrases.js";
import { corrected, figuresPhrase } from "./totals.js";

const ENTRIES_MAX = 5;
const ALARM_NAMES_MAX = 3;
/** Beyond the headline and the timeline, a summary has the sentences that fit into this. */
const SUMMARY_CHARACTERS_MAX = 2_200;

/** Yields the summary: the twin, what happened, its values and series, and the other twins. */
export function* caseSummary(claim: CheckedCase): Generator<string> {
  const isOwn = ({ twinId }: { twinId: string }) => twinId === claim.id;
  const sentences = [headline(claim), ...weightiest(claim.timeline.filter(isOwn))];
  const further = [
    ...owners(claim),
    ...claim.values.filter(isOwn).map(courseSentence),
    ...claim.series.filter(isOwn).map((each) => seriesSentence(each, claim)),
    ...others(claim),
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
  yield* claim.values.flatMap((course) => course.points.map((point) => `${held(course, point)}.`));
  yield* claim.series.map((each) => seriesSentence(each, claim));
  for (const { header, twins } of claim.states) {
    for (const { twin, leaves } of twins) {
      const life = `belonged to ${name(twin.owner)}${retirement(twin)}`;
      yield `On ${when(header)} ${twinPhrase(twin)} was at version ${twin.version} and ${life}.`;
      for (const leaf of byKind(leaves)) {
        if (leaf.kind !== "property") yield `The ledger then held ${present(twin.id, leaf)}.`;
      }
    }
  }
  yield* describeDisclosure(claim).map((each) => `Disclosed: ${each}`);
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

/** Yields the entries that weigh most, by date, so that none is hidden by a repeating alarm. */
function* weightiest(timeline: readonly TimelineEntry[]): Generator<string> {
  const newestFirst = timeline.toReversed();
  const alarms = newestFirst.filter(({ kind }) => kind === "alarm");
  const byName = [...grouping(alarms, (alarm) => alarm.name).values()];
  const ranked = new Set([
    ...byName.slice(0, ALARM_NAMES_MAX).flatMap((same) => same.slice(0, 1)),
    ...newestFirst.filter((entry) =>
      entry.kind === "sample"
        ? entry.afterAlarm
        : ["closing", "transfer", "retirement"].includes(entry.kind),
    ),
    ...alarms,
    ...newestFirst.filter(({ kind }) => kind === "sample"),
  ]);
  const chosen = new Set([...ranked].slice(0, ENTRIES_MAX));
  yield* timeline.filter((entry) => chosen.has(entry)).map(briefSentence);
  if (ranked.size > ENTRIES_MAX) {
    const more = plural(timeline.length - ENTRIES_MAX, "more entry", "more entries");
    const omitted = alarms.filter((alarm) => !chosen.has(alarm));
    yield `Its timeline has ${more}, with ${plural(omitted.length, "alarm")}.`;
  }
}

// The states.

/** Returns each state that shows the case's twin, with that twin. */
function ofSubject({ id, states }: CheckedCase): { header: BlockHeader; twin: TwinRecord }[] {
  return states.flatMap(({ header, twins }) =>
    twins.flatMap(({ twin }) => (twin.id === id ? [{ header, twin }] : [])),
  );
}

function headline(claim: CheckedCase): string {
  const { header, twin } = last(ofSubject(claim));
  const raised = claim.timeline
    .filter(({ kind, twinId }) => kind === "alarm" && twinId === twin.id)
    .map((alarm) => name(alarm.name));
  const alarms = raised.length
    ? `${plural(raised.length, "alarm")}: ${some([...new Set(raised)])}`
    : "no alarm, which does not prove that there was none";
  const owner = `On ${when(header)} it belonged to ${name(twin.owner)}${retirement(twin)}`;
  return `This file shows chosen records of ${twinPhrase(twin)}. They include ${alarms}. ${owner}.`;
}

function twinPhrase({ id, model }: TwinRecord): string {
  return `the twin ${name(id)}${model && ` (model ${value(model)})`}`;
}

function retirement({ retired, successorId }: TwinRecord): string {
  const successor = successorId ? ` in favour of ${name(successorId)}` : "";
  return retired ? `, and was RETIRED${successor}` : "";
}

function* owners(claim: CheckedCase): Generator<string> {
  const former = ofSubject(claim)
    .filter(({ twin }, index, all) => twin.owner !== (all[index + 1]?.twin ?? twin).owner)
    .map(({ header, twin }) => `${name(twin.owner)} on ${moment(header.timeUs)}`);
  if (former.length) yield `Earlier it belonged to ${some(former)}.`;
}

/** Yields a sentence about each other twin, as the last state with it shows it. */
function* others({ id: subject, states, values }: CheckedCase): Generator<string> {
  const [records, links] = [new Map<string, TwinRecord>(), new Map<string, string>()];
  for (const { header, twins } of states) {
    for (const { twin, leaves } of twins) {
      records.set(twin.id, twin);
      for (const link of leaves.filter((leaf) => leaf.kind === "relationship")) {
        if (twin.id !== subject && link.target !== subject) continue;
        const sentence = `On ${when(header)} there was a ${linkPhrase(twin.id, link.name, link.target)}.`;
        links.set(twin.id === subject ? link.target : twin.id, sentence);
      }
    }
  }
  const ids = [...new Set([...records.keys(), ...links.keys()])].filter((id) => id !== subject);
  const courses = grouping(values, ({ twinId }) => twinId);
  for (const id of ids.sort()) {
    const link = links.get(id) ?? `This file shows no link to ${name(id)}.`;
    const twin = records.get(id);
    const own = courses.get(id)?.map((course) => {
      const point = last(course.points);
      return `${short(course)} ${quantity(point)} until at least ${day(point.untilUs)}`;
    });
    const having = own ? `, with ${some(own, 3)}` : "";
    yield twin ? `${link} That is ${twinPhrase(twin)} of ${name(twin.owner)}${having}.` : link;
  }
}

// Values and series.

function short({ section, path }: Course): string {
  return (section === "desired" ? "desired " : "") + name(path);
}

function quantity(point: Point): string {
  return value(point.value) + (point.unit && ` ${unitText(point.unit)}`);
}

function held({ twinId, path, section, label }: Course, point: Point): string {
  const { blockTimeUs, authors } = point.origin;
  const target = propertyPhrase(twinId, path, section === "desired");
  const span = `from ${moment(blockTimeUs)} until at least ${moment(point.untilUs)}`;
  const dated = isPrompt(point.timeUs, blockTimeUs) ? "" : ` and dated ${moment(point.timeUs)}`;
  return `The ledger held ${quantity(point)} as ${target}${label && ` (${value(label)})`} ${span}, last written by ${names(authors)}${dated}`;
}

function courseSentence(course: Course): string {
  const sentence = `${held(course, last(course.points))}.`;
  const [first] = course.points;
  if (!first || course.points.length === 1) return sentence;
  const count = plural(course.points.length - 1, "earlier value");
  const between = course.complete
    ? "None between is left out, unless it was replaced within its block"
    : "Others may lie between";
  return `${sentence} The file has ${count}, beginning with ${quantity(first)} dated ${moment(first.timeUs)}. ${between}.`;
}

function seriesSentence(series: CaseSeries, { states }: CheckedCase): string {
  const unit = series.unit && ` The model's unit is ${unitText(series.unit)}.`;
  return `On ${when(last(states).header)} the ledger had ${figuresPhrase(series)}.${unit} ${corrected(series)}`;
}

/** Returns the last item of a list that the check has found not to be empty. */
function last<T>(items: readonly T[]): T {
  return items.reduce((_, item) => item);
}
