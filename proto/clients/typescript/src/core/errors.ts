/** One error class, with one stable code for each reason. Callers act on the code. */

import { CATALOGUE, type Code } from "./codes.js";

export type { Code };
export type ErrorFields = Readonly<Record<string, string>>;

/** A refusal or failure. Its `message` is the code's sentence, followed by the detail. */
export class LedgerError extends Error {
  override name = "LedgerError";
  readonly code: Code;
  /** The particulars, for a person; may be empty. */
  readonly detail: string;
  /** The particulars of a node's error, for a program; see docs/errors.md. */
  readonly fields: ErrorFields;
  /** How long to wait before trying again; 0 when not known. */
  readonly retryAfterUs: number;

  constructor(code: Code, detail = "", retryAfterUs = 0, fields: ErrorFields = {}) {
    const { sentence } = CATALOGUE[code];
    const text = detail ? `${sentence}: ${detail}` : sentence;
    super(/(\.|\?\)?)$/.test(text) ? text : `${text}.`);
    this.code = code;
    this.detail = detail;
    this.fields = fields;
    this.retryAfterUs = retryAfterUs;
  }

  /** A sentence that advises the reader on the next step. */
  get nextStep(): string {
    const { nextStep, specialCase } = CATALOGUE[this.code];
    return specialCase && this.fields.case === specialCase[0] ? specialCase[1] : nextStep;
  }

  /** The code and the message without the advice, for logs and inside other messages. */
  get summary(): string {
    return `${this.code}: ${this.message}`;
  }

  override toString(): string {
    return `${this.summary} Next: ${this.nextStep}`;
  }
}

/** Throws a LedgerError, also where the grammar wants an expression. */
export function fail(code: Code, detail = ""): never {
  throw new LedgerError(code, detail);
}

/** Runs a check, and passes its LedgerError to `otherwise`. Any other error is a bug, and escapes. */
export function catching<T, U>(check: () => T, otherwise: (error: LedgerError) => U): T | U {
  try {
    return check();
  } catch (error) {
    if (error instanceof LedgerError) return otherwise(error);
    throw error;
  }
}

/** Runs a check, and gives this code to any LedgerError that it throws. */
export function errorsAs<T>(code: Code, check: () => T): T {
  return catching(check, (error) => fail(code, error.detail || error.message));
}

/** Runs a check, and returns undefined if it throws a LedgerError. */
export function attempt<T>(check: () => T): T | undefined {
  return catching(check, () => undefined);
}

/** Returns the error for an answer that is malformed or contradicts its proof. */
export function unproven(detail: string): LedgerError {
  return new LedgerError("ANSWER_UNPROVEN", detail);
}
