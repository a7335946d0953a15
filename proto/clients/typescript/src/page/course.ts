/** Derives what a verified claim shows over time, and bounds it for the page. */

import type { ProvenTotals } from "../verify/ledger-types.js";
import type { CheckedClaim } from "../verify/result.js";
import { say } from "../wording/catalogue.js";
import { plural } from "../wording/phrases.js";
import { ofCase } from "./case.js";
import { ofHistory } from "./history.js";
import { byDate, type Entry, type OverTime } from "./report.js";
import { ofPeriods, ofPrivate } from "./series.js";

/** Of each kind, so that a flood of one cannot displace the others. */
const ENTRIES_MAX = 300;
const SERIES_MAX = 12;
const NOUNS: Record<Entry["kind"], string> = {
  alarm: "alarm",
  sample: "reading",
  value: "new value",
  link: "new link",
  removal: "removed link",
  closing: "closing",
  transfer: "transfer",
  custody: "hand-over",
  retirement: "retirement",
  correction: "correction",
  other: "other change",
};

export function courseOf(claim: CheckedClaim): OverTime {
  if (claim.kind === "case") return bounded(ofCase(claim));
  if (claim.kind === "history") return bounded(ofHistory(claim));
  if (claim.kind === "state" && claim.totals) return bounded(ofTotals(claim.totals));
  return { timeline: [], series: claim.kind === "series" ? ofPrivate(claim) : [], omissions: [] };
}

function ofTotals(totals: ProvenTotals): OverTime {
  const title = say("part", totals.twinId, totals.series);
  return { timeline: [], series: ofPeriods(title, totals.periods), omissions: [] };
}

function bounded({ timeline, series, omissions }: OverTime): OverTime {
  const counts = new Map<Entry["kind"], number>();
  const latest = timeline
    .toSorted(byDate)
    .reverse()
    .filter(({ kind }) => {
      const count = (counts.get(kind) ?? 0) + 1;
      counts.set(kind, count);
      return count <= ENTRIES_MAX;
    });
  const surplus = [...counts]
    .filter(([, count]) => count > ENTRIES_MAX)
    .map(([kind, count]) => `The earliest ${plural(count - ENTRIES_MAX, NOUNS[kind])}`);
  if (series.length > SERIES_MAX) surplus.push(plural(series.length - SERIES_MAX, "more chart"));
  return {
    timeline: latest.reverse(),
    series: series.slice(0, SERIES_MAX),
    omissions: [...omissions, ...surplus.map((each) => `${each}: see the details below.`)],
  };
}
