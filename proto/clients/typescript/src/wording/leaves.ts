/** The words for each kind of a twin's leaves, which follow `the ledger held`. */

import { toHex } from "../core/bytes.js";
import { fail } from "../core/errors.js";
import { partition } from "../core/names.js";
import { presentReaders } from "../verify/claims/records.js";
import type { CommandLeaf, ContentLeaf, Leaf, Origin, SeriesBinding } from "../verify/result.js";
import { moment } from "./formats.js";
import { type Json, jsonText, object, valueJson } from "./json.js";
import {
  answerPhrase,
  contentPhrase,
  linkPhrase,
  listing,
  name,
  names,
  partPhrase,
  plural,
  propertyPhrase,
  readersPhrase,
  requestPhrase,
  seriesReaders,
  value,
  withThe,
} from "./phrases.js";

interface Kind {
  readonly nouns: readonly [one: string, many: string];
  /** Whether a twin without such leaves is said to have 0 of them. */
  readonly countsZero?: boolean;
  /** The words before the authors of a leaf's origin, if "It was last written by" would mislead. */
  readonly written?: string;
}

/** The kinds, in the order in which a twin's leaves are listed. */
const KINDS: Record<Leaf["kind"], Kind> = {
  property: { nouns: ["property", "properties"], countsZero: true },
  relationship: { nouns: ["relationship", "relationships"], countsZero: true },
  command: { nouns: ["command", "commands"] },
  series: {
    nouns: ["series", "series"],
    written: "This does not show who recorded which sample. The last to add or correct any was",
  },
  content: {
    nouns: ["private property or file", "private properties or files"],
    written: "The record alone does not show what it says. It was last written by",
  },
  "private series": {
    nouns: ["private series", "private series"],
    written:
      "No count or latest value in this file includes its private samples. It was last changed by",
  },
};

/** Returns leaves kind by kind, and within a kind in the order of their keys. */
export function byKind(leaves: readonly Leaf[]): Leaf[] {
  return Object.keys(KINDS).flatMap((kind) => leaves.filter((leaf) => leaf.kind === kind));
}

/** Returns `2 properties and 1 relationship`. */
export function countLeaves(leaves: readonly Leaf[]): string {
  const counts = Object.entries(KINDS).flatMap(([kind, { nouns, countsZero }]) => {
    const count = leaves.filter((leaf) => leaf.kind === kind).length;
    return count > 0 || countsZero ? [plural(count, ...nouns)] : [];
  });
  return listing(counts);
}

/** Returns the sentence on who wrote a leaf. Not "set by": that may have been an increment. */
export function originSentence(
  { kind, origin }: Leaf,
  written = KINDS[kind].written ?? "It was last written by",
): string {
  return `${written} ${names(origin.authors)} on ${moment(origin.blockTimeUs)}.`;
}

/** Returns the words for a leaf that a twin has. */
export function present(twinId: string, leaf: Leaf): string {
  switch (leaf.kind) {
    case "property":
      return `${value(leaf.value)} as ${propertyPhrase(twinId, leaf.path, leaf.section === "desired")}`;
    case "relationship": {
      const properties = withThe("properties", leaf.fields.get("properties") ?? null);
      return `a ${linkPhrase(twinId, leaf.name, leaf.target)}${properties}`;
    }
    case "series": {
      const samples = `${plural(leaf.count, "public sample")} of ${partPhrase(twinId, leaf.name)}`;
      return `${samples} (the latest: ${value(leaf.value)} on ${moment(leaf.latestUs)})`;
    }
    case "command":
      return command(twinId, leaf);
    case "content":
      return content(twinId, leaf);
    case "private series": {
      const readers = seriesReaders([...new Set(leaf.bindings.flatMap(presentReaders))].sort());
      return `a record of the PRIVATE series ${name(leaf.name)} of ${name(twinId)} (all or some of it for ${readers})`;
    }
  }
}

