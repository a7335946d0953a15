/** Derives the timeline and the series of a verified case. */

import type * as checked from "../verify/case-result.js";
import { describeEntry } from "../wording/entries.js";
import { unitText } from "../wording/models.js";
import { grouping, names, partPhrase, propertyPhrase, value } from "../wording/phrases.js";
import { type Course, companiesOf, type Entry, type Series } from "./report.js";
import { datesOf, isNumber, ofPeriods, ofPoints, RARE } from "./series.js";

export function ofCase(claim: checked.CheckedCase): Course {
  const samples = grouping(
    claim.timeline.filter((entry) => entry.kind === "sample"),
    (entry) => `${entry.twinId} ${entry.name}`,
  );
  const longestFirst = (one: Series, other: Series) => other.marks.length - one.marks.length;
  // Readings come first, because alarms are mostly about them.
  const seriesOf = (isWanted: (twinId: string) => boolean) => [
    ...claim.series
      .filter(({ twinId }) => isWanted(twinId))
      .flatMap((each) => ofTotals(each, samples.get(`${each.twinId} ${each.series}`) ?? []))
      .sort(longestFirst),
    ...claim.values
      .filter(({ twinId }) => isWanted(twinId))
      .flatMap(ofValues)
      .sort(longestFirst),
  ];
  return {
    timeline: [...claim.timeline.map(entryOf), ...changesOfState(claim)],
    series: [...seriesOf((id) => id === claim.id), ...seriesOf((id) => id !== claim.id)],
    omissions: [],
  };
}

function entryOf(entry: checked.TimelineEntry): Entry {
  const { kind, timeUs, blockTimeUs } = entry;
  const { text, remarks } = describeEntry(entry);
  return {
    kind: kind === "creation" || kind === "relationship" || kind === "change" ? "other" : kind,
    statedUs: timeUs === blockTimeUs && kind !== "sample" ? null : timeUs,
    recordedUs: blockTimeUs,
    height: entry.height,
    name: entry.name,
    companies: companiesOf(entry.authors),
    text,
    remarks,
  };
}

/** Returns the twin's new values that no chart can show, such as a status that became "failed". */
function changesOfState({ id, states, values }: checked.CheckedCase): Entry[] {
  const firstHeight = states[0]?.header.height ?? 0n;
  return values
    .filter(({ twinId }) => twinId === id)
    .flatMap(({ path, section, points }) =>
      points
        .filter((point) => point.origin.height > firstHeight && !isNumber(point.value))
        .map(({ origin, value: content }) => ({
          kind: "value",
          statedUs: origin.observedAtUs,
          recordedUs: origin.blockTimeUs,
          height: origin.height,
          name: path,
          companies: companiesOf(origin.authors),
          text: `${names(origin.authors)} set ${propertyPhrase(id, path, section === "desired")} to ${value(content)}`,
          remarks: [],
        })),
    );
}

function ofTotals(totals: checked.CaseSeries, listed: readonly checked.SampleEntry[]): Series[] {
  const { count, corrections } = totals.whole;
  const counted = listed.filter(({ corrected }) => corrected === false);
  if (count <= RARE && !corrections && BigInt(counted.length) === count) return [];
  return ofPeriods(titled(partPhrase(totals.twinId, totals.series), totals), totals.periods);
}

/** Values in different units get different charts. */
function ofValues({ twinId, path, section, label, points, complete }: checked.Course): Series[] {
  const subject = propertyPhrase(twinId, path, section === "desired");
  const byUnit = grouping(points, ({ unit }) => unit);
  const between =
    complete && byUnit.size === 1
      ? "None between is left out, unless it was replaced within its block."
      : "Others may lie between.";
  return [...byUnit].flatMap(([unit, some]) => {
    const dates = datesOf(some.map(({ origin }) => origin.observedAtUs !== null));
    const title = titled(subject, { label, unit });
    return some.length > 1 ? ofPoints(title, some, `${dates} ${between}`) : [];
  });
}

function titled(subject: string, { label, unit }: checked.Meaning): string {
  return `${subject}${label && ` (${value(label)})`}${unit && `, in ${unitText(unit)}`}`;
}
