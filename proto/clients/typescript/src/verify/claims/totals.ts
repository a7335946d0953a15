/**
 * Reads a claim of state values as the totals of a series, and checks samples against them.
 *
 * The periods of a claim with any totals follow one another without a gap, so none can be left out
 * or counted twice. Besides them it has only corrections of that range, which may be left out.
 */

import { equal, natural, startsWith } from "../../core/bytes.js";
import { type CanonicalValue, encode } from "../../core/canonical.js";
import { fail } from "../../core/errors.js";
import { domainHash, ZERO_HASH } from "../../core/hashes.js";
import * as names from "../../core/names.js";
import { excerpt, quoted } from "../../core/untrusted.js";
import type { ValueProof } from "../bundle.js";
import type { Correction, ProvenTotals, Sample, Totals } from "../ledger-types.js";
import type { CheckedClaim } from "../result.js";
import { countedTotals } from "../series/result.js";
import {
  anything,
  bytes,
  float,
  int,
  list,
  nullable,
  record,
  stored,
  str,
  tuple,
} from "../shapes.js";
import { keyText, origin } from "./records.js";

const TOTALS = "totals/";
const CORRECTIONS = "correction/";
export const HOUR_US = 3_600_000_000n;
const HOURS_NAMED_MAX = 10;

export const NO_SAMPLES = {
  count: 0n,
  numbers: 0n,
  min: null,
  max: null,
  sum: 0,
  firstVersion: 0n,
  lastVersion: 0n,
  digest: new Uint8Array(),
  corrections: 0n,
  revisions: 0n,
};

/** Returns the totals among values whose hashes were checked, or null if there are none. */
export function totalsIn(values: readonly ValueProof[]): ProvenTotals | null {
  const keyed = values
    .filter(({ key }) => startsWith(key, TOTALS))
    .map(({ key, value }) => ({ ...parseKey(keyText(key).slice(TOTALS.length)), value }))
    .sort((one, other) => natural(one.fromUs, other.fromUs) || natural(one.toUs, other.toUs));
  const [first, last] = [keyed[0], keyed.at(-1)];
  if (!first || !last) return null;
  const { twinId, series, fromUs } = first;
  const isOfSeries = (key: TotalsKey) => key.twinId === twinId && key.series === series;
  const records = values.filter(({ key }) => startsWith(key, CORRECTIONS));
  if (keyed.length + records.length < values.length || !keyed.every(isOfSeries)) {
    fail("PROOF_STATE", "it mixes the totals of a series with other records");
  }
  keyed.reduce((one, other) =>
    one.toUs === other.fromUs
      ? other
      : fail("PROOF_STATE", `its periods ${one.name} and ${other.name} overlap, or leave a gap`),
  );
  const corrections = records
    .map(({ key, value }) => {
      const hour = correctedHour(key);
      if (!value || !isOfSeries(hour) || hour.fromUs < fromUs || hour.fromUs >= last.toUs) {
        fail("PROOF_STATE", `${quoted(key)} is no correction of its totals`);
      }
      return { hourUs: hour.fromUs, correction: decodeCorrection(value) };
    })
    .sort(
      (one, other) =>
        natural(one.hourUs, other.hourUs) ||
        natural(one.correction.version, other.correction.version),
    )
    .map(({ correction }) => correction);
  const periods = keyed.map(readTotals);
  const whole = { ...combined(periods), fromUs, toUs: last.toUs };
  const notDetailed = corrections.reduce(
    (left, it) => left - BigInt(it.changes.length),
    whole.corrections,
  );
  return { twinId, series, periods, whole, corrections, notDetailed };
}

/** Returns the twin and the series of a key of totals or of a correction; undefined for others. */
export function seriesOfKey(key: Uint8Array): Pick<TotalsKey, "twinId" | "series"> | undefined {
  if (startsWith(key, TOTALS)) return parseKey(keyText(key).slice(TOTALS.length));
  return startsWith(key, CORRECTIONS) ? correctedHour(key) : undefined;
}

