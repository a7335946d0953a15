/**
 * A rule's `when`, and the part of the language of rules that every verifier evaluates.
 *
 * That part is comparisons of one series with constants and properties, joined by `&&`, `||` and
 * `!`. It has the ledger's meaning: docs/formats/excursions.md.
 */

import { compare, natural, utf8 } from "../../core/bytes.js";
import { type CanonicalValue, isNumber } from "../../core/canonical.js";
import { fail } from "../../core/errors.js";
import { fromWire } from "../../core/values.js";
import type { Expression, When } from "../../v1/rule_pb.js";
import { origin } from "../claims/records.js";
import { anything, bool, fields, int, list, orElse, stored, str } from "../shapes.js";

export const SERIES = "telemetry/";
const NODES_MAX = 64;
const DEPTH_MAX = 32;
const ORDERS = new Map(Object.entries({ "<": [-1], "<=": [-1, 0], ">": [1], ">=": [0, 1] }));
const JOINS = ["&&", "||", "!"];
const LEAVES = ["literal", "read"];

/** `content` is the literal, the path or the variable's name; null in a call. */
export interface Node {
  readonly name: string;
  readonly content: CanonicalValue;
  readonly arguments: readonly Node[];
}

export interface Clause {
  readonly node: Node;
  readonly durationUs: bigint;
  readonly silent: readonly string[];
  readonly inTotal: boolean;
  /** The events that it raises. */
  readonly alarms: readonly string[];
}

/** A comparison of the series with a number: `sign` is 1 if greater readings are worse. */
export interface Limit {
  readonly number: number | bigint;
  readonly sign: number;
  readonly isInclusive: boolean;
}

/** Undefined is a value that is missing. */
type Operand = CanonicalValue | undefined;
type Result = boolean | "missing" | "fails";

const second = fields({ durationUs: int, silent: list(str), inTotal: orElse(bool, () => false) });
const version = fields({
  origin,
  scope: str,
  tree: fields({
    actions: list(fields({ kind: str, name: str })),
    expression: (it) => nodeOf(list(anything)(it).reverse(), 1),
    second: orElse(second, () => ({ durationUs: 0n, silent: [], inTotal: false })),
  }),
});

/** Reads the record of a rule's version, or throws DATA_DAMAGED. */
export function decodeVersion(raw: Uint8Array) {
  const { tree, ...rest } = stored(raw, version, "the record of a rule");
  const alarms = tree.actions.filter((it) => it.kind === "raise_event").map((it) => it.name);
  return { ...rest, clause: { node: tree.expression, ...tree.second, alarms } satisfies Clause };
}

/** Takes a node from the end of a reversed flat form. */
function nodeOf(flat: CanonicalValue[], depth: number): Node {
  const [name, content] = [str(flat.pop()), anything(flat.pop())];
  if (depth > DEPTH_MAX) fail("MALFORMED");
  if ([...LEAVES, "variable"].includes(name)) return { name, content, arguments: [] };
  const length = int(content) <= flat.length ? Number(content) : fail("MALFORMED");
  return { name, content: null, arguments: Array.from({ length }, () => nodeOf(flat, depth + 1)) };
}

/** Returns the clause of an operation that the ledger has accepted. */
export function clauseOf({ condition, durationUs, silent, inTotal, actions }: When): Clause {
  const node = (it: Expression | undefined): Node => {
    const kind = it?.kind.case ? it.kind : fail("INVALID_RULE");
    if (kind.case === "call") {
      return { name: kind.value, content: null, arguments: it?.arguments.map(node) ?? [] };
    }
    const content = kind.case === "literal" ? fromWire(kind.value) : (kind.value ?? null);
    return { name: kind.case, content, arguments: [] };
  };
  const alarms = actions.flatMap(({ kind }) => (kind.case === "raiseEvent" ? kind.value.name : []));
  return { node: node(condition), durationUs, silent, inTotal, alarms };
}

function walk(node: Node): Node[] {
  return [node, ...node.arguments.flatMap(walk)];
}

function pathsOf(nodes: readonly Node[]): string[] {
  return nodes.flatMap((it) => (it.name === "read" ? String(it.content) : []));
}

