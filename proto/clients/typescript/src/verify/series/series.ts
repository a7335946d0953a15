/** Checks the claim of a private series: every part of its period is shown, or named as a gap. */

import { natural } from "../../core/bytes.js";
import { errorsAs } from "../../core/errors.js";
import type { ClaimOf, DayProof } from "../bundle.js";
import { HOUR_US, parsePeriod, readTotals } from "../claims/totals.js";
import type { Checkpoint, Totals } from "../ledger-types.js";
import { DAY_US, DayContent, gap, keysOf, lastUs, periodOf, type Span, sumsUp } from "./days.js";
import { narrowed, need, Records } from "./records.js";
import type { CheckedSeries, Gap } from "./result.js";
import { runs, Tally } from "./tally.js";

type SeriesClaim = Omit<ClaimOf<"series">, "kind">;

/** The last hour of the year 9999. */
const LAST_US = 253_402_297_200_000_000n;

export function checkSeries(claim: SeriesClaim, head: Checkpoint): CheckedSeries {
  const records = new Records(claim.state, head);
  return errorsAs("PROOF_STATE", () => {
    const { fromUs, toUs, detail } = claim;
    const isPeriod = fromUs >= 0 && fromUs < toUs && toUs < LAST_US;
    const isKnown = ["totals", "hours", "samples"].includes(detail);
    need(
      isPeriod && !(fromUs % HOUR_US || toUs % HOUR_US) && isKnown,
      "its period or detail is wrong",
    );
    const lacking: Gap[] = [];
    const spans = disclosedSpans(claim, records, lacking);
    const ofPublic = [...publicTotals(claim, records, lacking)];
    const days = contents(claim, records, spans, lacking);
    records.finish();
    const tally = new Tally(claim, ofPublic);
    const ordered = spans.toSorted((a, b) => natural(a.binding.fromUs, b.binding.fromUs));
    for (const day of days) {
      for (const group of runs(ordered, ({ binding }) => binding.fromUs)) tally.add(day, group);
    }
    const totals = tally.totals(records.id, records.series.name);
    const gaps = merged([...lacking, ...days.flatMap((day) => day.gaps)]);
    return {
      kind: "series",
      header: records.header,
      id: records.id,
      detail,
      gaps,
      seals: days.flatMap((day) => day.seals),
      authors: [...new Set(days.flatMap((day) => [...day.authors]))].sort(),
      unprovenRights: [...new Set(days.flatMap((day) => [...day.unprovenRights]))].sort(),
      publicCount: ofPublic.reduce((sum, each) => sum + each.count, 0n),
      disclosed: days.reduce((sum, day) => sum + day.disclosed, 0),
      ...(gaps.length ? { complete: false, partialTotals: totals } : { complete: true, totals }),
    };
  });
}

function disclosedSpans(claim: SeriesClaim, { slots }: Records, gaps: Gap[]): Span[] {
  const [spans, withheld]: [Span[], number[]] = [[], []];
  const cut = narrowed(slots.map((it) => it.binding));
  for (const slot of slots) {
    const [startUs, endUs] = [slot.binding.fromUs, lastUs(slot.binding) + 1n];
    const fromUs = startUs > claim.fromUs ? startUs : claim.fromUs;
    const span = { ...slot, fromUs, toUs: endUs < claim.toUs ? endUs : claim.toUs };
    if (span.fromUs >= span.toUs) continue;
    if (slot.binding.erased) gaps.push(gap("erased", span));
    else if (claim.withheld.includes(BigInt(slot.number))) {
      withheld.push(slot.number);
      const hidesToUs = lastUs(cut[slot.number] ?? slot.binding) + 1n;
      const toUs = hidesToUs < span.toUs ? hidesToUs : span.toUs;
      if (fromUs < toUs) gaps.push(gap("private", { fromUs, toUs }, { isMakersWord: true }));
    } else spans.push(span);
  }
  need(withheld.join() === claim.withheld.join(), "it withholds a binding that its period lacks");
  return spans;
}

/** Yields the totals of the periods with public samples. */
function* publicTotals(claim: SeriesClaim, records: Records, gaps: Gap[]): Generator<Totals> {
  const [{ values }, prefix] = [records, `totals/${records.id}/${records.series.name}/`];
  if (![...values.keys()].some((key) => key.startsWith("totals/"))) {
    gaps.push(gap("public", claim));
    return;
  }
  for (let timeUs = claim.fromUs; timeUs < claim.toUs;) {
    const hour = new Date(Number(timeUs / 1000n)).toISOString().slice(0, 13);
    const name = [hour.slice(0, 7), hour.slice(0, 10), hour].find((it) => values.has(prefix + it));
    need(name, "it lacks the public totals of a part of its period");
    const totals = readTotals({ ...parsePeriod(name), value: values.get(prefix + name) ?? null });
    values.delete(prefix + name);
    timeUs = totals.toUs;
    if (!totals.count && !totals.corrections) continue;
    need(name === hour || sumsUp(claim, totals), "its public totals are not those of its period");
    if (claim.detail === "samples" && totals.count) gaps.push(gap("public", totals));
    yield totals;
  }
}

function contents(claim: SeriesClaim, records: Records, spans: Span[], gaps: Gap[]): DayContent[] {
  const today = records.header.timeUs / DAY_US;
  const kept = [...new Set(spans.map((each) => each.collection))].sort().flatMap((collection) =>
    records.takeDays(collection).flatMap((day) => {
      const own = spans.filter((it) => it.collection === collection && keysOf(it, day).length);
      const keepDays = own[0]?.binding.keepDays;
      if (!keepDays || day + keepDays >= today) return own.length ? { collection, day, own } : [];
      gaps.push(...own.map((span) => gap("expired", periodOf(day, keysOf(span, day)))));
      return [];
    }),
  );
  kept.sort((one, other) => natural(one.day, other.day));
  need(kept.length === claim.days.length, "it has other days than its period needs");
  const days = new Map(kept.map(({ day }) => [day, new DayContent(claim, day)]));
  for (const [at, { collection, day, own }] of kept.entries()) {
    days.get(day)?.add(own, records.takeDay(collection, day), claim.days[at] as DayProof);
  }
  return [...days.values()];
}

/** Returns gaps in the order of time. Those that touch, and are otherwise equal, become one. */
function merged(gaps: Gap[]): Gap[] {
  const byCause = (a: Gap, b: Gap) =>
    natural(a.kind, b.kind) ||
    natural(a.author, b.author) ||
    natural(a.code, b.code) ||
    Number(a.isMakersWord) - Number(b.isMakersWord);
  const result: Gap[] = [];
  for (const next of gaps.sort((a, b) => byCause(a, b) || natural(a.fromUs, b.fromUs))) {
    const last = result.at(-1);
    if (!last || byCause(last, next) || last.toUs < next.fromUs) result.push(next);
    else if (last.toUs < next.toUs) result.splice(-1, 1, { ...last, toUs: next.toUs });
  }
  return result.sort((one, other) => natural(one.fromUs, other.fromUs));
}
