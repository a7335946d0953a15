/**
 * Checks the claim of a case: states of some twins, totals, and receipts, under one head.
 *
 * Every item is proven on its own, and the sender chose which to show. So the result calls something
 * complete only where the file proves that: the totals of a range, and a property whose every value
 * is shown in the block before its successor was written.
 */

import { compare, equal, natural, startsWith, toHex, utf8 } from "../../core/bytes.js";
import { errorsAs, fail } from "../../core/errors.js";
import { HASH_SIZE, transactionId } from "../../core/hashes.js";
import { memberOf } from "../../core/names.js";
import { quoted } from "../../core/untrusted.js";
import type { ClaimOf, ReceiptProof, ValueProof } from "../bundle.js";
import type { CaseState, CheckedCase, Course, Point } from "../case-result.js";
import { checkIncluded } from "../chain/trust.js";
import { type Clause, clauseOf } from "../excursions/clause.js";
import { ENTRIES, runOfEntries } from "../excursions/entries.js";
import type {
  Applied,
  BlockHeader,
  Checkpoint,
  Origin,
  ProvenTotals,
  Receipt,
} from "../ledger-types.js";
import { type CheckedSeries, countedTotals } from "../series/result.js";
import { checkSeries } from "../series/series.js";
import { decodePath, positionOf, verifyInBlock } from "../trees.js";
import { Meanings, modelsIn } from "./models.js";
import { checkOrder, checkPart, checkValue } from "./state.js";
import { timelineAndLinks } from "./timeline.js";
import { seriesOfKey, totalsIn } from "./totals.js";
import { checkEffects, checkSignatures, decodeReceipt, effectIds } from "./transactions.js";

export const STATES_MAX = 100;
const MODELS_MAX = 100;

type WithHeader<T> = T & { readonly header: BlockHeader };
type State = WithHeader<ClaimOf<"case">["states"][number]>;
type Block = WithHeader<ClaimOf<"case">["blocks"][number]>;

export function checkCase(claim: ClaimOf<"case">, head: Checkpoint): Omit<CheckedCase, "kind"> {
  const proofs = claim.states.map((it) => ({ ...it, header: checkIncluded(head, it.block) }));
  const blocks = claim.blocks.map((it) => ({ ...it, header: checkIncluded(head, it.block) }));
  const headers = [...proofs, ...blocks].map((each) => each.header);
  const timesUs = new Map(headers.map(({ height, timeUs }) => [height, timeUs]));
  const last = errorsAs("PROOF_STATE", () => checkForm(claim.id, proofs));
  const states = proofs.map(({ header, twins }) => ({
    header,
    untilUs: timesUs.get(header.height + 1n) ?? header.timeUs,
    twins: twins.map((part) => checkPart(header, part)),
  }));
  const [meanings, totals] = errorsAs("PROOF_STATE", () => checkRecords(last));
  const custody = errorsAs("PROOF_STATE", () => runOfEntries(claim.id, last.values).entries);
  const privateSeries = checkPrivate(claim, head);
  headers.push(...privateSeries.map((each) => each.header));
  const checked = errorsAs("PROOF_TRANSACTION", () => {
    const heights = blocks.map((each) => each.header.height);
    checkOrder(heights, natural, "PROOF_TRANSACTION");
    return blocks.flatMap(checkBlock);
  });
  const operations = checked.flatMap((each) => each.operations);
  const series = totals.map((each) => ({
    ...each,
    ...meanings.of(modelOf(each, states, operations), each.series),
  }));
  return errorsAs("PROOF_TRANSACTION", () => {
    return {
      header: headers.reduce((one, other) => (other.height > one.height ? other : one)),
      id: claim.id,
      states,
      values: coursesOf(states, meanings),
      series,
      privateSeries,
      custody,
      clauses: clausesOf(operations),
      models: meanings.ids,
      modelLabels: meanings.labels,
      ...timelineAndLinks(claim.id, operations, states, series),
      operations,
      receipts: checked.map((each) => each.receipt),
    };
  });
}

