/** Derives the timeline and the series of a verified case. */

import { isRuleVersion } from "../core/names.js";
import type * as checked from "../verify/case-result.js";
import { isReport } from "../verify/excursions/entries.js";
import type { CustodyEntry } from "../verify/excursions/result.js";
import { describeEntry } from "../wording/case.js";
import { say } from "../wording/catalogue.js";
import { unitText, value } from "../wording/phrases.js";
import { companiesOf, type Entry, type OverTime, type Series } from "./report.js";
import { datesOf, ofPeriods, ofPoints, ofPrivate, RARE } from "./series.js";

export function ofCase(claim: checked.CheckedCase): OverTime {
  const samples = Map.groupBy(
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
    timeline: [...entriesOf(claim), ...claim.custody.map((each) => ofCustody(claim.id, each))],
    series: [
      ...claim.privateSeries.flatMap(ofPrivate),
      ...seriesOf((id) => id === claim.id),
      ...seriesOf((id) => id !== claim.id),
    ],
    omissions: [],
  };
}

function entriesOf({ id, states, timeline }: checked.CheckedCase): Entry[] {
  const firstHeight = states[0]?.header.height ?? 0n;
  const keyOf = (it: checked.Dated) => [it.kind, it.twinId, it.name, it.timeUs, it.height].join();
  const named = new Set(
    timeline.flatMap(({ kind, laterThan }) =>
      kind === "alarm" && laterThan ? keyOf(laterThan) : [],
    ),
  );
  // A value matters if it bears on an alarm, or if it is a new status, which no chart can show.
  const matters = (entry: checked.TimelineEntry) =>
    named.has(keyOf(entry)) ||
    (entry.twinId === id &&
      (entry.afterAlarms.length > 0 || (entry.isStatus && entry.height > firstHeight)));
  const kindOf = (entry: checked.TimelineEntry): Entry["kind"] => {
    switch (entry.kind) {
      case "value":
        return matters(entry) ? "value" : "other";
      case "relationship":
        if (entry.link?.isRemoval) return "removal";
        // A rule links its work order beside its alarm, which says enough.
        return entry.authors.some(isRuleVersion) ? "other" : "link";
      case "creation":
      case "change":
        return "other";
      default:
        return entry.kind;
    }
  };
  return timeline.map((entry) => {
    const { timeUs, blockTimeUs } = entry;
    const { text, remarks } = describeEntry(entry);
    return {
      kind: kindOf(entry),
      statedUs: timeUs === blockTimeUs && entry.kind !== "sample" ? null : timeUs,
      recordedUs: blockTimeUs,
      height: entry.height,
      name: entry.name,
      companies: companiesOf(entry.authors),
      text,
      remarks,
    };
  });
}

function ofCustody(twinId: string, entry: CustodyEntry): Entry {
  const { observedAtUs, blockTimeUs, height, authors } = entry.origin;
  return {
    kind: "custody",
    statedUs: isReport(entry) ? observedAtUs : entry.sinceUs,
    recordedUs: blockTimeUs,
    height,
    name: "",
    companies: companiesOf(authors),
    text: say("custody", twinId, entry).slice(0, -1), // the timeline ends it
    remarks: [],
  };
}

function ofTotals(totals: checked.CaseSeries, listed: readonly checked.SampleEntry[]): Series[] {
  const { count, corrections } = totals.whole;
  const counted = listed.filter(({ corrected }) => corrected === false);
  if (count <= RARE && !corrections && BigInt(counted.length) === count) return [];
  return ofPeriods(titled(say("part", totals.twinId, totals.series), totals), totals.periods);
}

/** Values in different units get different charts. */
function ofValues({ twinId, path, section, label, points, complete }: checked.Course): Series[] {
  const subject = say("property", twinId, path, section);
  const byUnit = Map.groupBy(points, ({ unit }) => unit);
  const gaps = say("between", complete && byUnit.size === 1);
  return [...byUnit].flatMap(([unit, some]) => {
    const dates = datesOf(some.map(({ origin }) => origin.observedAtUs !== null));
    const title = titled(subject, { label, unit });
    return some.length > 1 ? ofPoints(title, some, `${dates} ${gaps}`) : [];
  });
}

function titled(subject: string, { label, unit }: checked.Meaning): string {
  return `${subject}${label && ` (${value(label)})`}${unit && `, in ${unitText(unit)}`}`;
}
