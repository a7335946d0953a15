/** Draws a verdict. It reads nothing but the verdict, so all that it shows was verified. */

import { grouped } from "../wording/formats.js";
import { name, some } from "../wording/phrases.js";
import { chart } from "./chart.js";
import { bullets, html, sentence } from "./dom.js";
import type { Refusal, Report, Verdict } from "./report.js";
import { numbered, timeline } from "./timeline.js";
import { tripChart } from "./trip.js";

const LINES_AT_ONCE = 500;
const WORDS = [
  "A twin is the ledger's record of one thing, such as a machine or a part.",
  "A block is a batch of entries that were recorded together. A lower number was recorded first.",
];

export function draw(verdict: Verdict): HTMLElement[] {
  switch (verdict.kind) {
    case "proven":
      return proven(verdict);
    case "refused":
      return [refused(verdict)];
    case "unchecked":
      return [
        sheet("reason", "Neither proven nor refuted", html("p", {}, ...sentence(verdict.reason))),
      ];
  }
}

/** The answer and its chart come first. What holds for any proof is folded. */
function proven(report: Report): HTMLElement[] {
  const { timeline: entries, omissions, overview, summary } = report;
  const flags = numbered(entries);
  const [first, ...others] = report.series.map((each) => chart(each, flags));
  const lead = answer(report, report.trip ? tripChart(report.trip) : first);
  const events = entries.length > 0 && sheet("timeline", "Timeline", ...timeline(entries, flags));
  // The command's option is a field here.
  const limits = report.notProven.map((each) => each.replace("with --file", "under More files"));
  const [unfolded, rest] = sentences(report);
  return [
    events
      ? html("div", { class: "columns" }, html("div", { class: "column" }, lead, unfolded), events)
      : html("div", { class: "column" }, lead, unfolded),
    omissions.length > 0 && sheet("omissions", "Not drawn", bullets(omissions)),
    others.length > 0 && html("section", { id: "charts", class: "sheet" }, ...others),
    rest,
    signers(report),
    folded("limits", "What this does not prove", bullets(limits)),
    folded("words", "Twin and block", bullets(WORDS)),
    identity(report),
    summary.join() !== overview.join() &&
      inPortions("statement", "The full statement", summary, paragraph),
    inPortions("details", "Technical details", report.details, (line) => html("p", {}, line)),
  ].filter((each) => each instanceof HTMLElement);
}

/** Each sentence has a line of its own, so that the one which names a company stands out. */
function answer(report: Report, figure?: HTMLElement): HTMLElement {
  const [text = ""] = report.overview;
  // The first sentence of evidence names its alarms itself; that of a history does not.
  const alarms = report.caveats ? [] : report.timeline.filter(({ kind }) => kind === "alarm");
  const named = some([...new Set(alarms.map((each) => name(each.name)))]);
  // A full stop in a signer's own text ends no line.
  const lines = text.match(/(?:"[^"]*"|[^"])+?(?:\. |$)/g) ?? [text];
  return html(
    "section",
    { id: "answer", class: report.hasAlarm ? "sheet alarmed" : "sheet" },
    html("p", {}, ...lines.map((each) => html("span", {}, ...sentence(each)))),
    named !== "" && html("b", { id: "alarms" }, ...sentence(`Alarms in this file: ${named}.`)),
    figure && html("div", { id: "chart" }, figure),
  );
}

/** Returns the sentences after the answer: those to be seen at once, and those that are folded. */
function sentences({ overview, caveats }: Report): [HTMLElement | false, HTMLElement | false] {
  const all = overview.slice(1).map(paragraph);
  if (!caveats) return [html("section", { id: "overview", class: "sheet" }, ...all), false];
  return [
    caveats.length > 0 && sheet("caveats", "Warnings about this file", ...caveats.map(paragraph)),
    folded("overview", "What this rests on", ...all),
  ];
}

function refused({ summary, advice, error, hashes }: Refusal): HTMLElement {
  return sheet(
    "reason",
    "Why not",
    ...summary.map(paragraph),
    html("p", {}, html("b", {}, advice)),
    html("p", { class: "note" }, ...sentence(`Error ${error}`)),
    numbers(hashes.map(([role, sha256]) => [`${role}, SHA-256`, sha256])),
  );
}

function signers({ signatures, signedBy, quorumSentence }: Report): HTMLElement {
  const rows = signatures.map(({ company, words }) =>
    html("tr", {}, html("th", { scope: "row" }, ...sentence(company)), html("td", {}, words)),
  );
  const table = html("table", {}, html("tbody", {}, ...rows));
  const note = `They vouch only for the recording. ${quorumSentence}`;
  return folded("signers", signedBy, table, html("p", { class: "note" }, note));
}

function identity({ chainId, hashes }: Report): HTMLElement {
  const files = hashes.map(([role, sha256]) => [`${role}, SHA-256`, sha256] as const);
  return folded(
    "identity",
    "What was checked",
    numbers([["Chain id of the ledger", chainId], ...files]),
    html(
      "p",
      { class: "note" },
      "A printout can be edited. The proof file is the evidence: keep it.",
    ),
  );
}

function numbers(items: readonly (readonly [string, string])[]): HTMLElement {
  const pairs = items.flatMap(([title, digits]) => [
    html("dt", {}, title),
    html("dd", {}, html("code", {}, digits)),
  ]);
  return html("dl", {}, ...pairs);
}

/** A history has up to some 100,000 lines, so they are drawn only on request and in portions. */
function inPortions(
  id: string,
  title: string,
  lines: readonly string[],
  drawLine: (line: string) => HTMLElement,
): HTMLElement {
  const [body, more] = [html("div"), html("button", { type: "button" }, "Show more")];
  const remainder = html("p", { class: "note" });
  const add = () => {
    const start = body.childElementCount;
    body.append(...lines.slice(start, start + LINES_AT_ONCE).map(drawLine));
    const left = lines.length - body.childElementCount;
    remainder.textContent = `${grouped(left)} more lines follow.`;
    remainder.hidden = more.hidden = left === 0;
  };
  const summary = html("summary", {}, title);
  const details = html("details", { id, class: "sheet" }, summary, body, remainder, more);
  details.addEventListener("toggle", add, { once: true });
  more.addEventListener("click", add);
  return details;
}

/** It is unfolded in print. */
function folded(id: string, title: string, ...content: Node[]): HTMLElement {
  return html("details", { id, class: "sheet printed" }, html("summary", {}, title), ...content);
}

function sheet(id: string, title: string, ...content: Node[]): HTMLElement {
  return html("section", { id, class: "sheet" }, html("h2", {}, title), ...content);
}

function paragraph(text: string): HTMLElement {
  return html("p", {}, ...sentence(text));
}
