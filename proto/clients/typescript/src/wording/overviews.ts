/**
 * The overview: a proof's meaning in half a page, however much the file holds.
 *
 * A short summary is its own overview. A long history is counted instead of listed, and parts of
 * twins take a sentence a twin. Of any other long summary the overview has the beginning and the
 * warnings, and counts the warnings that do not fit. The sentences keep their order, because many
 * refer to the one before.
 */

import { create } from "@bufbuild/protobuf";
import { natural } from "../core/bytes.js";
import { type Operation, OperationSchema } from "../v1/operation_pb.js";
import type {
  CheckedClaim,
  CheckedHistory,
  CheckedParts,
  Leaf,
  TwinRecord,
  Update,
} from "../verify/result.js";
import { duration } from "./entries.js";
import { day, grouped, moment } from "./formats.js";
import { byKind } from "./leaves.js";
import { done } from "./operations.js";
import { grouping, listing, name, names, plural, some, value } from "./phrases.js";

const SENTENCES_MAX = 12;
const CHARACTERS_MAX = 1_500;
const MAIN_MAX = 500;
const OTHER_MAX = 300;
const CUT = "[...]";
const LISTED_MAX = 4;
const NAMED_MAX = 12;

/** A kind of sentence that must not go unnoticed. */
interface Warning {
  /** Finds it outside quotes. It has several words, so no name can imitate it. */
  readonly pattern: RegExp;
  /** Names it where it is only counted. */
  readonly label: string;
  /** Set if it is not understood without the sentence before it. */
  readonly needsContext?: true;
}

const RESTART = /^The companies once restarted/;
const REJECTION = /ledger REJECTED a request/;
const WARNINGS: readonly Warning[] = [
  { pattern: RESTART, label: "a restart of the ledger" },
  { pattern: REJECTION, label: "a REJECTED request" },
  { pattern: /^One entry did not count/, label: "an entry that did not count" },
  { pattern: /and changed nothing; the transaction stands/, label: "a rule that FAILED" },
  { pattern: /could NOT be executed then/, label: "an approval NOT executed" },
  { pattern: /UTC ([^ ]+ ){1,2}DECLINED for /, label: "a party that DECLINED" },
  { pattern: /but that did NOT count/, label: "an answer that did NOT count" },
  { pattern: /^Their signatures are not/, label: "signatures left out" },
  { pattern: /NOT (CHECKED|COUNTED): /, label: "samples NOT CHECKED" },
  { pattern: /a record of the PRIVATE series /, label: "a PRIVATE series" },
  { pattern: /^GAP: /, label: "a GAP" },
  { pattern: /sealed days? are the word of /, label: "whose word a seal is" },
  { pattern: /^The data that is not sealed /, label: "the word of the proof's maker" },
  { pattern: /was retired and (replaced by|belonged to) /, label: "a retired twin" },
  { pattern: /^This file does not show /, label: "models left out" },
  {
    pattern: /CORRECTED or withdrawn|(corrected|withdrew) the sample /,
    label: "CORRECTED samples",
    needsContext: true,
  },
  { pattern: /its content is not in this file/, label: "content left out", needsContext: true },
];

const KINDS = new Map<Operation["kind"]["case"], readonly [one: string, many: string]>([
  ["createTwin", ["creation", "creations"]],
  ["updateTwin", ["update of values", "updates of values"]],
  ["record", ["recording of samples", "recordings of samples"]],
  ["correctSamples", ["correction", "corrections"]],
  ["raiseEvent", ["alarm", "alarms"]],
  ["closeAlarm", ["closing of alarms", "closings of alarms"]],
  ["relate", ["new link", "new links"]],
  ["unrelate", ["removed link", "removed links"]],
  ["sendCommand", ["command", "commands"]],
  ["answerCommand", ["answer to a command", "answers to commands"]],
  ["transferTwin", ["transfer", "transfers"]],
  ["putContent", ["private value or file", "private values or files"]],
]);

