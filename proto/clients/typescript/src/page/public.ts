/**
 * The button Verify of a public product page: it fetches the page's proof, verifies it against the
 * chain id that the page displays, and compares the two. The proof is small, so it needs no worker.
 *
 * `#verify` has the proof's address, the page's twin and its block; `comparison.ts` says how the
 * values are marked. The page loads this script when the button is first pressed.
 */

import { LedgerError } from "../core/errors.js";
import { twinName } from "../core/escapes.js";
import { MAX_BYTES } from "../verify/bundle.js";
import { verifyFile } from "../verify/files.js";
import type { CheckedParts, VerifiedFile } from "../verify/result.js";
import { say, sentences } from "../wording/catalogue.js";
import { describeFailure, limits, signaturesOf } from "../wording/describe.js";
import { legible } from "../wording/formats.js";
import { name, plural, some } from "../wording/phrases.js";
import { type Comparison, compare } from "./comparison.js";
import { bullets, byId, html, sentence } from "./dom.js";
import { signedBy } from "./report.js";

const FETCH_MS_MAX = 30_000;
const DIFFERENCES_MAX = 10;
const FROM_THIS_SITE = [
  "The chain id, which identifies the ledger. Compare it with a label's, or one from its members.",
  "The kind of product, and the names, units and descriptions of the values.",
  "The choice of values and of the date. The ledger may hold other values, and newer ones.",
  "The script that made this check. To rely on nothing here, save the proof and check it with" +
    " a verifier from another source.",
];
const REPLACED =
  "It does not show earlier values. A value may have been corrected, and a newer sample withdrawn.";

const section = byId("verify", HTMLElement);
const button = byId("verify-button", HTMLButtonElement);
const result = byId("verify-result", HTMLElement);

button.addEventListener("click", () => {
  if (result.dataset.state !== "working") void verify();
});
void verify();

async function verify(): Promise<void> {
  for (const each of document.querySelectorAll(".recorded-as")) each.remove();
  for (const each of document.querySelectorAll("[data-proven]"))
    each.removeAttribute("data-proven");
  display("working", "Checking…");
  try {
    check(await fetchProof());
  } catch (error) {
    if (error instanceof LedgerError) {
      const [cause = ""] = describeFailure(error).summary;
      refuse([cause, legible(error.summary)]);
    } else {
      const cause = legible(error instanceof Error ? error.message : String(error));
      const advice = "So this page is neither proven nor refuted. Try again in a minute.";
      display("unknown", "Not checked", line(`The check could not be made (${cause}). ${advice}`));
    }
  }
}

async function fetchProof(): Promise<Uint8Array> {
  const signal = AbortSignal.timeout(FETCH_MS_MAX);
  const response = await fetch(section.dataset.proof ?? "", { mode: "same-origin", signal });
  if (!response.ok) throw new Error(`the site answered ${response.status}`);
  return new Uint8Array(await (await response.blob()).slice(0, MAX_BYTES + 1).arrayBuffer());
}

function check(proof: Uint8Array): void {
  const file = verifyFile(proof, { chainId: byId("chain-id", HTMLElement).textContent });
  const { claim } = file.proven;
  const id = section.dataset.twin ?? "";
  const addressed = decodeURIComponent(location.pathname.split("/").filter(Boolean).at(-2) ?? "");
  if (addressed !== id && addressed !== twinName(id)) {
    refuse([`The page is about ${name(id)}, but its address names ${name(addressed)}.`]);
  } else if (claim.kind !== "parts" || !claim.twins.some(({ twin }) => twin.id === id)) {
    refuse([`The proof is valid, but it is not that of a page about ${name(id)}.`]);
  } else {
    report(file, claim, compare(document, claim));
  }
}

function report(file: VerifiedFile, claim: CheckedParts, comparison: Comparison): void {
  const { differences } = comparison;
  const { height = String(claim.header.height) } = section.dataset;
  if (differences.length > 0 && claim.header.height > BigInt(height)) {
    const advice = "The proof is newer than this page, and differs. Reload it, and verify again.";
    display("unknown", "Not checked", line(advice), bullets(differences.slice(0, DIFFERENCES_MAX)));
    return;
  }
  if (differences.length > 0) refuse(differences.slice(0, DIFFERENCES_MAX));
  else confirm(file, claim, comparison.unchecked);
  for (const { element, agrees, exact } of comparison.elements) {
    // On a page that fails, nothing may look approved.
    if (agrees && differences.length > 0) continue;
    element.dataset.proven = agrees ? "yes" : "no";
    if (agrees && exact !== undefined) {
      const withUnit = element.nextSibling?.textContent?.startsWith("\u00a0");
      const note = html("small", { class: "recorded-as" }, ` (recorded as ${legible(exact)})`);
      (withUnit ? element.nextSibling : element)?.after(note);
    }
  }
}

function confirm(file: VerifiedFile, claim: CheckedParts, unchecked: readonly string[]): void {
  const signatures = signaturesOf(file.proven).map(({ company, words }) => `${company}: ${words}`);
  const held = claim.twins.flatMap(({ twin, leaves }) => [
    ...(twin.retired ? [`The twin ${name(twin.id)} was retired.`] : []),
    ...sentences("leaf_sentences", twin, leaves),
  ]);
  const leaves = claim.twins.flatMap((twin) => twin.leaves);
  const count = plural(leaves.filter(({ kind }) => kind !== "relationship").length, "value");
  const gaps = `NOT checked: ${some(unchecked)}. The ledger may hold a value there, private or not.`;
  display(
    "proven",
    "The record is genuine",
    line(`This page has ${count} as the ledger held them on ${say("when", claim.header)}.`),
    ...(unchecked.length > 0 ? [line(gaps)] : []),
    line(signedBy(file.proven)),
    folded("What your browser took from this site, unproven", FROM_THIS_SITE),
    folded("What this does not prove", [...limits(file.proven, claim.kind, claim), REPLACED]),
    folded("Who signed", signatures),
    folded("What the proof itself says", held),
  );
}

function refuse(causes: readonly string[]): void {
  display("failed", "NOT PROVEN", line("Do not rely on this page."), bullets(causes));
}

function display(state: string, title: string, ...content: Node[]): void {
  result.dataset.state = state;
  result.replaceChildren(html("h3", {}, title), ...content);
}

function line(text: string): HTMLElement {
  return html("p", {}, ...sentence(text));
}

function folded(title: string, sentences: readonly string[]): HTMLElement {
  return html("details", {}, html("summary", {}, title), bullets(sentences));
}
