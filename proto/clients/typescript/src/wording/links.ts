/** The sentences about the twins that a case's twin is or was linked to, such as its parts. */

import type { CheckedCase, Link, LinkChange, Point } from "../verify/case-result.js";
import type { TwinRecord } from "../verify/result.js";
import { moment } from "./formats.js";
import { unitText } from "./models.js";
import { grouping, linkPhrase, name, names, plural, some, value } from "./phrases.js";

const ENDS: Record<Link["end"], string> = {
  standing: "still linked to it at the end",
  removed: "link REMOVED",
  unknown: "linked earlier, but NOT shown at the end",
};

/** Yields one sentence that sorts several links by how they end. */
export function* linksAtAGlance({ id, links }: CheckedCase): Generator<string> {
  if (links.length < 2) return;
  const clauses = Object.entries(ENDS).flatMap(([end, words]) => {
    const others = links.filter((it) => it.end === end).map((it) => name(otherOf(id, it)));
    return others.length ? [`${words}: ${some([...new Set(others)])}`] : [];
  });
  yield `${clauses.join("; ").replace(/^./, (first) => first.toUpperCase())}.`;
}

/** Returns since when a link stood, by whom, and what the file shows of its end. */
export function linkSentence(link: Link): string {
  const { sourceId, targetId, added, removed, earlierEntries } = link;
  const changes = [added && `added ${by(added)}`, removed && `REMOVED ${by(removed)}`];
  return [
    `The ${linkPhrase(sourceId, link.name, targetId)} was ${changes.filter(Boolean).join(", and ")}.`,
    !removed && endSentence(link),
    earlierEntries && `The timeline has ${plural(earlierEntries, "earlier change")} of it.`,
  ]
    .filter(Boolean)
    .join(" ");
}

function endSentence({ end, shownUs }: Link): string {
  if (shownUs === null) return "The file does NOT show whether it stayed.";
  if (end === "standing") return `It still stood at the end, on ${moment(shownUs)}.`;
  return `The file last shows it on ${moment(shownUs)}, and NOT at the end.`;
}

function by({ authors, timeUs }: LinkChange): string {
  return `by ${names(authors)}, dated ${moment(timeUs)}`;
}

function otherOf(subject: string, { sourceId, targetId }: Link): string {
  return sourceId === subject ? targetId : sourceId;
}

/** Yields each link with its other twin, in the order of their dates; then the other twins. */
export function* relatedSentences(claim: CheckedCase): Generator<string> {
  const twins = new Map(claim.states.flatMap((it) => it.twins.map(({ twin }) => [twin.id, twin])));
  twins.delete(claim.id);
  const courses = grouping(claim.values, ({ twinId }) => twinId);
  const about = (twin: TwinRecord) => {
    const held = courses.get(twin.id)?.flatMap(({ section, path, points }) => {
      const label = (section === "desired" ? "desired " : "") + name(path);
      return points.slice(-1).map((it) => `${label} ${quantity(it)} as of ${moment(it.untilUs)}`);
    });
    const values = held ? `, with ${some(held, 3)}` : "";
    return `${twinPhrase(claim, twin)} belonged to ${name(twin.owner)}${values}.`;
  };
  for (const link of claim.links) {
    const twin = twins.get(otherOf(claim.id, link));
    if (twin) twins.delete(twin.id);
    yield twin ? `${linkSentence(link)} ${about(twin)}` : linkSentence(link);
  }
  for (const twin of [...twins.keys()].sort().flatMap((id) => twins.get(id) ?? [])) {
    yield `This file shows no link to ${name(twin.id)}. ${about(twin)}`;
  }
}

/** Returns a twin's id, with its model's display name if the file has one. */
export function twinPhrase({ modelLabels }: CheckedCase, twin: TwinRecord): string {
  const model = modelLabels.get(twin.model) || twin.model;
  return name(twin.id) + (model && ` (model ${value(model)})`);
}

/** Returns a property's value with its unit. */
export function quantity(point: Point): string {
  return value(point.value) + (point.unit && ` ${unitText(point.unit)}`);
}