/** Returns half a page on a claim, given its summary, whose characters are legible. */
export function overviewOf(summary: readonly string[], claim: CheckedClaim): readonly string[] {
  // A case's summary is written to be short, and none of it may be left out.
  if (claim.kind === "case" || claim.kind === "excursion" || fits(summary)) return summary;
  const [main = "", signed = "", third = ""] = summary;
  const opening = [shortened(main, MAIN_MAX), signed];
  if (claim.kind !== "history" && claim.kind !== "parts") return excerpt(opening, summary);
  if (RESTART.test(third)) opening.push(third);
  const end = closing(summary.length, [], []);
  const own = claim.kind === "history" ? history(claim) : parts(claim);
  const ranked = Array.from(own, ([rank, sentence], index) => ({
    rank,
    index,
    sentence: shortened(sentence, OTHER_MAX),
  }));
  const kept = new Map<number, string>();
  for (const { index, sentence } of ranked.sort((one, other) => one.rank - other.rank)) {
    if (fits([...opening, ...kept.values(), sentence, end])) kept.set(index, sentence);
  }
  return [...opening, ...inOrder(kept).map(([, sentence]) => sentence), end];
}

function fits(sentences: readonly string[]): boolean {
  return sentences.length <= SENTENCES_MAX && sentences.join("").length <= CHARACTERS_MAX;
}

function inOrder(kept: ReadonlyMap<number, string>): [number, string][] {
  return [...kept].sort(([one], [other]) => one - other);
}

/** Cuts a long sentence between words: half a number or an open quote would mislead. */
function shortened(sentence: string, lengthMax: number): string {
  if (sentence.length <= lengthMax) return sentence;
  let end = 0;
  for (const { 0: match, index } of sentence.matchAll(/"[^"]*"| /g)) {
    if (index >= lengthMax - CUT.length) break;
    if (match === " ") end = index;
  }
  return `${sentence.slice(0, end)} ${CUT}`;
}

function warningsIn(sentence: string): Warning[] {
  const ownWords = sentence.replace(/"[^"]*"/g, '""');
  return WARNINGS.filter(({ pattern }) => pattern.test(ownWords));
}

/** Returns whether a sentence says that the ledger rejected a request. */
export function isRejection(sentence: string): boolean {
  return warningsIn(sentence).some(({ pattern }) => pattern === REJECTION);
}

function closing(count: number, all: readonly Warning[], visible: readonly Warning[]): string {
  const labels = WARNINGS.flatMap((kind) => {
    const among = (list: readonly Warning[]) => list.filter((each) => each === kind).length;
    const unseen = among(all) - among(visible);
    return unseen > 0 ? [`${kind.label} (${grouped(unseen)})`] : [];
  });
  const more = labels.length ? `, with WARNINGS that are not shown here: ${listing(labels)}` : "";
  return `This is an overview. The statement in full has ${grouped(count)} sentences${more}.`;
}

function excerpt(opening: readonly string[], summary: readonly string[]): string[] {
  const all = summary.map((sentence, index) => ({ sentence, index, kinds: warningsIn(sentence) }));
  const warnings = all.flatMap(({ kinds }) => kinds);
  const longestClosing = closing(summary.length, warnings, []);
  const others = all.slice(opening.length);
  const alone = WARNINGS.filter((kind) => !kind.needsContext)
    .flatMap((kind) => others.filter(({ kinds }) => kinds.includes(kind)).slice(0, LISTED_MAX))
    .sort((one, other) => one.index - other.index);
  let kept = new Map<number, string>();
  for (const candidates of [alone, others]) {
    for (const { sentence, index } of candidates) {
      const more = new Map(kept).set(index, shortened(sentence, OTHER_MAX));
      if (!fits([...opening, ...withGaps(more), longestClosing])) break;
      kept = more;
    }
  }
  const visible = [...opening, ...kept.values()].flatMap(warningsIn);
  return [...opening, ...withGaps(kept), closing(summary.length, warnings, visible)];
}

/** Returns the sentences after the first two in order, and marks where some are skipped. */
function withGaps(kept: ReadonlyMap<number, string>): string[] {
  return inOrder(kept).map(([index, sentence]) =>
    index === 2 || kept.has(index - 1) ? sentence : `${CUT} ${sentence}`,
  );
}

// Parts of twins.

