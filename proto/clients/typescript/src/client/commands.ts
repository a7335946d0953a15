/**
 * Waits for the answer to a command, and follows a twin's open requests.
 *
 * Both believe only the twin's state, which proves that no request is missing. A watch does not
 * prove that, so it merely tells them when to read the state again.
 */

import { fail, LedgerError } from "../core/errors.js";
import { hasCode, Rejected } from "./failures.js";
import { Cancellation, type Limit } from "./limit.js";
import { answerCommand } from "./operations.js";
import type { Reads } from "./reads.js";
import { afterBlock, type Command, type Twin } from "./records.js";
import type { Sender } from "./sender.js";
import { Watch } from "./updates.js";
import type { Value } from "./values.js";

/** The longest time between two reads, and so the longest delay by a watch that omits updates. */
const REREAD_MS = 10_000;
/** The kinds of updates that change requests. */
const RELEVANT = ["sendCommand", "answerCommand", "retireTwin", "transferTwin"];

/** The outcome of a request. After EXPIRED, a device may have acted without answering. */
export interface CommandOutcome {
  readonly status: "SENT" | "ANSWERED" | "FAILED" | "EXPIRED";
  /** The request's number. */
  readonly number: number;
  /** The answer's value; null if there is none. */
  readonly result: Value;
  /** The device's text, if it failed. */
  readonly error: string | undefined;
  readonly answeredBy: readonly string[];
}

/** A request was sent, but waiting for its answer failed. Sending it again may run it twice. */
export class CommandPending extends LedgerError {
  override name = "CommandPending";

  constructor(
    /** Pass it to `twins.outcome`. */
    readonly number: number,
    cause: unknown,
  ) {
    const reason =
      cause instanceof LedgerError
        ? cause
        : new LedgerError("OUTCOME_UNKNOWN", "the call was aborted");
    super(reason.code, `${reason.detail}; request ${number} was sent`);
    this.cause = cause;
  }

  override get nextStep(): string {
    return "Call twins.outcome with error.number. If you send the command again, it may run twice.";
  }
}

export function unanswered(status: "SENT" | "EXPIRED", number: number): CommandOutcome {
  return { status, number, result: null, error: undefined, answeredBy: [] };
}

/** Yields each open request once, unless it names another device. */
export async function* openRequests(
  reads: Reads,
  twinId: string,
  follow: boolean,
  limitOf: () => Limit,
): AsyncGenerator<Command, void> {
  const { session } = reads;
  let yielded: Command[] = [];
  const isOpen = (request: Command) => !request.answered && request.deadline.us > session.nowUs;
  const isDue = (request: Command) =>
    isOpen(request) &&
    [undefined, session.nodes.caller.identity.name].includes(request.device) &&
    !yielded.some((each) => each.number === request.number);
  do {
    // Read again after each request: while the caller worked, others may have been answered.
    const twin = await reads.twin(twinId, limitOf(), true).catch((error) => {
      if (!session.nodes.isClosed) throw error;
    });
    if (!twin) return;
    requireActive(twin);
    const request = twin.commands.find(isDue);
    if (request) {
      yielded = [...yielded.filter(isOpen), request];
      yield request;
    } else if (follow) {
      await untilChanged(reads, twin, REREAD_MS, limitOf());
    } else {
      return;
    }
  } while (!session.nodes.isClosed);
}

/** Waits until a request is answered, or until a block at its deadline has it unanswered. */
export async function outcome(
  sender: Sender,
  twinId: string,
  number: number,
  limitOf: () => Limit,
): Promise<CommandOutcome> {
  const { reads, session } = sender;
  let hasFailed = false;
  for (;;) {
    const head = await reads.head(limitOf());
    const twin = await reads.twin(twinId, limitOf(), true);
    const request = twin.commands.find((each) => each.number === number);
    const hidden = twin.partial ? ", or this identity may not read it" : "";
    if (!request) fail("COMMAND_NOT_FOUND", `request ${number} of ${twinId}${hidden}`);
    const { answered, result, error, deadline, origin } = request;
    if (answered) {
      return {
        status: error ? "FAILED" : "ANSWERED",
        number,
        result,
        error,
        answeredBy: origin.authors,
      };
    }
    if (twin.height >= head.height && head.timeUs >= deadline.us)
      return unanswered("EXPIRED", number);
    requireActive(twin);
    let leftUs = deadline.us - session.nowUs;
    try {
      if (leftUs <= 0) leftUs = deadline.us - (await causeBlock(sender, request, limitOf()));
      hasFailed = false;
    } catch (error) {
      // The machine may sleep past that transaction's lifetime. Its fate is not the request's.
      if (hasFailed || !hasCode(error, "EXPIRED", "OUTCOME_UNKNOWN")) throw error;
      hasFailed = true;
    }
    if (leftUs > 0)
      await untilChanged(reads, twin, Math.min(Number(leftUs) / 1000, REREAD_MS), limitOf());
  }
}

function requireActive(twin: Twin): void {
  if (twin.retired) fail("TWIN_RETIRED", `${twin.id}; no request to it can be answered`);
}

/**
 * Returns the time of a new block: on an idle ledger, block time stands still. The transaction
 * answers request 0, which never exists, so it is rejected and changes nothing.
 */
async function causeBlock(
  sender: Sender,
  { twinId, name }: Command,
  limit: Limit,
): Promise<bigint> {
  try {
    const transaction = await sender.sign(sender.draft(answerCommand(twinId, name, 0)), limit);
    return (await sender.send(transaction, limit, {})).blockTime.us;
  } catch (error) {
    if (error instanceof Rejected) return error.receipt.blockTime.us;
    throw error;
  }
}

/** Returns when a twin's requests may have changed, or after `ms`. */
async function untilChanged(reads: Reads, twin: Twin, ms: number, limit: Limit): Promise<void> {
  const cancellation = new Cancellation(limit.signal);
  const timer = setTimeout(() => cancellation.abort(), Math.ceil(ms));
  try {
    const watch = new Watch(reads, [twin.id], "", afterBlock(twin.height));
    for await (const update of watch.run(limit.remainingMs, cancellation)) {
      if (update.withheld || RELEVANT.includes(update.kind)) return;
    }
  } catch (error) {
    if (!cancellation.aborted || limit.signal?.aborted) throw error;
  } finally {
    clearTimeout(timer);
    cancellation.abort();
  }
}
