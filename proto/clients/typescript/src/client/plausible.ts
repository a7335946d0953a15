/** Refuses unset clocks and impossible degrees, which the ledger would accept and keep. */

import { fail } from "../core/errors.js";
import { excerpt } from "../core/untrusted.js";
import type { Operation } from "../v1/operation_pb.js";
import type { Batch } from "../v1/telemetry_pb.js";
import type { Value } from "../v1/value_pb.js";

type NamedValue = readonly [path: string, value: Value | undefined];

const DAY_US = 86_400_000_000n;
const IF_MEANT = "If it is meant, connect with allowImplausible";
/** The names that a mirror's map reads as degrees. */
const COORDINATE = /(?:^|\/)(?:(latitude|lat)|longitude|lon|lng)$/i;

/** Throws BAD_SAMPLE_TIME for a time in 1970, and BAD_VALUE for degrees that are out of range. */
export function checkPlausible({ kind }: Operation): void {
  if (kind.case === "askApproval") kind.value.operations.forEach(checkPlausible);
  if (kind.case === "record") kind.value.batches.forEach(checkBatch);
  if (kind.value && "observedAtUs" in kind.value) checkClock("observedAt", kind.value.observedAtUs);
  checkDegrees(namedValues(kind));
}

function checkClock(subject: string, timeUs: bigint | undefined): void {
  // In the east, 1970 begins before it does in UTC.
  if (timeUs !== undefined && timeUs >= -DAY_US && timeUs < 365n * DAY_US) {
    const cause = `${excerpt(subject)} is dated in 1970, as if a clock was never set`;
    fail("BAD_SAMPLE_TIME", `${cause}. ${IF_MEANT}`);
  }
}

function checkBatch({ series, timesUs, doubles, ints, values }: Batch): void {
  checkClock(series, timesUs[0]); // all of them lie in one hour
  if (COORDINATE.test(series)) {
    for (const number of [...doubles, ...ints]) checkRange(series, Number(number));
  }
  for (const value of values) checkValue(series, value, true);
}

/** Returns the values of an operation, except samples. */
function namedValues(kind: Operation["kind"]): NamedValue[] {
  switch (kind.case) {
    case "createTwin":
    case "updateTwin":
    case "migrateTwin":
      return kind.value.changes.map(({ path, change }) => [
        path,
        change.case === "set" ? change.value : undefined,
      ]);
    case "correctSamples":
      return kind.value.changes.map(({ change }) => [
        kind.value.series,
        change.case === "newValue" ? change.value : undefined,
      ]);
    case "relate":
      return [[kind.value.name, kind.value.properties]];
    case "sendCommand":
    case "raiseEvent":
      return [[kind.value.name, kind.value.value]];
    case "answerCommand":
      return kind.value.answer.case === "result"
        ? [[kind.value.name, kind.value.answer.value]]
        : [];
    default:
      return [];
  }
}

/** A number is left alone if crs, or a unit that is not degrees, stands beside it. */
function checkDegrees(values: readonly NamedValue[]): void {
  const projected = values.filter(isProjection).map(([path]) => parentOf(path));
  for (const [path, value] of values) checkValue(path, value, !projected.includes(parentOf(path)));
}

function isProjection([path, value]: NamedValue): boolean {
  if (path === "unit" || path.endsWith("/unit")) return !/^(deg|°)/i.test(`${value?.kind.value}`);
  return path === "crs" || path.endsWith("/crs");
}

function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/") + 1);
}

function checkValue(path: string, value: Value | undefined, isGeographic: boolean): void {
  const kind = value?.kind;
  if (kind?.case === "mapValue" && !kind.value.entries.some(({ key }) => key === "crs")) {
    checkDegrees(kind.value.entries.map((entry) => [`${path}/${entry.key}`, entry.value]));
  } else if (kind?.case === "listValue") {
    for (const item of kind.value.items) checkValue(path, item, isGeographic);
  } else if (isGeographic && (kind?.case === "intValue" || kind?.case === "doubleValue")) {
    checkRange(path, Number(kind.value));
  }
}

function checkRange(path: string, number: number): void {
  const coordinate = COORDINATE.exec(path);
  const most = coordinate?.[1] ? 90 : 180;
  if (coordinate && Math.abs(number) > most) {
    const cause = `${excerpt(path)} gets a number outside -${most} to ${most} degrees`;
    fail("BAD_VALUE", `${cause}. Are latitude and longitude swapped? ${IF_MEANT}`);
  }
}