function command(twinId: string, leaf: CommandLeaf): string {
  const sent = `sent by ${name(leaf.sender)}${withThe("value", leaf.value)}`;
  const answer = leaf.answered
    ? `answered ${answerPhrase(leaf.result, leaf.error)}`
    : `with no answer (one was due before ${moment(leaf.deadlineUs)})`;
  return `${requestPhrase(twinId, leaf.name, leaf.number)}, ${sent}, ${answer}`;
}

function content(
  twinId: string,
  { path, number, erasedThrough, erasure, readers }: ContentLeaf,
): string {
  const target = `a record of ${contentPhrase(twinId, path)}`;
  if (number >= erasedThrough) return `${target} (for ${readersPhrase(readers)})`;
  const { authors, blockTimeUs } = erasure ?? fail("DATA_DAMAGED", "the record of an erasure");
  return `${target}, which ${names(authors)} erased on ${moment(blockTimeUs)}`;
}

/** Returns the words for a key, of a known kind, at which a twin has no leaf. */
export function absent(twinId: string, key: string): string {
  const [top, rest] = partition(key, "/");
  switch (top) {
    case "relationship":
      return `no ${linkPhrase(twinId, ...partition(rest, "/"))}`;
    case "telemetry":
      return `no public samples of ${partPhrase(twinId, rest)}`;
    case "command": {
      const [command, number] = partition(rest, "/#");
      const request = requestPhrase(twinId, command, BigInt(number));
      return `no ${request} (a twin keeps only its newest requests)`;
    }
    case "content":
      return `no record of ${contentPhrase(twinId, rest)}`;
    case "private":
      return `no record that ${partPhrase(twinId, partition(rest, "/")[1])} is a private series`;
    default: {
      let caveat = `longer names, beginning ${name(rest)}/, and private values are not covered`;
      if (rest.includes("/"))
        caveat += "; nor is an entry of a table that is stored under a shorter name";
      return `nothing as ${propertyPhrase(twinId, rest, top === "desired")} (${caveat})`;
    }
  }
}

/** Returns a leaf in full, for the technical details. */
export function leafLine(twinId: string, leaf: Leaf): string {
  if (leaf.kind === "property") return `${twinId} ${leaf.key} = ${jsonText(valueJson(leaf.value))}`;
  const fields = [...leaf.fields].map(([key, item]): [string, Json] => [key, valueJson(item)]);
  if (leaf.kind === "private series") fields.push(["bindings", leaf.bindings.map(bindingJson)]);
  const decoded = leaf.kind === "content" ? contentFields(leaf) : [];
  // The naming stands first, and no field of the record replaces it.
  return `${twinId} ${jsonText(new Map([...naming(leaf), ...fields, ...decoded, ...naming(leaf)]))}`;
}

function naming(leaf: Leaf): Map<string, Json> {
  if ("path" in leaf) return object({ path: leaf.path });
  if (leaf.kind === "relationship") return object({ name: leaf.name, target: leaf.target });
  return object(
    leaf.kind === "command" ? { name: leaf.name, number: leaf.number } : { name: leaf.name },
  );
}

function contentFields({ commitment, erasure, holders }: ContentLeaf): Map<string, Json> {
  return object({
    commitment: toHex(commitment),
    erasure: erasure && originJson(erasure),
    holders: holders.map(({ member, since, asked }) => object({ member, since, asked })),
  });
}

function bindingJson(binding: SeriesBinding): Json {
  const { owner, readers, keepDays, fromUs, toUs, named, custodian, handedUs, ...heights } =
    binding;
  const leg: Record<string, Json> = custodian
    ? { named: [...(named ?? [])], custodian, handed_us: handedUs ?? 0n }
    : {};
  const terms = { owner, readers: [...readers], keep_days: keepDays, from_us: fromUs, to_us: toUs };
  return object({ ...terms, ...heights, removed: [...heights.removed], ...leg });
}

function originJson(origin: Origin): Json {
  return object({
    transaction_id: toHex(origin.transactionId),
    authors: [...origin.authors],
    observed_at_us: origin.observedAtUs,
    block_time_us: origin.blockTimeUs,
    height: origin.height,
    index: origin.index,
  });
}
