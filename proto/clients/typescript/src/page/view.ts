/** Draws a verdict. It reads nothing but the verdict, so all that it shows was verified. */

import { grouped } from "../wording/formats.js";
import { chart } from "./chart.js";
import { bullets, html, sentence } from "./dom.js";
import type { Refusal, Report, Trip, Verdict } from "./report.js";
import { isShort, numbered, timeline } from "./timeline.js";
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

function proven(report: Report): HTMLElement[] {
  // In two pieces, because on a phone the timeline stands between them.
  const [headline, ...others] = report.overview.map(paragraph);
  const overview = html(
    "section",
    { id: "overview", class: "sheet" },
    report.trip
      ? html("h2", {}, "What this rests on")
      : html("div", { id: "headline" }, html("h2", {}, "What the file proves"), headline),
    html("div", { id: "sentences" }, ...others),
  );
  // The command's option is a field here.
  const limits = report.notProven.map((each) => each.replace("with --file", "under More files"));
  const rest = [
    signers(report),
    sheet("limits", "What this does not prove", bullets(limits)),
    sheet("words", "Twin and block", bullets(WORDS)),
    identity(report),
  ];
  const course = overTime(report);
  const columns = () =>
    [[overview, ...rest], course].map((each) => html("div", { class: "column" }, ...each));
  return [
    ...(report.trip ? [answer(report.overview[0] ?? "", report.trip)] : []),
    ...(course.length > 0
      ? [html("div", { class: "columns" }, ...columns())]
      : [overview, ...rest]),
    ...(report.summary.join() === report.overview.join()
      ? []
      : [folded("statement", "The full statement", report.summary, paragraph)]),
    folded("details", "Technical details", report.details, (line) => html("p", {}, line)),
  ];
}

/** Each sentence has a line of its own, so that the one which names a company stands out. */
function answer(text: string, trip: Trip): HTMLElement {
  const lines = text.split(/(?<=\. )/).map((each) => html("span", {}, ...sentence(each)));
  return html(
    "section",
    { id: "answer", class: "sheet" },
    html("p", {}, ...lines),
    tripChart(trip),
  );
}

function overTime({ timeline: entries, series, omissions }: Report): HTMLElement[] {
  const flags = numbered(entries);
  const [first, ...others] = series.map((each) => chart(each, flags));
  const main = [
    entries.length > 0 && sheet("timeline", "Timeline", ...timeline(entries, flags)),
    first && html("section", { id: "chart", class: "sheet" }, first),
  ];
  return [
    ...(isShort(entries) ? main : main.reverse()),
    omissions.length > 0 && sheet("omissions", "Not drawn", bullets(omissions)),
    others.length > 0 && html("section", { id: "charts", class: "sheet" }, ...others),
  ].filter((each) => each instanceof HTMLElement);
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

function signers({ signatures, quorumSentence }: Report): HTMLElement {
  const rows = signatures.map(({ company, words }) =>
    html("tr", {}, html("th", { scope: "row" }, ...sentence(company)), html("td", {}, words)),
  );
  const table = html("table", {}, html("tbody", {}, ...rows));
  return sheet("signers", "Who signed", table, html("p", { class: "note" }, quorumSentence));
}

function identity({ chainId, hashes }: Report): HTMLElement {
  const files = hashes.map(([role, sha256]) => [`${role}, SHA-256`, sha256] as const);
  return sheet(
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
function folded(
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

function sheet(id: string, title: string, ...content: Node[]): HTMLElement {
  return html("section", { id, class: "sheet" }, html("h2", {}, title), ...content);
}

function paragraph(text: string): HTMLElement {
  return html("p", {}, ...sentence(text));
}
