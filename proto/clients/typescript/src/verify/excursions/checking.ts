/**
 * Checks the claim of an excursion, and computes its answer.
 *
 * The sender chooses the period, the rule and the version. So the answer says where an excursion
 * touches the period's edge, and whether the version is shown to have bound the twin in time.
 */

import { isAscending, natural } from "../../core/bytes.js";
import type { CanonicalValue } from "../../core/canonical.js";
import { errorsAs, fail } from "../../core/errors.js";
import { isRuleVersion, partition } from "../../core/names.js";
import { origin } from "../claims/records.js";
import { HOUR_US } from "../claims/totals.js";
import type { Checkpoint, Origin } from "../ledger-types.js";
import { need } from "../series/records.js";
import { fields, int, list, stored, str } from "../shapes.js";
import {
  type Clause,
  decodeVersion,
  entryAt,
  inputsOf,
  isScalar,
  isSimple,
  Judge,
  SERIES,
} from "./clause.js";
import { begun, figuresOf, greatest, least, scan } from "./episodes.js";
import { checkLegs } from "./legs.js";
import { checkReadings, heightBefore } from "./readings.js";
import { type Claim, checkRecords, type Records, type State, take, takeAny } from "./records.js";
import {
  type CheckedExcursion,
  type Episode,
  type Figures,
  holesOf,
  type Readings,
  type Since,
} from "./result.js";

const STATED_MAX = 1_000;
const CALENDAR_END_US = 253_402_300_800_000_000n;
const NO_RULE = { latest: 0n, withdrawn: 0n };

type Version = ReturnType<typeof decodeVersion>;
type Heads = ReadonlyMap<State, typeof NO_RULE>;

export function checkExcursion(claim: Claim, head: Checkpoint): Omit<CheckedExcursion, "kind"> {
  const { id, alarm, rule, series, fromUs, toUs } = claim;
  const records = checkRecords(claim, head);
  const { last, states, operations, others } = records;
  const isPeriod = fromUs >= 0 && fromUs < toUs && toUs < CALENDAR_END_US;
  need(
    isPeriod && !(fromUs % HOUR_US || toUs % HOUR_US) && isRuleVersion(rule),
    "its period or rule is wrong",
  );
  const [version, heads] = errorsAs(
    "PROOF_STATE",
    () =>
      [
        decodeVersion(present(last, `rule-version/${rule}`)),
        new Map(states.map((it) => [it, headOf(it, rule, records)])),
      ] as const,
  );
  const { clause } = version;
  need(clause.alarms.includes(alarm), "its rule does not raise its alarm");
  const read = inputsOf(clause).series;
  const isRead = series ? read.some((it) => `${it}/`.startsWith(`${series}/`)) : !read.length;
  need(isRead, "its rule does not read its series");
  const readings = checkReadings(claim, records, head);
  const { legs, entries } = checkLegs(claim, records);
  const proven = propertiesOf(claim, clause, records, readings);
  const properties = new Map(proven.map(([path, value]) => [path, value]));
  const written = new Map(proven.map(([path, , since]) => [path, since]));
  const judge = judgeOf(claim, clause, records, properties);
  const figures = (asRecorded: boolean) =>
    figuresOf(episodesOf(claim, records, readings, judge, asRecorded), clause, judge, legs);
  const [current, recorded] = [figures(false), figures(true)];
  const first = recorded.excursions[0] ?? current.excursions[0];
  const startUs = first?.startUs ?? extentOf(readings, fromUs)[0];
  const height = heightBefore(claim, readings, startUs, startUs + 1n);
  const [bound = null] = errorsAs("PROOF_STATE", () => [...bindings(claim, version, heads)])
    .filter(
      ([state, since]) =>
        state.header.height === height || spans(since, state, records, startUs, startUs),
    )
    .map(([, since]) => since)
    .sort((one, other) => natural(one.height, other.height));
  need(
    states.every((it) => !it.values.size),
    "it has a record that it does not need",
  );
  return {
    ...{ header: last.header, id, alarm, rule, series, fromUs, toUs, clause, judge, readings },
    ...{ legs, entries, current, states, operations, others },
    updates: new Set(records.events.map((it) => it.event.version)).size,
    complete: judge !== null && !readings.gaps.length,
    terms: { added: version.origin, ...(heads.get(last) ?? NO_RULE), bound, properties, written },
    recorded: outline(current) === outline(recorded) ? null : recorded,
    laterBlocks: head.size - 1n - last.header.height,
  };
}

function outline({ excursions }: Figures): string {
  return excursions.map((it) => [it.startUs, it.untilUs, it.peak]).join(" ");
}

function present(state: State, key: string): Uint8Array {
  return take(state, key) ?? fail("PROOF_STATE", `it lacks the record ${key}`);
}

/** Returns the times of the first and the last reading. */
function extentOf({ current }: Readings, otherwiseUs: bigint): [bigint, bigint] {
  const timesUs = current.length ? current.map((it) => it.timeUs) : [otherwiseUs];
  return [timesUs.reduce(least), timesUs.reduce(greatest)];
}

// The clause.

/** Only the last state must have the rule's record. Without it, the rule binds nothing. */
function headOf(state: State, version: string, { last }: Records) {
  const key = `rule/${partition(version, "@")[0]}`;
  if (!state.values.has(key) && state !== last) return NO_RULE;
  return stored(
    present(state, key),
    fields({ latest: int, withdrawn: int }),
    "the record of a rule",
  );
}

