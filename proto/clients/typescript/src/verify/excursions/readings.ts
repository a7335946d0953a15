/** The readings of an excursion's period, checked to be all, with their corrections and devices. */

import { equal, natural, toHex, utf8 } from "../../core/bytes.js";
import { type CanonicalValue, decode, encode } from "../../core/canonical.js";
import { attempt, errorsAs } from "../../core/errors.js";
import { VALUES_MAX } from "../bundle.js";
import { decodeLeaf } from "../claims/records.js";
import { checkSamples, HOUR_US, sampleBytes, totalsIn } from "../claims/totals.js";
import type { Checkpoint, Correction, ProvenTotals, Sample } from "../ledger-types.js";
import { narrowed, need } from "../series/records.js";
import { countedTotals, type Gap } from "../series/result.js";
import { checkSeries } from "../series/series.js";
import { decodeStateProof, verifyLeaf } from "../trees.js";
import { SERIES } from "./clause.js";
import { least } from "./episodes.js";
import { type Claim, type Records, stateAt, take } from "./records.js";
import type { Readings } from "./result.js";
import { overhangKeys, ownGaps, shownPeriod, withheldGaps } from "./withheld.js";

const READINGS_MAX = 100_000;

/** Returns the readings, or throws PROOF_STATE or PROOF_INCLUSION. */
export function checkReadings(claim: Claim, records: Records, head: Checkpoint): Readings {
  const ofPublic = errorsAs("PROOF_STATE", () => checkPublic(claim, records));
  const series = claim.series ? checkPrivate(claim, records, head) : null;
  const ofPrivate = series && countedTotals(series);
  const current = [...ofPublic.current, ...(ofPrivate?.samples ?? [])];
  const corrections = [...ofPublic.corrections, ...(ofPrivate?.corrections ?? [])];
  const recordings = recordingsOf(records, SERIES + claim.series);
  const versions = records.events.map((it) => it.event.version);
  return {
    current,
    asRecorded: corrections.length ? undone(current, corrections) : current,
    corrections,
    hours: ofPublic.periods.filter((it) => it.count || it.corrections),
    recordings,
    otherVersions: new Set(versions.filter((it) => !recordings.has(it))),
    private: series,
    ...errorsAs("PROOF_STATE", () => gapsOf(claim, records, series?.gaps ?? [], current)),
  };
}

function gapsOf(claim: Claim, { last }: Records, all: readonly Gap[], current: readonly Sample[]) {
  const isWithheld = (_: unknown, at: number) => claim.private[0]?.withheld.includes(BigInt(at));
  const recorded = bindingsOf(claim);
  const withheld = narrowed(recorded).filter(isWithheld);
  const either = [...withheld, ...recorded.filter(isWithheld)];
  const keys = new Set(either.flatMap((it) => overhangKeys(it, claim)));
  const days = new Map(
    [...keys].filter((key) => last.values.has(key)).map((key) => [key, take(last, key)]),
  );
  const timesUs = current.map((it) => it.timeUs);
  const shown = shownPeriod(withheld, claim, timesUs);
  const faults = all.filter(({ kind }) => kind !== "public" && kind !== "private");
  const gaps = [...faults, ...withheldGaps(withheld, shown, days)];
  gaps.sort((one, other) => natural(one.fromUs, other.fromUs));
  return { ...shown, gaps, withheld: ownGaps(withheld, shown), otherDays: days.size };
}

function bindingsOf(claim: Claim) {
  return claim.private
    .flatMap(({ state }) => state.twin.leaves)
    .map((it) => decodeLeaf(it.leaf))
    .flatMap((leaf) => (leaf.kind === "private series" ? leaf.bindings : []));
}

/** Returns a block before which the hours of a period had no sample, if it is proven. */
export function heightBefore(claim: Claim, readings: Readings, fromUs: bigint, toUs: bigint) {
  const hours = readings.hours.filter((it) => it.fromUs < toUs && fromUs < it.toUs);
  if (hours.length) {
    return readings.recordings.get(hours.map((it) => it.firstVersion).reduce(least))?.height;
  }
  const heights = bindingsOf(claim).flatMap((it) =>
    it.fromUs < toUs && fromUs <= it.toUs ? it.begun : [],
  );
  return heights.length ? heights.reduce(least) : undefined;
}