function checkPrivate(claim: ClaimOf<"case">, head: Checkpoint): CheckedSeries[] {
  const all = claim.private.map((each) => checkSeries(each, head));
  const names = all.map((each) => countedTotals(each).series);
  checkOrder(names, natural, "PROOF_STATE");
  if (all.some(({ id }) => id !== claim.id))
    fail("PROOF_STATE", "it has a private series of another twin");
  return all;
}

/** Returns each added version of a rule that has raised one of the alarms. */
function clausesOf(operations: readonly Applied[]): Map<string, Clause> {
  const raisers = new Set(
    operations.flatMap((it) => (it.operation.kind.case === "raiseEvent" ? it.authors : [])),
  );
  const clauses = new Map<string, Clause>();
  for (const {
    operation,
    authors: [author = ""],
  } of operations) {
    const added = operation.kind.case === "addRule" ? operation.kind.value : undefined;
    const version = `${memberOf(author)}/${added?.definition?.name}@${added?.version}`;
    const kind = added?.definition?.kind;
    if (kind?.case === "when" && raisers.has(version)) clauses.set(version, clauseOf(kind.value));
  }
  return clauses;
}

/** Returns the last state. */
function checkForm(id: string, states: readonly State[]): State {
  if (states.length > STATES_MAX) fail("PROOF_STATE", `a case has at most ${STATES_MAX} states`);
  const heights = states.map((each) => each.header.height);
  checkOrder(heights, natural, "PROOF_STATE");
  const last = states.at(-1);
  if (!last || !states.some(({ twins }) => twins.some((twin) => twin.id === id))) {
    fail("PROOF_STATE", "none of its states has the twin that it is about");
  }
  if (states.some((state) => state !== last && state.values.length)) {
    fail("PROOF_STATE", "only its last state may have values");
  }
  for (const { twins, values } of states) {
    const [ids, keys] = [twins.map((it) => utf8(it.id)), values.map((it) => it.key)];
    checkOrder(ids, compare, "PROOF_STATE");
    checkOrder(keys, compare, "PROOF_STATE");
  }
  return last;
}

/** Checks a state's values, and returns its models and the totals of each series. */
function checkRecords({ header, values }: State): [Meanings, ProvenTotals[]] {
  for (const value of values) checkValue(header, value);
  const ofModels: ValueProof[] = [];
  const bySeries = new Map<string, ValueProof[]>();
  for (const each of values) {
    const series = seriesOfKey(each.key);
    if (series) {
      const key = sortKey(series.twinId, series.series);
      if (!bySeries.get(key)?.push(each)) bySeries.set(key, [each]);
    } else if (startsWith(each.key, "model/") && each.value) ofModels.push(each);
    else if (!startsWith(each.key, ENTRIES)) {
      fail("PROOF_STATE", `${quoted(each.key)} has no part in a case`);
    }
  }
  if (ofModels.length > MODELS_MAX) fail("PROOF_STATE", `a case has at most ${MODELS_MAX} models`);
  const models = modelsIn(ofModels) ?? [];
  const totals = byKey(bySeries).map(
    (own) => totalsIn(own) ?? fail("PROOF_STATE", "it has a correction without its totals"),
  );
  return [new Meanings(models.map((each) => each.definition)), totals];
}

/** No name has a space, which sorts before all of its characters. */
function sortKey(...names: string[]): string {
  return names.join(" ");
}

function byKey<T>(items: ReadonlyMap<string, T>): T[] {
  return [...items].sort(([one], [other]) => natural(one, other)).map(([, item]) => item);
}

/** Samples have no model. Returns their twin's, if it has one from the first sample to the last. */
function modelOf(
  { twinId, whole }: ProvenTotals,
  states: readonly CaseState[],
  operations: readonly Applied[],
): string {
  const byVersion = new Map<bigint, string>();
  for (const { twin } of states.flatMap((state) => state.twins)) {
    if (twin.id === twinId) byVersion.set(twin.version, twin.model);
  }
  for (const { event, operation } of operations) {
    const { kind } = operation;
    if (event.subject === twinId && (kind.case === "createTwin" || kind.case === "migrateTwin")) {
      byVersion.set(event.version, kind.value.model);
    }
  }
  const [model = "", ...others] = new Set(byVersion.values());
  const versions = [...byVersion.keys()];
  const isSpanned =
    versions.some((each) => each <= whole.firstVersion) &&
    versions.some((each) => each >= whole.lastVersion);
  return isSpanned && !others.length ? model : "";
}