/** Yields ranked sentences. A product leads: it is the twin with most links to the others. */
function* parts(claim: CheckedParts): Generator<[number, string]> {
  const ids = new Set(claim.twins.map(({ twin }) => twin.id));
  const ends = claim.twins.flatMap(({ twin, leaves }) =>
    leaves.flatMap((it) =>
      it.kind === "relationship" && ids.has(it.target) ? [twin.id, it.target] : [],
    ),
  );
  const byId = grouping(ends, (id) => id);
  const links = ({ id }: TwinRecord) => byId.get(id)?.length ?? 0;
  const twins = claim.twins.toSorted((one, other) => links(other.twin) - links(one.twin));
  const all = twins.map(({ twin }) => name(twin.id));
  if (all.length > 1) yield [0, `The twins are ${some(all, NAMED_MAX)}.`];
  const retired = twins.flatMap(({ twin }) => (twin.retired ? [name(twin.id)] : []));
  if (retired.length) yield [0, `RETIRED at that time: ${some(retired, LISTED_MAX)}.`];
  for (const { twin, leaves } of twins.slice(0, SENTENCES_MAX)) {
    // The shortest first, so that a long text does not push a yes or no out.
    const phrases = valuePhrases(byKind(leaves)).sort((one, other) => one.length - other.length);
    const values = phrases.length ? ` and had ${listing(phrases)}` : "";
    yield [1, `The twin ${name(twin.id)} belonged to ${name(twin.owner)}${values}.`];
  }
}

// Histories.

/** An update whose content is in the file. */
interface Change {
  readonly version: bigint;
  readonly height: bigint;
  readonly timeUs: bigint;
  readonly who: string;
  readonly operation: Operation;
}

type Alarm = Change & { readonly event: string };

/** Yields the sentences in the order of reading, each with its rank: 0 is kept first. */
function* history({ twin, leaves, updates }: CheckedHistory): Generator<[number, string]> {
  const changes = updates.flatMap(changeOf);
  const hidden = updates.length - changes.length;
  if (hidden) {
    const leftOut = `The ${plural(hidden, "change")} LEFT OUT`;
    yield [0, `${leftOut} may hold alarms, corrections or transfers that are not counted here.`];
  }
  const [first, last] = [updates[0], updates.at(-1)].map((each) => each && day(each.blockTimeUs));
  const span = first === last ? `All were on ${first}` : `They date from ${first} to ${last}`;
  yield [3, `${span}: ${kinds(changes, hidden)}.`];
  if (changes.length) yield [7, `Who made them: ${authors(changes)}.`];
  yield [1, owners(twin, changes)];
  if (twin.successorId) {
    yield [0, `It was replaced by ${name(twin.successorId)}, whose history is not in this file.`];
  }
  const alarms = changes.flatMap((change): Alarm[] => {
    const { kind } = change.operation;
    return kind.case === "raiseEvent" ? [{ ...change, event: kind.value.name }] : [];
  });
  yield [0, `This file shows ${alarmCount(alarms, changes)}, and ${corrections(changes)}.`];
  for (const sentence of datedBack(changes)) yield [0, sentence];
  // One of each name, so that an alarm which repeats does not hide the others.
  const byName = [...grouping(alarms.toReversed(), ({ event }) => event).values()];
  for (const [index, rank] of [2, 4, 6].entries()) {
    const [newest, ...older] = byName[index] ?? [];
    if (!newest) break;
    const oldest = older.at(-1);
    const label = oldest
      ? `Newest of ${grouped(older.length + 1)} such alarms since ${day(oldest.timeUs)}`
      : "Alarm";
    yield [rank, `${label}: on ${moment(newest.timeUs)} ${newest.who} ${done(newest.operation)}.`];
  }
  const values = newestValues(leaves);
  if (values) yield [5, `The values written last: ${values}.`];
}

function changeOf({
  version,
  height,
  blockTimeUs,
  transaction,
  effect,
  operation,
}: Update): Change[] {
  const source = transaction ?? effect;
  if (!source) return [];
  let who = names(source.authors);
  if (!transaction) who = effect?.approval ? `${who} (by an approval)` : `the rule ${who}`;
  return [
    { version, height, timeUs: blockTimeUs, who, operation: operation ?? create(OperationSchema) },
  ];
}

/** Returns the most frequent keys with their counts, and how many of `total` they do not cover. */
function mostCommon<K>(keys: readonly K[], total: number): [[K, number][], number] {
  const counts = new Map<K, number>();
  for (const key of keys) counts.set(key, (counts.get(key) ?? 0) + 1);
  const most = [...counts].sort(([, one], [, other]) => other - one).slice(0, LISTED_MAX);
  return [most, most.reduce((left, [, count]) => left - count, total)];
}

function kinds(changes: readonly Change[], hidden: number): string {
  const nouns = changes.map((it) => KINDS.get(it.operation.kind.case)).filter((it) => !!it);
  const [most, others] = mostCommon(nouns, changes.length);
  const phrases = most.map(([noun, count]) => plural(count, ...noun));
  if (others) phrases.push(plural(others, "other change"));
  if (hidden) phrases.push(`${grouped(hidden)} left out`);
  return listing(phrases);
}

