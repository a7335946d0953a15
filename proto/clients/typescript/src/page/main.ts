/**
 * The form of the HTML verifier.
 *
 * A verdict belongs to the inputs that it was made from. So every change of an input first ends the
 * running check and empties the result.
 */

import { legibleQuote, shortened } from "../wording/formats.js";
import { byId } from "./dom.js";
import type { Request, Verdict } from "./report.js";
import { draw } from "./view.js";

/** The code of `worker.ts`, which the build puts here. */
declare const WORKER_SOURCE: string;

const MINUTES_MAX = 10;
const FILE_NAME_MAX = 60;
const TITLE = document.title;
const TITLES = { proven: "PROVEN", refused: "NOT PROVEN", unchecked: "Not checked" };

const form = byId("form", HTMLFormElement);
const chainField = byId("chain-id", HTMLTextAreaElement);
const proofField = byId("proof", HTMLInputElement);
const headField = byId("trusted-head", HTMLInputElement);
const recoveryField = byId("recovery", HTMLInputElement);
const attachedField = byId("attached", HTMLInputElement);
const problem = byId("problem", HTMLElement);
const result = byId("result", HTMLElement);
const heading = byId("verdict", HTMLElement);
const fileName = byId("file-name", HTMLElement);
const cancel = byId("cancel", HTMLButtonElement);
const workerUrl = URL.createObjectURL(new Blob([WORKER_SOURCE], { type: "text/javascript" }));

let running: AbortController | undefined;

/** The style sheet shows the parts of the page that belong to this state. */
function enter(state: "form" | "working" | Verdict["kind"]): void {
  running?.abort();
  document.body.dataset.state = state;
  document.title = TITLE;
  document.documentElement.style.removeProperty("--title");
  for (const each of [result, heading, fileName, problem]) each.replaceChildren();
  for (const each of [proofField, chainField]) each.removeAttribute("aria-invalid");
}

/** Returns the request, or else says what is missing. */
function readForm(): Request | undefined {
  const [proof, trustedHead, recovery, attached] = [
    proofField,
    headField,
    recoveryField,
    attachedField,
  ].map((field) => field.files?.[0]);
  // Mail and PDF add spaces, hyphens and invisible characters to a long word.
  const digits = chainField.value.replace(/[\s\p{Cf}\p{Pd}]/gu, "");
  if (!proof) return complain(proofField, "Choose the proof file.");
  const fault = digits || !trustedHead ? faultOf(digits) : "";
  if (fault) return complain(chainField, fault);
  return { proof, chainId: digits || undefined, trustedHead, recovery, attached };
}

function faultOf(digits: string): string {
  if (!digits)
    return "Paste the chain id. Without it, a forged file cannot be told from a real one.";
  const [stray] = /[^0-9a-f]/iu.exec(digits) ?? [];
  if (stray) return `A chain id has only 0 to 9 and a to f, but this has ${legibleQuote(stray)}.`;
  return digits.length === 64 ? "" : `A chain id has 64 characters, but this has ${digits.length}.`;
}

function complain(field: HTMLElement, message: string): undefined {
  problem.textContent = message;
  field.setAttribute("aria-invalid", "true");
  field.focus();
}

function check(): void {
  enter("form");
  const request = readForm();
  if (!request) return;
  enter("working");
  cancel.focus();
  running = new AbortController();
  const { signal } = running;
  const conclude = (verdict: Verdict) => display(verdict, request);
  const giveUp = (reason: string) => conclude({ kind: "unchecked", reason });
  const blocked = () => giveUp("This browser did not run the check. Try a current browser.");
  try {
    const worker = new Worker(workerUrl);
    const late = `The check took over ${MINUTES_MAX} minutes. The twinledger command is faster.`;
    const timer = setTimeout(giveUp, MINUTES_MAX * 60_000, late);
    signal.addEventListener("abort", () => {
      clearTimeout(timer);
      worker.terminate();
    });
    worker.addEventListener("message", ({ data }) => conclude(data), { signal });
    worker.addEventListener("error", blocked, { signal });
    worker.postMessage(request);
  } catch {
    blocked();
  }
}

function display(verdict: Verdict, request: Request): void {
  const content = draw(verdict);
  enter(verdict.kind);
  result.append(...content);
  const report = verdict.kind === "proven" ? verdict : undefined;
  const isInPart = report?.isComplete === false;
  heading.textContent = isInPart ? "PROVEN IN PART" : TITLES[verdict.kind];
  heading.classList.toggle("in-part", isInPart);
  const subject = shortened(report?.subject ?? "", FILE_NAME_MAX);
  document.title = [heading.textContent, subject, TITLE].filter(Boolean).join(" - ");
  // The style sheet prints it on each sheet. A legible text in JSON is a CSS string too.
  document.documentElement.style.setProperty("--title", JSON.stringify(document.title));
  byId("source-of-claim", HTMLElement).textContent = report?.isErasure
    ? "the companies stated"
    : "the ledger recorded";
  byId("rejection", HTMLElement).hidden = !report?.hasRejection;
  fileName.textContent = legibleQuote(shortened(request.proof.name, FILE_NAME_MAX));
  scrollTo(0, 0);
  heading.focus();
}

/** Checks at once if nothing is missing, and otherwise leads to what is. */
function proofChosen(): void {
  if (chainField.value.trim() && proofField.files?.length) {
    check();
  } else {
    enter("form");
    chainField.focus();
  }
}

function backToForm(): void {
  enter("form");
  proofField.focus();
}

form.addEventListener("submit", (event) => {
  event.preventDefault();
  check();
});
form.addEventListener("input", () => enter("form"));
chainField.addEventListener("keydown", (event) => {
  if (event.key !== "Enter") return;
  event.preventDefault();
  check();
});
proofField.addEventListener("change", () => chainField.focus());
cancel.addEventListener("click", backToForm);
byId("another", HTMLButtonElement).addEventListener("click", backToForm);
byId("print", HTMLButtonElement).addEventListener("click", () => print());
byId("clear", HTMLButtonElement).addEventListener("click", () => {
  for (const field of [headField, recoveryField, attachedField]) field.value = "";
  enter("form");
});

addEventListener("beforeprint", () => {
  for (const each of result.querySelectorAll("details.printed")) each.setAttribute("open", "");
});

// Without these the browser would leave the page, and open the file.
addEventListener("dragover", (event) => event.preventDefault());
addEventListener("drop", (event) => {
  const files = event.dataTransfer?.files;
  const isForOtherField = event.target instanceof HTMLInputElement && event.target !== proofField;
  if (!files?.length || isForOtherField) return;
  event.preventDefault();
  if (files.length > 1) {
    enter("form");
    proofField.value = "";
    complain(proofField, "Drop one file at a time.");
  } else {
    proofField.files = files;
    proofChosen();
  }
});

if (location.protocol.startsWith("http")) {
  const link = byId("save", HTMLAnchorElement);
  link.href = location.pathname;
  byId("served", HTMLElement).hidden = false;
}
byId("no-script", HTMLElement).remove();
byId("live", HTMLElement).hidden = false;
enter("form");
