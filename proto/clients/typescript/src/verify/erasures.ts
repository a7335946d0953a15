/**
 * Erasure files: docs/formats/segments.md, "Confirmations".
 *
 * The ledger's records name the holders, so the sender can leave none out.
 */

import { equal, natural } from "../core/bytes.js";
import { decode } from "../core/canonical.js";
import { attempt, errorsAs, fail } from "../core/errors.js";
import { inDomain } from "../core/hashes.js";
import { verifySignature } from "../core/keys.js";
import { MAX_BYTES, VALUES_MAX } from "./bundle.js";
import { keyText, presentReaders } from "./claims/records.js";
import type { Member, PrivateSeriesLeaf, SeriesBinding } from "./ledger-types.js";
import type { Duty, Proven, VerifiedErasure } from "./result.js";
import { DAY_US } from "./series/days.js";
import { collectionOf, holdersOf, isHolder } from "./series/records.js";
import { bytes, fields, int, list, record, type Shape, stored, str, tuple } from "./shapes.js";

export const ERASURE = "twinledger-erasure/v1\n";

type Signed = { readonly body: Uint8Array; readonly signature: Uint8Array };

const count: Shape<bigint> = (it) => (int(it) < 0 ? fail("MALFORMED") : int(it));
const shared = {
  chainId: bytes,
  member: str,
  destroyed: count,
  height: count,
  missing: count,
  timeUs: count,
};
const onPath = record("statement", {
  ...shared,
  twinId: str,
  path: str,
  holds: count,
  problem: str,
});
const onCollection = record("statement", {
  ...shared,
  collection: str,
  firstDay: count,
  mirrors: count,
  lateMirrors: count,
});
const deadMember = fields({ witnessKeys: list(bytes) });

/** Returns the parts of an erasure file, unverified; or throws PROOF_MALFORMED. */
export function decodeErasure(raw: Uint8Array) {
  const items =
    raw.length <= MAX_BYTES &&
    errorsAs("PROOF_MALFORMED", () => decode(raw.subarray(ERASURE.length), VALUES_MAX));
  const parts = attempt(() => {
    const [bundles, statements] = tuple(2)(items);
    const signed = new Map<string, Signed>();
    for (const [member, about, body, signature] of list(tuple(4))(statements)) {
      signed.set(`${str(member)} ${str(about)}`, {
        body: bytes(body),
        signature: bytes(signature),
      });
    }
    return { bundles: tuple(2, 3)(bundles).map(bytes), signed };
  });
  return parts ?? fail("PROOF_MALFORMED", "an erasure has 2 or 3 proofs, and statements");
}

/** Checks that each duty in the verified records is confirmed by a key that the file proves. */
export function checkErasure(
  [records, head, left]: readonly Proven[],
  signed: ReadonlyMap<string, Signed>,
): VerifiedErasure {
  const [only, other] = records?.claim.kind === "parts" ? records.claim.twins : [];
  if (records?.claim.kind !== "parts" || !only || other || !head?.trusted) {
    return fail("PROOF_INVALID", "it does not begin with one twin and a head");
  }
  const [claim, { checkpoint, cosignatures }] = [records.claim, head.certificate];
  if (
    checkpoint.origin !== records.certificate.checkpoint.origin ||
    checkpoint.size <= claim.header.height
  ) {
    fail("PROOF_INVALID", "its head is older than its records");
  }
  const [{ id }, { members }] = [only.twin, head.trusted.consortium];
  const [signedS = 0n] = cosignatures.map((it) => it.timestampS).sort(natural);
  const today = greatest([head.claim.header.timeUs, signedS * 1_000_000n]) / DAY_US;
  const duties = only.leaves.flatMap((leaf): Duty[] => {
    if (leaf.kind === "private series") return [...seriesDuties(leaf, members, today)];
    if (leaf.kind !== "content") return [];
    const usual = { path: leaf.path, collection: "", firstDay: 0n, isOfAll: false };
    return leaf.holders.map(({ member, asked, since }) => ({
      ...usual,
      member,
      asked,
      holds: since > 0,
    }));
  });
  const due = duties.filter((each) => each.asked || each.firstDay);
  if (!due.length) fail("ERASURE_UNCONFIRMED", "nobody was asked to destroy anything of it");
  const owing = new Set<string>();
  const confirmed = due.flatMap((duty) => {
    const it = signed.get(`${duty.member} ${duty.collection || duty.path}`);
    const isSigned =
      it && witnessKeys(duty.member, members, left).some((key) => hasSigned(key, it));
    const word = isSigned && attempt(() => confirmation(duty, it.body, records.chainId, id));
    if (!word) owing.add(duty.member);
    return word ? { ...duty, ...word } : [];
  });
  if (owing.size)
    fail("ERASURE_UNCONFIRMED", `it lacks the word of ${[...owing].sort().join(", ")}`);
  return { kind: "erasure", proven: { ...records, claim }, id, duties, confirmed };
}