function correctedHour(key: Uint8Array): TotalsKey {
  return parseKey(names.partition(keyText(key).slice(CORRECTIONS.length), "/#")[0]);
}

type TotalsKey = ReturnType<typeof parseKey>;

/** Parses `TWIN/SERIES/PERIOD`. */
function parseKey(text: string) {
  const [twin, rest] = names.partition(text, "/");
  const slash = rest.lastIndexOf("/");
  const [twinId, series] = [names.twinId(twin), names.path(rest.slice(0, Math.max(slash, 0)))];
  return { twinId, series, ...parsePeriod(rest.slice(slash + 1)) };
}

/** Parses a month, a day or an hour, like `2026-12`, `2026-12-24` or `2026-12-24T18`. */
export function parsePeriod(name: string) {
  const parts = /^\d{4}-\d\d(-\d\d(T\d\d)?)?$/.test(name) ? name.split(/[-T]/).map(Number) : [];
  const startMs = ([year = 0, month = 1, day = 1, hour = 0]: number[]) =>
    Date.UTC(year, month - 1, day, hour);
  const fromMs = startMs(parts);
  if (!parts.length || fromMs < 0 || !new Date(fromMs).toISOString().startsWith(name)) {
    fail("BAD_REQUEST", `${excerpt(name)} names no hour, day or month`);
  }
  const toMs = startMs(parts.map((part, i) => (i === parts.length - 1 ? part + 1 : part)));
  return { name, fromUs: BigInt(fromMs) * 1000n, toUs: BigInt(toMs) * 1000n };
}

/** Returns a period's totals, given its record or the absence of one. */
export function readTotals(
  it: Pick<Totals, "fromUs" | "toUs"> & Pick<ValueProof, "value">,
): Totals {
  const figures = it.value && stored(it.value, periodRecord, "the record of a period's totals");
  return { fromUs: it.fromUs, toUs: it.toUs, ...(figures ?? NO_SAMPLES) };
}

function periodRecord(it: CanonicalValue | undefined) {
  const [
    salt,
    count,
    numbers,
    min,
    max,
    sum,
    first,
    last,
    digest,
    corrections = 0n,
    revisions = 0n,
  ] = tuple(9, 11)(it);
  bytes(salt);
  if ((min === null) !== (max === null)) fail("MALFORMED");
  const extreme = nullable((each) => (typeof each === "bigint" ? each : float(each)));
  return {
    count: int(count),
    numbers: int(numbers),
    min: extreme(min),
    max: extreme(max),
    sum: float(sum),
    firstVersion: int(first),
    lastVersion: int(last),
    digest: bytes(digest),
    corrections: int(corrections),
    revisions: int(revisions),
  };
}

const correctionRecord = record("correction", {
  changes: list((it) => {
    const [timeUs, old, replacement] = tuple(2, 3)(it);
    return {
      timeUs: int(timeUs),
      old: anything(old),
      new: replacement ?? null,
      withdrawn: replacement === undefined,
    };
  }),
  origin,
  reason: str,
  salt: bytes,
  version: int,
});

function decodeCorrection(raw: Uint8Array): Correction {
  const { salt: _, ...correction } = stored(raw, correctionRecord, "the record of a correction");
  return correction;
}

export function combined(
  periods: readonly Omit<Totals, "fromUs" | "toUs">[],
): Omit<Totals, "fromUs" | "toUs"> {
  const filled = periods.filter((each) => each.count || each.corrections);
  const [first] = filled;
  if (!first) return NO_SAMPLES;
  const total = (name: "count" | "numbers" | "corrections" | "revisions") =>
    filled.reduce((sum, each) => sum + each[name], 0n);
  // Of equal ones the first wins, which shows when one is an integer and the other a float.
  const extreme = <K extends "min" | "max" | "firstVersion" | "lastVersion">(
    name: K,
    sign: 1 | -1,
  ) =>
    filled.reduce(
      (best, { [name]: it }) =>
        best === null || (it !== null && natural(it, best) === sign) ? it : best,
      first[name],
    );
  return {
    count: total("count"),
    numbers: total("numbers"),
    min: extreme("min", -1),
    max: extreme("max", 1),
    sum: filled.map((each) => each.sum).reduce((sum, each) => sum + each),
    firstVersion: extreme("firstVersion", -1),
    lastVersion: extreme("lastVersion", 1),
    digest: periods.length === 1 ? first.digest : NO_SAMPLES.digest,
    corrections: total("corrections"),
    revisions: total("revisions"),
  };
}

