/** Applies the corrections, and adds up: first each hour, then each day, then the period. */

import { natural, toHex } from "../../core/bytes.js";
import type { CanonicalValue } from "../../core/canonical.js";
import { ZERO_HASH } from "../../core/hashes.js";
import { chainSample, combined, NO_SAMPLES, sampleBytes } from "../claims/totals.js";
import type { Correction, Totals } from "../ledger-types.js";
import {
  DAY_US,
  type DayContent,
  HOURS,
  type Period,
  periodOf,
  type Scope,
  type Span,
} from "./days.js";
import { DAY_PART, figuresOf, type Leaf, readCorrection } from "./leaves.js";
import { need } from "./records.js";
import type { PrivateSample, SeriesTotals } from "./result.js";

const UNCORRECTED = "a corrected hour lacks its samples";

/** Groups neighbours that have the same key. */
export function runs<T>(items: readonly T[], keyOf: (item: T) => unknown): [T, ...T[]][] {
  const groups: [T, ...T[]][] = [];
  for (const item of items) {
    const last = groups.at(-1);
    if (last && keyOf(last[0]) === keyOf(item)) last.push(item);
    else groups.push([item]);
  }
  return groups;
}

export class Tally {
  private readonly samples = new Map<bigint, PrivateSample[]>();
  private readonly corrections: Correction[] = [];
  private readonly scope: Scope;
  private readonly parts: Totals[];

  constructor(scope: Scope, publicTotals: readonly Totals[]) {
    this.scope = scope;
    this.parts = [...publicTotals];
  }

  /** Adds a day of the bindings with one beginning. */
  add(content: DayContent, group: readonly Span[]): void {
    const addFigures = (part: bigint, period: Period) => {
      const figures = group.flatMap(({ key }) => content.figures.get(key | part) ?? []);
      need(!figures.some((each) => each.corrections), UNCORRECTED);
      this.parts.push(...figures.map((each) => ({ ...each, ...period })));
      return figures.length > 0;
    };
    const hasDays = addFigures(DAY_PART, periodOf(content.day, HOURS));
    for (const hour of HOURS) {
      const period = periodOf(content.day, [hour]);
      const isSummed = addFigures(hour, period) || hasDays;
      const leaves = group.flatMap(({ key }) => content.leaves.get(key | hour) ?? []);
      need(!isSummed || !leaves.some((each) => each.notes.length), UNCORRECTED);
      if (leaves.length) this.addLeaves(content, leaves, period);
    }
  }

  private addLeaves(content: DayContent, leaves: readonly Leaf[], period: Period): void {
    const [samples, effective] = corrected(leaves, content);
    const alike = runs(effective, ({ details, reason }) => `${toHex(details)} ${reason}`);
    for (const run of alike) {
      const [{ reason, origin }] = run;
      this.corrections.push({ changes: run.map((it) => it.change), reason, version: 0n, origin });
    }
    const values = samples.map((each) => each.value);
    const revisions = BigInt(alike.length);
    this.parts.push({ ...figuresOf(values, effective.length), ...period, revisions });
    if (this.scope.detail === "samples") {
      this.samples.set(period.fromUs, [...(this.samples.get(period.fromUs) ?? []), ...samples]);
    }
  }

  totals(twinId: string, series: string): SeriesTotals {
    const { scope, corrections } = this;
    const filled = this.parts
      .filter((each) => each.count || each.corrections)
      .sort((one, other) => natural(one.fromUs, other.fromUs) || natural(one.toUs, other.toUs));
    const periods = runs(filled, ({ fromUs, toUs }) => `${fromUs} ${toUs}`).map((parts) => {
      const [{ fromUs, toUs, digest: start }] = parts;
      const own = scope.detail === "samples" ? (this.samples.get(fromUs) ?? []) : undefined;
      const digest =
        own?.reduce(chainSample, start.length ? start : ZERO_HASH) ?? NO_SAMPLES.digest;
      return { ...combined(parts), fromUs, toUs, firstVersion: 0n, lastVersion: 0n, digest };
    });
    const days = runs(periods, ({ fromUs }) => fromUs / DAY_US).map(combined);
    const whole = { ...combined([NO_SAMPLES, ...days]), fromUs: scope.fromUs, toUs: scope.toUs };
    need(Number.isFinite(whole.sum) && whole.count < 2 ** 53, "its totals overflow");
    const detailed = corrections.reduce((sum, each) => sum + each.changes.length, 0);
    return {
      twinId,
      series,
      whole,
      periods: scope.detail === "totals" ? [] : periods,
      samples: periods.flatMap(({ fromUs }) => this.samples.get(fromUs) ?? []),
      corrections,
      notDetailed: whole.corrections - BigInt(detailed),
    };
  }
}

/** Returns an hour's samples as they are now, and the corrections that met one. */
function corrected(leaves: readonly Leaf[], { authorsOf }: DayContent) {
  const recorded = leaves
    .flatMap(({ key, timesUs, values, segments }) =>
      timesUs.map((timeUs, i) => ({
        key,
        timeUs,
        value: values[i] ?? null,
        segment: segments[i] ?? 0n,
      })),
    )
    .map((each, position) => ({ ...each, position, withdrawn: false }));
  const notes = leaves.flatMap(({ key, notes }) =>
    notes.map((it) => ({ ...readCorrection(it), key })),
  );
  const candidates = new Map<string, typeof recorded>();
  const alike = (timeUs: bigint, value: CanonicalValue) => {
    const name = `${timeUs} ${toHex(sampleBytes(value))}`;
    const samples = candidates.get(name) ?? [];
    candidates.set(name, samples);
    return samples;
  };
  for (const each of notes.length ? recorded : []) alike(each.timeUs, each.value).push(each);
  const effective = notes.filter(({ change, key, segment }) => {
    const waiting = alike(change.timeUs, change.old);
    const [first] = waiting;
    if (!first || (natural(first.key, key) || natural(first.segment, segment)) > 0) return false;
    waiting.shift();
    [first.value, first.withdrawn] = [change.new, change.withdrawn];
    if (!change.withdrawn) {
      const others = alike(change.timeUs, change.new);
      others.splice(others.findLastIndex((it) => it.position < first.position) + 1, 0, first);
    }
    return true;
  });
  const samples = recorded
    .filter((each) => !each.withdrawn)
    .map(({ timeUs, value, key, segment }) => ({
      timeUs,
      value,
      binding: Number((key >> 5n) & 255n),
      authors: authorsOf.get(`${key} ${segment}`) ?? [],
    }));
  return [samples, effective] as const;
}