function coursesOf(states: readonly CaseState[], meanings: Meanings): Course[] {
  const courses = new Map<string, Omit<Course, "complete"> & { points: Point[] }>();
  const lastVersions = new Map(
    states.flatMap(({ twins }) => twins.map(({ twin }) => [twin.id, twin.version])),
  );
  for (const { header, untilUs, twins } of states) {
    for (const { twin, leaves } of twins) {
      for (const { section, path, value, origin } of leaves.filter(
        (it) => it.kind === "property",
      )) {
        const key = sortKey(twin.id, section, path);
        const points = courses.get(key)?.points ?? [];
        const { label, unit } = meanings.of(twin.model, path);
        if (isSameOrigin(origin, points.at(-1)?.origin)) points.pop();
        const timeUs = origin.observedAtUs ?? origin.blockTimeUs;
        points.push({ value, unit, timeUs, origin, height: header.height, untilUs });
        const atEnd = twin.version === lastVersions.get(twin.id);
        courses.set(key, { twinId: twin.id, section, path, label, points, atEnd });
      }
    }
  }
  return byKey(courses).map((course) => ({
    ...course,
    complete: course.points
      .slice(1)
      .every(({ origin }, before) => course.points[before]?.height === origin.height - 1n),
  }));
}

function isSameOrigin(one: Origin, other: Origin | undefined): boolean {
  return (
    one.height === other?.height &&
    one.index === other.index &&
    equal(one.transactionId, other.transactionId)
  );
}

/** Checks that receipts are in their block, and in its order. */
export function checkReceipts(header: BlockHeader, receipts: readonly ReceiptProof[]): void {
  for (const { receipt, path, sides } of receipts) {
    verifyInBlock(header.receiptsRoot, receipt, decodePath(path), sides);
  }
  const positions = receipts.map(({ sides, path }) => positionOf(sides, path.length / HASH_SIZE));
  checkOrder(positions, natural, "PROOF_TRANSACTION");
}

function checkBlock({ header, receipts }: Block) {
  checkReceipts(header, receipts);
  return receipts.map((proof) => {
    const receipt = decodeReceipt(proof.receipt);
    return { receipt, operations: [...checkDisclosed(header, receipt, proof)] };
  });
}

/** Yields the disclosed operations of a receipt whose inclusion was checked. */
export function* checkDisclosed(
  header: BlockHeader,
  receipt: Receipt,
  { transaction, effects }: ReceiptProof,
): Generator<Applied> {
  if (receipt.outcome !== "COMMITTED" || receipt.effects.length) {
    fail("PROOF_TRANSACTION", "it is no leaf of a committed transaction");
  }
  if (!transaction && !effects.length) {
    fail("PROOF_TRANSACTION", "it has a receipt, and discloses nothing of it");
  }
  const source = { header, transactionId: receipt.transactionId };
  if (transaction) {
    if (!equal(receipt.transactionId, transactionId(transaction.body))) {
      fail("PROOF_TRANSACTION", "the receipt is another transaction's");
    }
    const { authors, body } = checkSignatures(transaction);
    for (const [index, operation] of body.operations.entries()) {
      const event = receipt.events[index];
      if (event) yield { ...source, event, operation, authors, effect: null };
    }
  }
  const byId = new Map(
    checkEffects(effects, effectIds(receipt.events)).map((it) => [toHex(it.id), it]),
  );
  for (const event of receipt.events) {
    const effect = event.effect && byId.get(toHex(event.effect));
    if (effect)
      yield { ...source, event, operation: effect.operation, authors: effect.authors, effect };
  }
}