function authors(changes: readonly Change[]): string {
  const [most, others] = mostCommon(
    changes.map(({ who }) => who),
    changes.length,
  );
  if (others) most.push(["others", others]);
  return most.map(([who, count]) => `${who} (${grouped(count)})`).join("; ");
}

function owners({ retired, owner }: TwinRecord, changes: readonly Change[]): string {
  const sentence = `After these changes the twin${retired ? " was retired and" : ""} belonged to ${name(owner)}.`;
  const transfers = changes.flatMap(({ operation: { kind }, timeUs }) =>
    kind.case === "transferTwin" ? [`to ${name(kind.value.newOwner)} on ${day(timeUs)}`] : [],
  );
  if (!transfers.length) return sentence;
  return `${sentence} Its transfers, newest first: ${some(transfers.reverse(), LISTED_MAX)}.`;
}

function alarmCount(alarms: readonly Alarm[], changes: readonly Change[]): string {
  if (!alarms.length) return "no alarm";
  const through = new Map<string, bigint>();
  for (const { kind } of changes.map((each) => each.operation)) {
    if (kind.case !== "closeAlarm") continue;
    const { name: event, throughVersion } = kind.value;
    if (throughVersion > (through.get(event) ?? 0n)) through.set(event, throughVersion);
  }
  const closed = alarms.filter(({ event, version }) => version <= (through.get(event) ?? 0n));
  const events = plural(new Set(alarms.map(({ event }) => event)).size, "name");
  return `${plural(alarms.length, "alarm")} (raised events) of ${events}, ${grouped(closed.length)} of them closed`;
}

/** Yields a sentence on the alarms that are dated before a change which was recorded first. */
function* datedBack(changes: readonly Change[]): Generator<string> {
  let latest: (Change & { dateUs: bigint }) | undefined;
  const late = changes.flatMap((change) => {
    const [{ kind }, dateUs] = [change.operation, dateOf(change)];
    if (!latest || dateUs > latest.dateUs) latest = { ...change, dateUs };
    if (kind.case !== "raiseEvent" || dateUs === latest.dateUs) return [];
    const isLater = latest.height < change.height;
    const order = isLater ? "LATER than" : "only TOGETHER with";
    const words = `${name(kind.value.name)} was recorded ${order} change ${latest.version}, which is dated ${duration(latest.dateUs - dateUs)} after it`;
    return { isLater, words };
  });
  if (!late.length) return;
  const { words } = late.findLast(({ isLater }) => isLater) ?? late.at(-1) ?? {};
  yield `${plural(late.length, "alarm was", "alarms were")} NOT recorded in the order of the dates: ${words}.`;
}

/** Returns the latest date that a change's author states, or else the time of recording. */
function dateOf({ operation: { kind }, timeUs }: Change): bigint {
  const timesUs = kind.case === "record" ? kind.value.batches.flatMap((it) => it.timesUs) : [];
  const statedUs = kind.value && "observedAtUs" in kind.value ? kind.value.observedAtUs : null;
  return timesUs.sort(natural).at(-1) ?? statedUs ?? timeUs;
}

function corrections(changes: readonly Change[]): string {
  const count = changes.reduce(
    (sum, { operation: { kind } }) =>
      sum + (kind.case === "correctSamples" ? kind.value.changes.length : 0),
    0,
  );
  return count ? `${plural(count, "sample")} CORRECTED or withdrawn` : "no corrected sample";
}

function newestValues(leaves: readonly Leaf[]): string {
  const newestFirst = byKind(leaves).sort((a, b) => natural(b.origin.height, a.origin.height));
  return some(valuePhrases(newestFirst), LISTED_MAX);
}

/** Returns `soh = 83` for each reported value and series. */
function valuePhrases(leaves: readonly Leaf[]): string[] {
  const nowPrivate = new Set(leaves.map((leaf) => leaf.kind === "private series" && leaf.name));
  return leaves.flatMap((leaf) => {
    if (leaf.kind === "series" && !nowPrivate.has(leaf.name))
      return [`the latest public sample of ${name(leaf.name)} = ${value(leaf.value)}`];
    const isReported = leaf.kind === "property" && leaf.section === "reported";
    return isReported ? [`${name(leaf.path)} = ${value(leaf.value)}`] : [];
  });
}
