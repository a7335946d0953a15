/** Checks the claim that a seal is false. It needs nobody's word: seal and segments are compared. */

import { equal } from "../../core/bytes.js";
import { encode } from "../../core/canonical.js";
import { errorsAs } from "../../core/errors.js";
import { ZERO_HASH } from "../../core/hashes.js";
import type { ClaimOf } from "../bundle.js";
import type { Checkpoint } from "../ledger-types.js";
import { asSealed, checkSegments, evidentRefusal, HOURS, hasHour, periodOf } from "./days.js";
import {
  DAY_PART,
  Excerpt,
  figuresOf,
  figuresValue,
  type Leaf,
  OMITTED_PART,
  PART_MASK,
  readOmission,
  together,
} from "./leaves.js";
import {
  chained,
  checkLinks,
  need,
  Records,
  type Seal,
  type Slot,
  sealIn,
  sealWord,
} from "./records.js";
import type { CheckedFalseSeal } from "./result.js";

type Claim = ClaimOf<"false_seal">;
type Fault = CheckedFalseSeal["fault"];

const SURPLUS = "it shows more than it needs";

export function checkFalseSeal(claim: Claim, head: Checkpoint): Omit<CheckedFalseSeal, "kind"> {
  const [records, { day, key, proof }] = [new Records(claim.state, head), claim];
  return errorsAs("PROOF_STATE", () => {
    const slot = records.slots.find((it) => it.key === (key & ~PART_MASK) && !it.binding.erased);
    const isNamed = (key & PART_MASK) <= DAY_PART && !proof.lacks;
    need(slot && isNamed, "it names no leaf that a seal must have");
    const record = records.takeDay(slot.collection, day);
    records.finish();
    const seal = sealIn(record, proof.seal);
    const links = checkLinks(record, null, proof.links).slice(0, Number(seal.segments));
    return {
      ...sealWord(record, seal, day, slot),
      header: records.header,
      id: records.id,
      series: records.series.name,
      collection: slot.collection,
      sealer: seal.sealer,
      root: seal.root,
      fault: faultOf(claim, slot, seal, links),
    };
  });
}

function faultOf(claim: Claim, slot: Slot, seal: Seal, links: Uint8Array[]): Fault {
  const { key, proof } = claim;
  if (!equal(chained(ZERO_HASH, links), seal.digest)) {
    need(!proof.excerpt.length && !proof.segments.length, SURPLUS);
    return { kind: "digest" };
  }
  const [excerpt, isDay] = [new Excerpt(seal.root, proof.excerpt), (key & PART_MASK) === DAY_PART];
  const others = isDay ? HOURS.map((hour) => slot.key | hour) : [0n, slot.key | OMITTED_PART];
  excerpt.needOnly([key, ...others]);
  need(!excerpt.hidden([key, ...others]).length, "its excerpt of the seal is not complete");
  const notes = excerpt.notesAt(key);
  if (!isDay) return hourFault(claim, slot, excerpt, links);
  need(!proof.segments.length && !others.some((each) => excerpt.leaves.has(each)), SURPLUS);
  const hours = others.flatMap((each) => excerpt.figures.get(each) ?? []);
  const figures = hours.length ? [figuresValue(together(hours))] : [];
  need(!equal(encode(notes), encode(figures)), "the seal agrees with its hours");
  return { kind: "day" };
}

function hourFault(
  { day, key, proof }: Claim,
  slot: Slot,
  seal: Excerpt,
  links: Uint8Array[],
): Fault {
  const omissions = [...seal.notesAt(0n), ...seal.notesAt(slot.key | OMITTED_PART)]
    .map(readOmission)
    .filter(({ first, last, hours }) => first <= key && key <= last && hasHour(hours, key));
  const omitted = new Set(omissions.map((each) => each.segment));
  const sent: Leaf[] = [];
  for (const segment of checkSegments([key], 0n, links, proof.segments)) {
    need(!segment.refused.length, "a refusal fits no leaf");
    if (omitted.has(segment.number)) continue;
    need(!segment.excerpt.hidden([key]).length, "its excerpt of a segment is not complete");
    const leaf = segment.excerpt.leaves.get(key);
    if (leaf && !evidentRefusal(leaf, day, segment, slot.binding))
      sent.push(asSealed(leaf, segment));
  }
  const sealed = [...seal.leaves.values()].filter((each) => each.key === key);
  need(!equal(joined(sealed), joined(sent)), "the seal agrees with its segments");
  const figures = (leaves: Leaf[]) =>
    figuresOf(
      leaves.flatMap((it) => it.values),
      leaves.flatMap((it) => it.notes).length,
    );
  const { fromUs } = periodOf(day, [key]);
  return { kind: "hour", fromUs, sealed: figures(sealed), sent: figures(sent) };
}

function joined(leaves: readonly Leaf[]): Uint8Array {
  const lists = ["timesUs", "values", "segments", "notes"] as const;
  return encode(lists.map((name) => leaves.flatMap((leaf) => leaf[name])));
}
