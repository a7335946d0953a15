/** Who had the twin throughout a period: its entries of custody, and before those its owners. */

import { equal } from "../../core/bytes.js";
import { errorsAs } from "../../core/errors.js";
import { need } from "../series/records.js";
import { fields, int, stored } from "../shapes.js";
import { isReport, LACKS, runOfEntries } from "./entries.js";
import { greatest, least, legAt } from "./episodes.js";
import { type Claim, type Records, type State, stateAt, take } from "./records.js";
import type { CustodyEntry, Leg } from "./result.js";

/** The updates that it takes. A single sale would show in the next state. */
const SALE_AND_BACK = 2;
const EVENT_KINDS = {
  "hand-over": "TWIN_HANDED_OVER",
  sale: "TWIN_TRANSFERRED",
  "take-over": "TWIN_HANDED_OVER",
  lost: "CUSTODY_REPORTED",
  unanswered: "CUSTODY_REPORTED",
};
const PLAIN = { isTaken: false, isProven: true };

/** Returns the legs of the period, and the entries in the file; or throws PROOF_STATE. */
export function checkLegs(claim: Claim, records: Records) {
  const entries = errorsAs("PROOF_STATE", () => checkEntries(claim, records.last));
  const [oldest] = entries;
  let all: Leg[] = [];
  if (!oldest || oldest.sinceUs > claim.fromUs) {
    const [own, untilVersion] = owners(claim, records, oldest);
    const isProven =
      isShown(records, untilVersion) && !(oldest && isUnordered(records, oldest, untilVersion));
    all = own.map((it) => ({ ...it, isProven }));
    const endUs = oldest?.sinceUs ?? claim.toUs;
    all = sinceCreation(records, all, untilVersion).filter((it) => it.fromUs < endUs);
  }
  for (const { receiver, sinceUs, kind, giver } of entries) {
    const previous = all.at(-1);
    if (receiver === previous?.custodian) continue;
    if (previous && kind === "take-over") all[all.length - 1] = { ...previous, isTaken: true };
    all.push({ custodian: receiver, fromUs: sinceUs, kind, giver, ...PLAIN });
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

/** Returns how many updates after a state, and before a version, have no receipt. */
function unshown({ events }: Records, { twin }: State, untilVersion: bigint): bigint {
  const versions = new Set(events.map((it) => it.event.version));
  const shown = [...versions].filter((it) => twin.version < it && it < untilVersion);
  return untilVersion - twin.version - 1n - BigInt(shown.length);
}

/** Returns whether no sale can be hidden. Another in its block would mask a single one. */
function isShown(records: Records, untilVersion: bigint): boolean {
  const isMasking = records.events.some(({ event, header }) => {
    const isSale = event.kind === "TWIN_TRANSFERRED" && event.version <= untilVersion;
    const state = isSale && stateAt(records, header.height - 1n);
    return state && unshown(records, state, event.version) > 0n;
  });
  return !isMasking && unshown(records, records.states[0], untilVersion) < SALE_AND_BACK;
}

/** Returns whether a sale of an entry's block may precede it, since its receipt is lacking. */
function isUnordered(records: Records, entry: CustodyEntry, untilVersion: bigint): boolean {
  const own = records.events.filter((it) => it.header.height === entry.origin.height);
  return (
    ownEvent(records, entry) < 0 &&
    own.some(({ event }) => event.kind === "TWIN_TRANSFERRED" && event.version < untilVersion)
  );
}

/** Marks the owners before the first state as unproven, if its block can have a sale. */
function sinceCreation(records: Records, legs: Leg[], untilVersion: bigint): Leg[] {
  const [{ header, twin }] = records.states;
  const end = least(twin.version + 1n, untilVersion);
  const others = records.events.filter((it) => it.event.kind !== "TWIN_TRANSFERRED");
  const shown = new Set(others.map((it) => it.event.version).filter((it) => 1n < it && it < end));
  const earlier = legs.filter((it) => it.fromUs < header.timeUs);
  const last = earlier.at(-1);
  if (!last || BigInt(shown.size + 2) >= end) return legs;
  const rest = [{ ...last, fromUs: header.timeUs }, ...legs.slice(earlier.length)];
  return [...earlier.map((it) => ({ ...it, isProven: false })), ...rest];
}

/** Returns the position of an entry's event; -1 if the file lacks its receipt. */
function ownEvent({ events }: Records, { kind, origin }: CustodyEntry): number {
  return events.findIndex(
    (it) => it.event.kind === EVENT_KINDS[kind] && equal(it.transactionId, origin.transactionId),
  );
}

/** Returns the events before an entry's own; without its receipt, those of earlier blocks. */
function before(records: Records, entry: CustodyEntry): Records["events"] {
  const own = ownEvent(records, entry);
  if (own >= 0) return records.events.slice(0, own);
  return records.events.filter((it) => it.header.height < entry.origin.height);
}

/**
 * Returns the legs before the first entry, and a version from which no sale changes them.
 *
 * Each sale comes with the state before it, so that no change of the owner goes unexplained.
 */
function owners(claim: Claim, records: Records, entry: CustodyEntry | undefined): [Leg[], bigint] {
  const [first, ...later] = records.states;
  const { height, timeUs } = first.header;
  const isNew =
    first.twin.version === 1n ||
    records.events.some(({ event, header }) => event.version === 1n && header.height === height);
  need(isNew || timeUs <= claim.fromUs, "it lacks the owner at its beginning");
  const untilUs = entry ? least(entry.sinceUs, claim.toUs) : claim.toUs;
  const end = entry?.origin.height ?? records.last.header.height + 1n;
  let sales = (entry ? before(records, entry) : records.events).filter(
    (it) => it.event.kind === "TWIN_TRANSFERRED" && height < it.header.height,
  );
  let leg: Leg = {
    custodian: entry && end <= height ? entry.giver : first.twin.owner,
    fromUs: claim.fromUs,
    kind: "owner",
    giver: "",
    ...PLAIN,
  };
  const legs = [leg];
  for (const state of later) {
    const due = sales.filter((it) => it.header.height <= state.header.height);
    sales = sales.slice(due.length);
    for (const { header, event, applied } of due) {
      const sale = applied?.operation.kind;
      const isWhole = sale?.case === "transferTwin" && stateAt(records, header.height - 1n);
      need(isWhole, "it lacks a part of a sale");
      const soldUs = least(sale.value.observedAtUs ?? header.timeUs, header.timeUs);
      if (soldUs >= untilUs) return [legs, event.version];
      const fromUs = greatest(soldUs, leg.fromUs);
      leg = {
        custodian: sale.value.newOwner,
        fromUs,
        kind: "owner",
        giver: leg.custodian,
        ...PLAIN,
      };
      legs.push(leg);
    }
    need(state.header.height >= end || state.twin.owner === leg.custodian, "it lacks a sale");
  }
  need(!entry || entry.giver === leg.custodian, "it lacks a sale");
  const own = entry && records.events[ownEvent(records, entry)];
  if (own) return [legs, own.event.version];
  const state = records.states.find((it) => it.header.height >= end) ?? records.last;
  const versions = [
    state.twin.version + 1n,
    ...records.events.flatMap((it) => (it.header.height > end ? it.event.version : [])),
  ];
  return [legs, versions.reduce(least)];
}
