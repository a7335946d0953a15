/** Verifies one request away from the page, which ends this worker to cancel it. */

import { toHex } from "../core/bytes.js";
import { type Code, LedgerError } from "../core/errors.js";
import { hash } from "../core/hashes.js";
import { MAX_BYTES } from "../verify/bundle.js";
import { verifyFile } from "../verify/files.js";
import { describe, describeFailure } from "../wording/describe.js";
import { legible } from "../wording/formats.js";
import { isCaveat, isRejection } from "../wording/overviews.js";
import { name } from "../wording/phrases.js";
import { courseOf } from "./course.js";
import { tripOf } from "./excursion.js";
import { type Entry, type Request, signedBy, subjectOf, type Verdict } from "./report.js";

/** A browser holds the whole file in memory. The command reads it in pieces. */
const ATTACHED_BYTES_MAX = 1 << 30;
const ASK_AGAIN = "Ask the sender for the file again.";
/** The catalogue's advice is for members, and names options of the command. */
const ADVICE: Partial<Record<Code, string>> = {
  PROOF_MALFORMED: `Check that you chose the right file, and that it is not zipped. ${ASK_AGAIN}`,
  PROOF_WRONG_CHAIN:
    "Compare the chain id with your source, digit by digit. If it is right, the file is from" +
    " another ledger. Do not accept another chain id from the sender alone.",
  PROOF_NOT_ANCHORED:
    "Ask the sender for a proof that needs only the chain id. A proof that begins at an earlier" +
    " one needs that under More files, as the trusted head; other proofs need that field empty.",
  PROOF_TRUNCATED:
    "Keep the proof and the recovery file: together they are evidence against those who signed" +
    " the recovery.",
  ERASURE_UNCONFIRMED: "Ask the sender for a new file, made after every company has confirmed.",
  NO_FILE_PROVEN: "Remove the attached file under More files, or ask for the proof of that file.",
  FILE_DIFFERS: "Do not rely on the attached file: it was altered, or is another version.",
};

addEventListener("message", async ({ data }: MessageEvent<Request>) => {
  postMessage(await judge(data).catch(unchecked));
});

async function judge(request: Request): Promise<Verdict> {
  const { chainId, attached } = request;
  if (attached && attached.size > ATTACHED_BYTES_MAX) {
    const reason = "The attached file is larger than 1 GiB. The twinledger command can check it.";
    return { kind: "unchecked", reason };
  }
  const proof = await read(request.proof);
  const trustedHead = request.trustedHead && (await read(request.trustedHead));
  const recovery = request.recovery && (await read(request.recovery));
  const file = attached && { name: attached.name, bytes: await read(attached, attached.size) };
  const inputs = { "Proof file": proof, "Trusted head": trustedHead, "Recovery file": recovery };
  const hashes = Object.entries(inputs).flatMap(([role, raw]): [string, string][] =>
    raw && raw.length <= MAX_BYTES ? [[role, toHex(hash(raw))]] : [],
  );
  try {
    const verified = verifyFile(proof, { chainId, trustedHead, recovery, file });
    const { text: _, ...description } = describe(verified);
    if (verified.kind === "bundle" && verified.checkedFile) {
      hashes.push(["Attached file", toHex(verified.checkedFile.sha256)]);
    }
    const { proven } = verified;
    const { claim } = proven;
    const course = courseOf(claim);
    const trip = claim.kind === "excursion" ? tripOf(claim) : null;
    const hasRejection = description.summary.some(isRejection);
    const hasRaised = course.timeline.some(({ kind }) => kind === "alarm");
    // Only in evidence is each sentence understood without the one before it.
    const isEvidence = claim.kind === "case" || claim.kind === "excursion";
    return {
      kind: "proven",
      ...description,
      ...course,
      trip,
      hasAlarm:
        hasRaised || hasRejection || !!trip?.excursions.length || claim.kind === "false_seal",
      caveats: isEvidence ? caveatsOf(description.overview, course.timeline) : null,
      signedBy: signedBy(proven),
      subject: verified.kind === "erasure" ? name(verified.id) : subjectOf(proven),
      isErasure: verified.kind === "erasure",
      hasRejection,
      chainId: toHex(proven.chainId),
      hashes,
    };
  } catch (error) {
    if (!(error instanceof LedgerError)) throw error;
    const { summary } = describeFailure(error);
    const advice = ADVICE[error.code] ?? ASK_AGAIN;
    return { kind: "refused", summary, error: legible(error.summary), advice, hashes };
  }
}

/** Returns the warnings after the answer, except those that the timeline lists unfolded. */
function caveatsOf([, ...rest]: readonly string[], timeline: readonly Entry[]): string[] {
  const listed = timeline.filter(({ kind }) => kind !== "other");
  return rest.filter((each) => isCaveat(each) && !listed.some(({ text }) => each.includes(text)));
}

/** By default it reads one byte past the limit of a proof, which is enough to refuse it. */
async function read(file: File, bytesMax = MAX_BYTES + 1): Promise<Uint8Array> {
  return new Uint8Array(await file.slice(0, bytesMax).arrayBuffer());
}

function unchecked(error: unknown): Verdict {
  const reason =
    error instanceof DOMException
      ? "A file could not be read. It may be a folder, or have changed or moved: choose it again."
      : `This page failed (${legible(String(error))}). Try a current browser, or the twinledger command.`;
  return { kind: "unchecked", reason };
}
