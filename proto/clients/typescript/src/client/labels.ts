/**
 * The ledger takes the short name of a registered model, such as `Pump`, for a free label: nothing
 * would check such a twin, and no rule of the model would bind it. So its creation is refused.
 */

import { clone } from "@bufbuild/protobuf";
import { fail, LedgerError } from "../core/errors.js";
import { excerpt } from "../core/untrusted.js";
import { ConsortiumService } from "../v1/consortium_service_pb.js";
import { type Operation, OperationSchema } from "../v1/operation_pb.js";
import type { Limit } from "./limit.js";
import type { Session } from "./session.js";

/** Says that the free label is meant. */
const LABEL_PREFIX = "label:";
/** Keeps a stream of creations from spending more than a fiftieth of its time on the list. */
const LIST_REST_FACTOR = 50;
const LIST_REST_MS_MAX = 60_000;
const NAMED_MAX = 10;
const PAGE_SIZE = 500;

/** Returns the labels of new twins that may be short names. */
export function labelsOf(operations: readonly Operation[]): string[] {
  const names = operations.map(({ kind }) => (kind.case === "createTwin" ? kind.value.model : ""));
  return names.filter(
    (name) => name && !name.startsWith("dtmi:") && !name.startsWith(LABEL_PREFIX),
  );
}

/** Returns an operation as it is signed. The caller's message stays as it is. */
export function withoutLabelPrefix(operation: Operation): Operation {
  const { kind } = operation;
  if (kind.case !== "createTwin" || !kind.value.model.startsWith(LABEL_PREFIX)) return operation;
  const copy = clone(OperationSchema, operation);
  Object.assign(copy.kind.value ?? {}, { model: kind.value.model.slice(LABEL_PREFIX.length) });
  return copy;
}

class ShortName extends LedgerError {
  override get nextStep(): string {
    return `Name the model by its id, or put ${LABEL_PREFIX} before the name for a free label.`;
  }
}

/** The ids of the registered models, as one client has listed them last. */
export class RegisteredModels {
  #ids: Promise<string[]> | undefined;
  #expiresAt = 0;

  constructor(readonly session: Session) {}

  /** Returns BAD_MODEL for the short name of a registered model, or the failure to list those. */
  async refusal(labels: readonly string[], limit: Limit): Promise<LedgerError | undefined> {
    if (!this.#ids || performance.now() >= this.#expiresAt) this.#ids = this.#list(limit);
    let ids: string[];
    try {
      ids = await this.#ids;
    } catch (error) {
      if (error instanceof LedgerError) return error;
      throw error;
    }
    for (const label of labels) {
      const candidates = ids.filter((id) => stemOf(id).endsWith(`:${stemOf(label)}`));
      if (!candidates.length) continue;
      const named = candidates.slice(0, NAMED_MAX).map((id) => excerpt(id));
      return new ShortName(
        "BAD_MODEL",
        `${excerpt(label)} is the short name of ${named.join(", ")}`,
      );
    }
    return undefined;
  }

  /** Any node may answer, since that changes nothing that is signed. */
  async #list(limit: Limit): Promise<string[]> {
    const [ids, startedAt] = [[] as string[], performance.now()];
    this.#expiresAt = Infinity; // concurrent calls share this list
    let restMs = 0;
    try {
      let afterId = "";
      do {
        const request = { afterId, pageSize: PAGE_SIZE };
        const page = await this.session.read(limit, (node, each) =>
          node.call(ConsortiumService.method.listModels, request, each),
        );
        if (page.nextAfterId && page.nextAfterId <= afterId)
          fail("ANSWER_UNPROVEN", "the list of models does not advance");
        ids.push(...page.records.map(({ model }) => model?.id ?? ""));
        afterId = page.nextAfterId;
      } while (afterId);
      restMs = Math.min(LIST_REST_FACTOR * (performance.now() - startedAt), LIST_REST_MS_MAX);
      return ids;
    } finally {
      this.#expiresAt = performance.now() + restMs;
    }
  }
}

function stemOf(name: string): string {
  return name.replace(/;.*/, "").toLowerCase();
}
