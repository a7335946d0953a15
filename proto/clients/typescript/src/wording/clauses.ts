/** A rule's `when` in one line, and lengths of time in minutes. */

import type { Clause, Node } from "../verify/excursions/clause.js";
import { grouped } from "./formats.js";
import { name, plural, value } from "./phrases.js";

const JOINS = ["&&", "||"];
const INFIX = [...JOINS, "==", "!=", "<", "<=", ">", ">=", "in", "+", "-", "*", "/", "%"];
const SECOND_US = 1_000_000n;
const MINUTE_US = 60n * SECOND_US;

/** Returns `20 minutes`, `20.5 minutes` or `45 seconds`. */
export function minutes(spanUs: bigint): string {
  if (spanUs > 0 && spanUs < MINUTE_US)
    return plural((spanUs + SECOND_US - 1n) / SECOND_US, "second");
  const tenths = (spanUs * 10n + MINUTE_US / 2n) / MINUTE_US;
  return tenths % 10n
    ? `${grouped(tenths / 10n)}.${tenths % 10n} minutes`
    : plural(tenths / 10n, "minute");
}

/** Returns `telemetry.temperature > 8`. */
export function condition({ node, silent }: Clause): string {
  const parts = silent.map((each) => `silent(${pathText(each)})`);
  if (!parts.length || node.name !== "literal" || node.content !== true) {
    parts.push(text(node, parts.length ? "&&" : ""));
  }
  return parts.join(" && ");
}

/** Returns a path as a rule writes it. */
export function pathText(path: string): string {
  return name(path).replaceAll("/", ".");
}

/** Only a comparison directly within `&&` or `||` goes without parentheses. */
function text(node: Node, outer = ""): string {
  if (node.name === "literal") return value(node.content);
  if (node.name === "read" || node.name === "variable") return pathText(String(node.content));
  if (!INFIX.includes(node.name)) {
    return `${node.name}(${node.arguments.map((each) => text(each)).join(", ")})`;
  }
  const joined = node.arguments.map((each) => text(each, node.name)).join(` ${node.name} `);
  return !outer || (JOINS.includes(outer) && !JOINS.includes(node.name)) ? joined : `(${joined})`;
}
