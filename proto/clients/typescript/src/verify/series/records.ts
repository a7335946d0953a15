/** Reads the ledger's records of a private series: docs/formats/protocol-3.md, "State". */

import { chunks, compare, equal, toHex } from "../../core/bytes.js";
import { encode } from "../../core/canonical.js";
import { errorsAs, fail } from "../../core/errors.js";
import { domainHash, ZERO_HASH } from "../../core/hashes.js";
import { memberOf } from "../../core/names.js";
import type { ClaimOf } from "../bundle.js";
import { checkIncluded } from "../chain/trust.js";
import { keyText, presentReaders } from "../claims/records.js";
import { checkOrder, checkPart, checkValue } from "../claims/state.js";
import type { BlockHeader, Checkpoint, PrivateSeriesLeaf, SeriesBinding } from "../ledger-types.js";
import { bytes, fields, int, list, stored, str } from "../shapes.js";
import type { SealWord } from "./result.js";

const LINK_BYTES = 84;

const seal = fields({
  number: int,
  segments: int,
  digest: bytes,
  root: bytes,
  sealer: str,
  confirmed: list(str),
  disputed: list(str),
});
const dayRecord = fields({ segments: int, digest: bytes, seals: list(seal) });
const collectionRecord = fields({ days: bytes, firstDay: int });

export type Seal = ReturnType<typeof seal>;
export type Day = ReturnType<typeof dayRecord>;

/** A binding with its position, its collection, and the key of its hour 0. */
export interface Slot {
  readonly number: number;
  readonly key: bigint;
  readonly collection: string;
  readonly binding: SeriesBinding;
}

/** Returns the bindings, each closed leg ending where the next custodian's begins. */
export function narrowed(bindings: readonly SeriesBinding[]): SeriesBinding[] {
  return bindings.map((it, position) => {
    if (!it.closed || !it.custodian || it.erased) return it;
    let { toUs, handedUs = 0n } = it;
    if (handedUs < toUs) handedUs = toUs;
    for (const each of bindings.slice(position + 1).filter(({ begun }) => begun >= it.closed)) {
      const follows = it.fromUs <= each.fromUs && each.fromUs < each.toUs;
      if (follows && each.custodian !== it.custodian && each.fromUs < toUs) toUs = each.fromUs;
      if (each.handedUs && each.begun <= each.ended && each.handedUs < handedUs) {
        handedUs = each.handedUs;
      }
    }
    return toUs < it.toUs ? { ...it, toUs, handedUs, ended: it.closed } : it;
  });
}

export function need(condition: unknown, fault: string): asserts condition {
  if (!condition) fail("PROOF_STATE", fault);
}

/** The checked state of a claim. Each value is taken once, and none may be left over. */
export class Records {
  readonly header: BlockHeader;
  readonly id: string;
  readonly series: PrivateSeriesLeaf;
  readonly slots: readonly Slot[];
  readonly values: Map<string, Uint8Array | null>;

  constructor({ block, twin, number, values }: ClaimOf<"series">["state"], head: Checkpoint) {
    this.header = checkIncluded(head, block);
    errorsAs("PROOF_STATE", () => {
      const keys = values.map((each) => each.key);
      checkOrder(keys, compare, "PROOF_STATE");
      for (const value of values) checkValue(this.header, value);
    });
    const [series, other] = checkPart(this.header, twin).leaves;
    need(series?.kind === "private series" && !other, "it has no series");
    this.id = twin.id;
    this.series = series;
    this.values = new Map(values.map(({ key, value }) => [keyText(key), value]));
    const numbered = this.take(`twin-number/${number}`);
    need(equal(numbered, encode(twin.id)), "it has the number of another twin");
    this.slots = series.bindings.map((binding, position) => ({
      number: position,
      key: (number << 24n) | (series.number << 13n) | BigInt(position << 5),
      collection: collectionOf(binding),
      binding,
    }));
  }

  /** Returns the days of a collection that have a segment. */
  takeDays(collection: string): bigint[] {
    const raw = this.take(`collection/${collection}`);
    const { days, firstDay } = stored(raw, collectionRecord, "the record of a collection");
    return [...days].flatMap((byte, at) =>
      [0, 1, 2, 3, 4, 5, 6, 7].flatMap((bit) =>
        (byte >> bit) & 1 ? firstDay + BigInt(8 * at + bit) : [],
      ),
    );
  }

  takeDay(collection: string, day: bigint): Day {
    const raw = this.take(`collection-day/${collection}/${day}`);
    return stored(raw, dayRecord, "the record of a day");
  }

  finish(): void {
    need(!this.values.size, "it has a record that it does not need");
  }

  private take(key: string): Uint8Array {
    const raw = this.values.get(key);
    need(raw?.length, `it lacks the record ${key}`);
    this.values.delete(key);
    return raw;
  }
}

export function collectionOf({ owner, readers, keepDays }: SeriesBinding): string {
  return toHex(domainHash("collection", encode([owner, [...readers], keepDays])).subarray(0, 16));
}

/** Returns the members of some readers. `all` stands for `everybody`. */
export function holdersOf(readers: readonly string[], everybody: readonly string[]): string[] {
  return readers.flatMap((it) => (it === "all" ? everybody : (it.split(/[:/]/)[1] ?? [])));
}

export function isHolder(readers: readonly string[], member: string): boolean {
  return holdersOf(readers, [member]).includes(member);
}

export function sealIn(record: Day, number: bigint): Seal {
  const named = record.seals.find((each) => each.number === number);
  need(named, "it names a seal that the ledger does not have");
  return named;
}

export function chained(digest: Uint8Array, links: readonly Uint8Array[]): Uint8Array {
  return links.reduce((last, link) => domainHash("segment-chain", last, link), digest);
}

/** Returns the links after a seal, or throws unless they are all. */
export function checkLinks(record: Day, after: Seal | null, raw: Uint8Array): Uint8Array[] {
  const links = chunks(raw, LINK_BYTES);
  need(
    raw.length === Number(record.segments - (after?.segments ?? 0n)) * LINK_BYTES &&
      equal(chained(after?.digest ?? ZERO_HASH, links), record.digest),
    "its segments are not those of their day",
  );
  return links;
}

/** Returns who stands for a seal and who against it. Sealing again ends no dispute. */
export function sealWord(record: Day, used: Seal, day: bigint, slot: Slot): SealWord {
  const members = new Set([used.sealer, ...used.confirmed].map(memberOf));
  for (const each of used.disputed) members.delete(memberOf(each));
  const disputers = new Set(record.seals.flatMap((each) => each.disputed));
  return {
    day,
    binding: slot.number,
    number: used.number,
    vouchers: [...members].filter((it) => isHolder(presentReaders(slot.binding), it)).sort(),
    disputers: [...disputers].filter((each) => !members.has(memberOf(each))).sort(),
  };
}