/**
 * Yields each state in which the version binds the twin, and since when that is shown.
 *
 * The record of the rules that follow a twin has no origin, so the first state with it counts.
 */
function* bindings({ id, rule }: Claim, version: Version, heads: Heads): Generator<[State, Since]> {
  let following: Since | undefined;
  const [name, digits] = partition(rule, "@");
  const [number, { scope }] = [BigInt(digits), version];
  for (const [state, { latest, withdrawn }] of heads) {
    const { owner, model } = state.twin;
    const accepted = takeAny(state, `acceptance/${name}/${owner}`);
    const followed = takeAny(state, `followed/${id}`);
    const isInScope =
      [`twin/${id}`, `model/${model}`].includes(scope) ||
      (scope.startsWith("family/") && model.startsWith("dtmi:"));
    if (number <= withdrawn || number > latest) continue;
    const rules = followed && stored(followed, fields({ rules: list(str) }), "a record").rules;
    const it = accepted && stored(accepted, fields({ origin, version: int }), "a record");
    if (rules?.includes(rule)) {
      following ??= { height: state.header.height, blockTimeUs: state.header.timeUs };
      yield [state, following];
    }
    if (isInScope && it?.version === number) yield [state, it.origin];
  }
}

/** Returns whether a record of a state was on the ledger from one time until another. */
function spans(since: Since, state: State, { last }: Records, firstUs: bigint, lastUs: bigint) {
  return since.blockTimeUs <= firstUs && (state === last || state.header.timeUs >= lastUs);
}

/** Returns those that were set before the readings were taken or recorded, and then stayed. */
function propertiesOf(claim: Claim, clause: Clause, records: Records, readings: Readings) {
  const [firstUs, lastUs] = extentOf(readings, records.last.header.timeUs);
  const height = heightBefore(claim, readings, firstUs, lastUs + 1n);
  const candidates = (path: string) =>
    records.states.flatMap((state) =>
      state.leaves.flatMap((leaf): [string, CanonicalValue, Origin][] => {
        if (leaf.kind !== "property" || !`${path}/`.startsWith(`${leaf.key}/`)) return [];
        const isPrior =
          height !== undefined && leaf.origin.height <= height && height <= state.header.height;
        const sinceUs = isPrior ? leaf.origin.blockTimeUs : firstUs;
        const value = entryAt(leaf.value, leaf.key, path);
        return spans(leaf.origin, state, records, sinceUs, lastUs) && isScalar(value)
          ? [[path, value, leaf.origin]]
          : [];
      }),
    );
  return inputsOf(clause).properties.flatMap((path) => candidates(path).slice(0, 1));
}

/** A sender may state figures only if none can be computed, or if the unit may have changed. */
function judgeOf(
  claim: Claim,
  clause: Clause,
  { states }: Records,
  properties: ReadonlyMap<string, CanonicalValue>,
) {
  const canCompute = isSimple(clause) && properties.size === inputsOf(clause).properties.length;
  if (!claim.stated.length) {
    need(canCompute, "it lacks the figures of a clause that cannot be evaluated");
    return new Judge(clause, claim.series, properties);
  }
  const isMigrated = new Set(states.map((it) => it.twin.model)).size > 1;
  need(isMigrated || !canCompute, "it states figures that can be computed");
  return null;
}

// The episodes.

function episodesOf(
  claim: Claim,
  { last }: Records,
  readings: Readings,
  judge: Judge | null,
  asRecorded: boolean,
): Episode[] {
  if (!judge) return stated(claim, readings, asRecorded);
  const holes = holesOf(readings);
  // Public readings can lie within a gap. An overhang has the next period's own readings.
  const whole = [...readings.withheld, ...holes.filter(({ kind }) => kind !== "private")];
  const samples = asRecorded ? readings.asRecorded : readings.current;
  // The series' record says whether it has any reading before the period.
  const leaf = last.leaves.find((it) => it.key === SERIES + claim.series);
  const span = !readings.private && leaf?.kind === "series" ? leaf : undefined;
  return scan(
    judge,
    samples,
    [...holes.map((it) => it.fromUs), ...whole.map((it) => it.toUs)].sort(natural),
  ).map((it) => ({
    ...it,
    isCutBefore: it.previousUs === null && !(span && span.earliestUs >= claim.fromUs),
  }));
}

function stated(
  { stated: all, fromUs, toUs }: Claim,
  readings: Readings,
  asRecorded: boolean,
): Episode[] {
  const own = all.filter((it) => it.asRecorded === asRecorded);
  const timesUs = [fromUs, ...own.flatMap((it) => [it.startUs, it.untilUs]), toUs];
  const isOrdered = isAscending(timesUs, (one, other) => natural(one, other) || -1);
  need(isOrdered && own.length <= STATED_MAX, "its stated figures are not of its period");
  // The first reading after a withheld period may go on with an episode of that period.
  const readUs = readings.current.map((it) => it.timeUs).sort(natural);
  const shortenedUs = readings.fromUs > fromUs ? [readings.fromUs] : [];
  const endsUs = [...shortenedUs, ...readings.withheld.map((it) => it.toUs)];
  const nextUs = endsUs.map((endUs) => readUs.find((it) => it >= endUs));
  const edgesUs = new Set([fromUs, ...endsUs, ...nextUs]);
  return own.map(({ startUs, untilUs, isOpen, peak }) => ({
    ...begun(startUs, null),
    ...{ untilUs, isOpen, peak, isCutBefore: edgesUs.has(startUs) },
  }));
}