function checkPublic(claim: Claim, records: Records) {
  const current = decoded(claim);
  if (!claim.series) {
    const isEmpty = !(current.length || claim.private.length || claim.public.length);
    need(isEmpty, "it has readings of no series");
    return { current, corrections: [], periods: [] };
  }
  const totals = checkTotals(claim, records);
  const ofState = { kind: "state", header: records.last.header, values: [], totals } as const;
  const isSame = attempt(() => checkSamples(ofState, current)) !== undefined;
  need(isSame, "its readings are not those of the ledger");
  return { current, ...totals };
}

function decoded({ readings, fromUs, toUs }: Claim): Sample[] {
  const flat = decode(readings, VALUES_MAX);
  need(Array.isArray(flat) && flat.length % 2 === 0, "its readings are no times and values");
  const samples = Array.from({ length: flat.length / 2 }, (_, at) => {
    const timeUs = flat[2 * at];
    const isWithin = typeof timeUs === "bigint" && fromUs <= timeUs && timeUs < toUs;
    need(isWithin, "a reading is not of its period");
    return { timeUs, value: flat[2 * at + 1] ?? null };
  });
  need(samples.length <= READINGS_MAX, "it has over 100,000 readings");
  const ordered = samples.toSorted((a, b) => natural(a.timeUs / HOUR_US, b.timeUs / HOUR_US));
  const again = ordered.flatMap(({ timeUs, value }): CanonicalValue[] => [
    timeUs,
    typeof value === "bigint" ? decode(sampleBytes(value)) : value,
  ]);
  need(equal(encode(again), readings), "its readings have another form");
  return samples;
}

function checkTotals(claim: Claim, { last }: Records): ProvenTotals {
  const own = [...last.values].filter(([key]) => /^(totals|correction)\//.test(key));
  for (const [key] of own) take(last, key);
  const totals = totalsIn(own.map(([, value]) => value));
  need(totals, "it lacks the totals of its period");
  need(isOf(claim, totals), "its totals are not those of its series and period");
  need(!totals.notDetailed, "it lacks a correction of its period");
  const isHourly = totals.periods.every((it) => !it.corrections || it.toUs - it.fromUs === HOUR_US);
  need(isHourly, "it lacks the totals of a corrected hour");
  return totals;
}

function isOf(claim: Claim, { twinId, series, whole }: ProvenTotals): boolean {
  const isPeriod = whole.fromUs === claim.fromUs && whole.toUs === claim.toUs;
  return twinId === claim.id && series === claim.series && isPeriod;
}

/** A series' record names the transaction that wrote it last, and a receipt has its versions. */
function recordingsOf(records: Records, key: string): Readings["recordings"] {
  const own = records.events.filter(({ event }) => event.kind === "SAMPLES_RECORDED");
  return new Map(
    own.flatMap(({ header: { height }, transactionId, event }) => {
      const origin = stateAt(records, height)?.leaves.find((it) => it.key === key)?.origin;
      if (origin && origin.height < height) return []; // it recorded another series
      const isProven = origin && !event.effect && equal(origin.transactionId, transactionId);
      return [[event.version, { height, authors: isProven ? origin.authors : [] }] as const];
    }),
  );
}

/** Without a private part, the file must prove that the series has none. */
function checkPrivate(claim: Claim, { last }: Records, head: Checkpoint) {
  const [own] = claim.private;
  need(claim.private.length + Number(claim.public.length > 0) <= 1, "it has its series twice");
  if (!own) {
    errorsAs("PROOF_STATE", () => {
      const key = utf8(`private/${SERIES}${claim.series}`);
      if (claim.public.length) {
        verifyLeaf(last.twin.propertyRoot, key, null, decodeStateProof(claim.public));
      } else need(take(last, `private-twin/${claim.id}`) === null, "it lacks private readings");
    });
    return null;
  }
  const it = checkSeries(own, head);
  const isOwn = isOf(claim, countedTotals(it)) && it.header.height === last.header.height;
  const fault = "its private readings are not those of its series and period";
  need(isOwn && it.detail === "samples", fault);
  return it;
}

/** Returns the samples before all corrections. */
function undone(current: readonly Sample[], corrections: readonly Correction[]): Sample[] {
  const groups = new Map<string, Sample[]>();
  const alike = (timeUs: bigint, value: CanonicalValue) => {
    const key = `${timeUs} ${toHex(sampleBytes(value))}`;
    const group = groups.get(key) ?? [];
    groups.set(key, group);
    return group;
  };
  for (const each of current) alike(each.timeUs, each.value).push(each);
  for (const change of corrections.flatMap((it) => it.changes).reverse()) {
    const { timeUs, old } = change;
    if (!change.withdrawn) alike(timeUs, change.new).pop();
    alike(timeUs, old).push({ timeUs, value: old });
  }
  return [...groups.values()].flat();
}