/** Returns the greatest of some numbers, and at least 0. */
export function greatest(numbers: readonly bigint[]): bigint {
  return numbers.reduce((most, each) => (natural(each, most) > 0 ? each : most), 0n);
}

function* seriesDuties(
  series: PrivateSeriesLeaf,
  members: readonly Member[],
  today: bigint,
): Generator<Duty> {
  const [path, everybody] = [`telemetry/${series.name}`, members.map((each) => each.name)];
  const named = series.bindings.map((each) => [collectionOf(each), each] as const);
  for (const [collection, { readers, keepDays }] of new Map(named)) {
    const bindings = named.flatMap(([name, each]) => (name === collection ? each : []));
    for (const member of new Set(holdersOf(readers, everybody).sort())) {
      const lost = bindings.filter((each) => !isHolder(presentReaders(each), member));
      const holds = lost.length < bindings.length;
      const asked = greatest(lost.map((each) => heightOfLoss(each, member)));
      const firstDay = holds && keepDays ? greatest([today - keepDays]) : 0n;
      yield { path, member, collection, asked, firstDay, holds, isOfAll: readers.includes("all") };
    }
  }
}

function heightOfLoss({ readers, removed, erased }: SeriesBinding, member: string): bigint {
  const [own, heights] = [readers.filter((each) => isHolder([each], member)), new Map(removed)];
  return greatest(own.map((each) => heights.get(each) ?? erased));
}

/** Returns a member's keys that were not convicted, or its last ones if it has left. */
function witnessKeys(name: string, members: readonly Member[], left?: Proven): Uint8Array[] {
  const nodes = members.find((each) => each.name === name)?.nodes;
  const keys = nodes?.flatMap((it) => [
    it.disqualified ? undefined : it.witnessKey,
    it.previousKey,
  ]);
  if (keys) return keys.filter((each) => each !== undefined);
  const values = left?.claim.kind === "state" ? left.claim.values : [];
  const raw = values.find(({ key }) => keyText(key) === `dead-member/${name}`)?.value;
  return raw ? stored(raw, deadMember, "the record of a former member").witnessKeys : [];
}

function hasSigned(key: Uint8Array, { body, signature }: Signed): boolean | undefined {
  return attempt(() => {
    verifySignature(key, inDomain("sign-holding", body), signature);
    return true;
  });
}

/** Returns the time and the mirrors of a statement, or false unless it confirms the duty. */
function confirmation(duty: Duty, body: Uint8Array, chainId: Uint8Array, twinId: string) {
  const it = (duty.collection ? onCollection : onPath)(decode(body, VALUES_MAX));
  const covers =
    "path" in it
      ? it.twinId === twinId && it.path === duty.path && /^[A-Z_]{0,64}$/.test(it.problem)
      : it.collection === duty.collection &&
        it.firstDay >= duty.firstDay &&
        it.destroyed <= it.height;
  const isOwn = equal(it.chainId, chainId) && it.member === duty.member;
  const mirrors = "mirrors" in it ? it.mirrors : 0n;
  return covers && isOwn && it.destroyed >= duty.asked && { timeUs: it.timeUs, mirrors };
}
