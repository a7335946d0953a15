/** Who had the twin throughout a period: its entries of custody, and before those its owners. */

import { errorsAs } from "../../core/errors.js";
import { need } from "../series/records.js";
import { fields, int, stored } from "../shapes.js";
import { isReport, LACKS, runOfEntries } from "./entries.js";
import { greatest, least, legAt } from "./episodes.js";
import { type Claim, type Records, type State, stateAt, take } from "./records.js";
import type { CustodyEntry, Leg } from "./result.js";

/** Returns the legs of the period, and the entries in the file; or throws PROOF_STATE. */
export function checkLegs(claim: Claim, records: Records) {
  const entries = errorsAs("PROOF_STATE", () => checkEntries(claim, records.last));
  const [oldest] = entries;
  const all = oldest && oldest.sinceUs <= claim.fromUs ? [] : owners(claim, records, oldest);
  for (const { receiver, sinceUs, kind, giver } of entries) {
    if (receiver !== giver || !all.length)
      all.push({ custodian: receiver, fromUs: sinceUs, kind, giver });
  }
  const legs = all
    .slice(legAt(all, claim.fromUs))
    .filter((it) => it.fromUs < claim.toUs)
    .map((it) => ({ ...it, fromUs: greatest(it.fromUs, claim.fromUs) }));
  return { legs, entries };
}

/** Times never fall, so a run from before the period until after it leaves none out. */
function checkEntries(claim: Claim, state: State): CustodyEntry[] {
  const raw = take(state, `custody/${claim.id}`);
  if (!raw) return [];
  const count = stored(raw, fields({ entries: int }), "the record of a custody").entries;
  const { first, keys, entries } = runOfEntries(claim.id, [...state.values.values()]);
  const [oldest, newest] = [entries[0], entries.at(-1)];
  need(oldest && newest, LACKS);
  const begins = first === 1 || (oldest.sinceUs < claim.fromUs && !isReport(oldest));
  const ends = BigInt(first + entries.length - 1) === count || newest.sinceUs >= claim.toUs;
  need(begins && ends, LACKS);
  for (const key of keys) take(state, key);
  return entries;
}

/**
 * Returns the legs before the first entry.
 *
 * Each sale comes with the state before it, so that no change of the owner goes unexplained.
 */
function owners(claim: Claim, records: Records, entry: CustodyEntry | undefined): Leg[] {
  const [first, ...later] = records.states;
  const { height, timeUs } = first.header;
  const isNew =
    first.twin.version === 1n ||
    records.events.some(({ event, header }) => event.version === 1n && header.height === height);
  need(isNew || timeUs <= claim.fromUs, "it lacks the owner at its beginning");
  const untilUs = entry ? least(entry.sinceUs, claim.toUs) : claim.toUs;
  const end = entry?.origin.height ?? records.last.header.height + 1n;
  let sales = records.events.filter(
    (it) =>
      it.event.kind === "TWIN_TRANSFERRED" && height < it.header.height && it.header.height < end,
  );
  let leg: Leg = { custodian: first.twin.owner, fromUs: claim.fromUs, kind: "owner", giver: "" };
  const legs = [leg];
  for (const state of later) {
    const due = sales.filter((it) => it.header.height <= state.header.height);
    sales = sales.slice(due.length);
    for (const { header, applied } of due) {
      const sale = applied?.operation.kind;
      const isWhole = sale?.case === "transferTwin" && stateAt(records, header.height - 1n);
      need(isWhole, "it lacks a part of a sale");
      const soldUs = least(sale.value.observedAtUs ?? header.timeUs, header.timeUs);
      if (soldUs >= untilUs) return legs;
      const fromUs = greatest(soldUs, leg.fromUs);
      leg = { custodian: sale.value.newOwner, fromUs, kind: "owner", giver: leg.custodian };
      legs.push(leg);
    }
    need(state.header.height >= end || state.twin.owner === leg.custodian, "it lacks a sale");
  }
  need(!entry || entry.giver === leg.custodian, "it lacks a sale");
  return legs;
}
