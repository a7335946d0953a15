/** Derives the chart of the evidence for an alarm: its readings, limits, legs and excursions. */

import { natural } from "../core/bytes.js";
import { isNumber } from "../core/canonical.js";
import { type CheckedExcursion, leading } from "../verify/excursions/result.js";
import type { Sample } from "../verify/ledger-types.js";
import { say } from "../wording/catalogue.js";
import { minutes } from "../wording/clauses.js";
import { name, value } from "../wording/phrases.js";
import type { Point, Trip } from "./report.js";

/** The chart has so much around the excursions, or else a quarter of their length. */
const MARGIN_MS = 3_600_000;

const ms = (timeUs: bigint) => Number(timeUs / 1000n);

export function tripOf(it: CheckedExcursion): Trip {
  const { judge, readings } = it;
  const { fromUs, toUs } = readings;
  const figures = leading(it);
  const points = (samples: readonly Sample[]) =>
    samples
      .toSorted((one, other) => natural(one.timeUs, other.timeUs))
      .flatMap((each): Point[] => {
        const read = judge ? judge.read(each.value) : each.value;
        return isNumber(read) ? [[ms(each.timeUs), Number(read)]] : [];
      });
  const every = [...figures.excursions, ...it.current.excursions];
  const endsMs = every
    .flatMap((each) => [ms(each.previousUs ?? each.startUs), ms(each.untilUs)])
    .sort(natural);
  const [firstMs = ms(fromUs), lastMs = ms(toUs)] = [endsMs[0], endsMs.at(-1)];
  const marginMs = Math.max(MARGIN_MS, (lastMs - firstMs) / 4);
  const legs = it.legs.map((leg, at) => {
    const heldUs = figures.shares.reduce(
      (sum, each) => sum + (each.leg === leg ? each.heldUs : 0n),
      0n,
    );
    return {
      fromMs: ms(leg.fromUs),
      toMs: ms(it.legs[at + 1]?.fromUs ?? it.toUs),
      custodian: name(leg.custodian),
      held: heldUs ? minutes(heldUs).replace(/ minutes?/, " min") : "",
    };
  });
  const authors = readings.hours.length
    ? `${say("devices", readings.hours, readings.recordings)} `
    : "";
  const later = it.laterBlocks ? `${say("later_blocks", it)} ` : "";
  return {
    fromMs: Math.max(ms(fromUs), firstMs - marginMs),
    toMs: Math.min(ms(toUs), lastMs + marginMs),
    readings: points(readings.current),
    asRecorded: readings.corrections.length ? points(readings.asRecorded) : [],
    limits: (judge?.limits ?? []).map((each) => [
      Number(each.number),
      `limit ${value(each.number)}`,
    ]),
    legs,
    excursions: figures.excursions.map((each) => [ms(each.startUs), ms(each.untilUs)]),
    caption: `${authors}The sender chose the period: ${say("span", fromUs, toUs)}. The ledger is shown as of ${say("dated", it.header.timeUs)}. ${later}Proven is what was recorded: not that it is true, its unit, or who is at fault.`,
  };
}