/** Returns the own series whose values or silence a clause reads, and its other paths. */
export function inputsOf({ node, silent }: Clause): { series: string[]; properties: string[] } {
  const paths = [...new Set(pathsOf(walk(node)))].sort();
  const own = new Set([...paths, ...silent].map((it) => it.replace(/^before\//, "")));
  return {
    series: [...own].sort().flatMap((it) => (it.startsWith(SERIES) ? it.slice(SERIES.length) : [])),
    properties: paths.filter((it) => !it.startsWith(SERIES)),
  };
}

/** Returns whether verifiers evaluate a clause, if they have its properties. */
export function isSimple(clause: Clause): boolean {
  const [{ series, properties }, nodes] = [inputsOf(clause), walk(clause.node)];
  const isOwn = properties.every((it) => /^(reported|desired)\//.test(it));
  const fits = series.length === 1 && !clause.silent.length && nodes.length <= NODES_MAX;
  return isOwn && fits && nodes.every(isSimpleNode);
}

function isSimpleNode({ name, content, arguments: operands }: Node): boolean {
  if (name === "literal") return content === null || isScalar(content);
  if (!ORDERS.has(name) && name !== "==" && name !== "!=") return [...JOINS, "read"].includes(name);
  const series = pathsOf(operands).filter((it) => it.startsWith(SERIES));
  return operands.every((it) => LEAVES.includes(it.name)) && series.length <= 1;
}

/** Returns whether a constant or a property is of a type that verifiers compare. */
export function isScalar(value: Operand): value is number | bigint | string | boolean {
  return isNumber(value) || typeof value === "string" || typeof value === "boolean";
}

/** Returns the part of a leaf's value at a path that begins with its key. */
export function entryAt(value: Operand, key: string, path: string): Operand {
  const names = path.length > key.length ? path.slice(key.length + 1).split("/") : [];
  return names.reduce((it, name) => (it instanceof Map ? it.get(name) : undefined), value);
}

/** Of two operands, one is a scalar or null. */
function order(left: CanonicalValue, right: CanonicalValue): number | undefined {
  if (isNumber(left) && isNumber(right)) return natural(left, right);
  if (typeof left === "string" && typeof right === "string") {
    return Math.sign(compare(utf8(left), utf8(right)));
  }
  if (typeof left === "boolean" && typeof right === "boolean") return Number(left) - Number(right);
  return undefined;
}

/** A simple clause with the values of its properties. */
export class Judge {
  /** The series, or the entry of its samples, that the clause reads. */
  readonly path: string;
  /** Its comparisons with numbers, in the order of the text. */
  readonly limits: readonly Limit[];
  private readonly node: Node;
  private readonly key: string;
  private readonly values: Map<string, Operand>;

  constructor(clause: Clause, series: string, properties: ReadonlyMap<string, CanonicalValue>) {
    [this.node, this.key, this.values] = [clause.node, SERIES + series, new Map(properties)];
    this.path = SERIES + inputsOf(clause).series[0];
    this.limits = this.limitsOf(clause.node, 1);
  }

  /** Returns the part of a sample that the clause reads. */
  read(sample: CanonicalValue): Operand {
    return sample === null ? null : entryAt(sample, this.key, this.path);
  }

  /** Judges one sample. A failure counts as false, unless the sample is null. */
  outcome(sample: CanonicalValue): "dropout" | "false" | "held" {
    const value = this.read(sample);
    this.values.set(this.path, value);
    const result = this.evaluate(this.node);
    if (result === "fails" && value === null) return "dropout";
    return result === true ? "held" : "false";
  }

  /** Returns a score that is highest for an episode's peak. Halves cannot overflow. */
  badness(number: number): number {
    const excesses = this.limits.map((it) => it.sign * (number / 2 - Number(it.number) / 2));
    return excesses.length ? Math.max(...excesses) : number;
  }

  private operand(node: Node | undefined): Operand {
    return node?.name === "literal" ? node.content : this.values.get(String(node?.content));
  }

  private evaluate(node: Node): Result {
    if (LEAVES.includes(node.name)) {
      const value = this.operand(node);
      return typeof value === "boolean" ? value : value === undefined ? "missing" : "fails";
    }
    if (JOINS.includes(node.name)) {
      const results = node.arguments.map((each) => this.evaluate(each));
      const failure = results.find((it) => typeof it === "string");
      if (node.name === "!") return failure ?? !results[0];
      const decisive = node.name === "||";
      return results.includes(decisive) ? decisive : (failure ?? !decisive);
    }
    const [left, right] = node.arguments.map((each) => this.operand(each));
    if (left === undefined || right === undefined) return "missing";
    const [ordering, accepted] = [order(left, right), ORDERS.get(node.name)];
    if (accepted) return ordering === undefined ? "fails" : accepted.includes(ordering);
    return (ordering === 0 || (left === null && right === null)) === (node.name === "==");
  }

  private limitsOf({ name, arguments: operands }: Node, sign: number): Limit[] {
    if (!ORDERS.has(name)) {
      return operands.flatMap((each) => this.limitsOf(each, name === "!" ? -sign : sign));
    }
    const isInclusive = name.endsWith("=") === (sign === 1);
    return operands.flatMap((own, at) => {
      const number = this.operand(operands[1 - at]);
      if (own.name !== "read" || own.content !== this.path || !isNumber(number)) return [];
      return { number, sign: sign * (at ? -1 : 1) * (name.includes(">") ? 1 : -1), isInclusive };
    });
  }
}