/**
 * Checks that the samples in a verified claim's range are exactly those that were recorded.
 *
 * They must be corrected as on the ledger, and within each hour in the order of recording. Returns
 * the number of samples outside the range, which are not checked; or throws SAMPLES_DIFFER or
 * NO_HOURLY_TOTALS.
 */
export function checkSamples(claim: CheckedClaim, samples: readonly Sample[]): number {
  const ofPrivate = claim.kind === "series" && claim.detail === "samples" && countedTotals(claim);
  const totals = claim.kind === "state" ? claim.totals : ofPrivate;
  if (!totals || totals.periods.some((it) => it.count && it.toUs - it.fromUs > HOUR_US))
    fail("NO_HOURLY_TOTALS");
  const recorded = new Map(
    totals.periods.filter((it) => it.count || it.digest.length).map((it) => [it.fromUs, it]),
  );
  const within = samples.filter(
    ({ timeUs }) => totals.whole.fromUs <= timeUs && timeUs < totals.whole.toUs,
  );
  const hours = new Map([...recorded.keys()].map((hourUs): [bigint, Sample[]] => [hourUs, []]));
  for (const sample of within) {
    const hourUs = sample.timeUs - (sample.timeUs % HOUR_US);
    if (!hours.get(hourUs)?.push(sample)) hours.set(hourUs, [sample]);
  }
  const faults = [...hours]
    .sort(([one], [other]) => natural(one, other))
    .flatMap(([hourUs, given]) => {
      const hour = recorded.get(hourUs) ?? NO_SAMPLES;
      return equal(given.reduce(chainSample, ZERO_HASH), hour.digest)
        ? []
        : [difference(hourUs, given.length, hour)];
    });
  const more = faults.splice(HOURS_NAMED_MAX).length;
  if (more) faults.push(`${more.toLocaleString("en-US")} more hours differ`);
  return faults.length ? fail("SAMPLES_DIFFER", faults.join("; ")) : samples.length - within.length;
}

export function chainSample(digest: Uint8Array, { timeUs, value }: Sample): Uint8Array {
  return domainHash("sample", digest, encode(timeUs).subarray(1), sampleBytes(value));
}

/** Encodes a value for a digest. An integer counts as the equal float, if there is one. */
export function sampleBytes(value: CanonicalValue): Uint8Array {
  const isFloat =
    typeof value === "bigint" &&
    BigInt.asIntN(64, value) === value &&
    BigInt(Number(value)) === value;
  return encode(isFloat ? Number(value) : value);
}

function difference(
  hourUs: bigint,
  given: number,
  { count, corrections }: Pick<Totals, "count" | "corrections">,
): string {
  const samples = (number: number) =>
    `${number.toLocaleString("en-US")} sample${number === 1 ? "" : "s"}`;
  const surplus = given - Number(count);
  const wrong = `${samples(Math.abs(surplus))} ${Math.abs(surplus) === 1 ? "is" : "are"}`;
  const fault = surplus
    ? `${wrong} ${surplus < 0 ? "missing" : "too many"} (${given} instead of ${count})`
    : "a time, a value or the order was altered";
  const hour = new Date(Number(hourUs / 1000n)).toISOString().slice(0, 16);
  return `in the hour from ${hour}Z ${fault}${corrections ? ` (the ledger has ${samples(Number(corrections))} corrected)` : ""}`;
}
