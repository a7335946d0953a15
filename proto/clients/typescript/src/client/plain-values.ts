/** Lists the paths to which a transaction sends values that every member could read. */

import { type Operation, Section } from "../v1/operation_pb.js";
import type { Value } from "../v1/value_pb.js";

/** The subject of one question. */
export interface TwinPath {
  readonly twinId: string;
  /** It begins with reported/, desired/ or telemetry/. */
  readonly path: string;
  /** Present if the same transaction creates the twin. */
  readonly newModel?: string;
}

type Kind = Operation["kind"];

const SERIES = "telemetry/";
const MAKING_PRIVATE: Kind["case"][] = ["putContent", "bindSeries", "setPrivateModel"];
/** These may bring a twin into a private model. */
const MOVING: Kind["case"][] = ["migrateTwin", "transferTwin"];

/**
 * The values that may be meant to be private, with those that the transaction puts up for approval.
 * If it is declared public, these are only its new samples, since no declaration makes a private
 * series public.
 */
export class PlainValues {
  readonly paths: TwinPath[] = [];
  readonly #kinds = new Set<Kind["case"]>();
  readonly #newModels = new Map<string, string>();

  constructor(
    operations: readonly Operation[],
    readonly isDeclared: boolean,
  ) {
    const erased = new Set<string>(); // that declares a path for later operations
    for (const { kind } of operations) {
      if (kind.case === "eraseContent") {
        erased.add(`${kind.value.twinId}/${kind.value.path}`);
      } else if (kind.case === "askApproval") {
        for (const asked of kind.value.operations) this.#add(asked.kind, new Set());
      } else {
        this.#add(kind, erased);
      }
    }
  }

  /** Whether the transaction itself may make a path private, which no earlier answer shows. */
  get changesPrivacy(): boolean {
    if (MAKING_PRIVATE.some((kind) => this.#kinds.has(kind))) return true;
    const hasSamples = this.paths.some(({ path }) => path.startsWith(SERIES));
    return hasSamples && MOVING.some((kind) => this.#kinds.has(kind));
  }

  #add(kind: Kind, declared: ReadonlySet<string>): void {
    this.#kinds.add(kind.case);
    if (kind.case === "createTwin") this.#newModels.set(kind.value.twinId, kind.value.model);
    if (this.isDeclared && kind.case !== "record") return;
    for (const { twinId, path } of pathsOf(kind, declared)) {
      this.paths.push({ twinId, path, newModel: this.#newModels.get(twinId) });
    }
  }
}

function pathsOf(kind: Kind, declared: ReadonlySet<string>): TwinPath[] {
  switch (kind.case) {
    case "createTwin":
    case "updateTwin":
    case "migrateTwin": {
      const { twinId, changes } = kind.value;
      return changes.flatMap(({ section, path: name, change }) => {
        const path = `${section === Section.DESIRED ? "desired" : "reported"}/${name}`;
        if (change.case === "delete" || declared.has(`${twinId}/${path}`)) return [];
        return fieldPaths(path, change.value).map((field) => ({ twinId, path: field }));
      });
    }
    case "record": {
      const { twinId, batches } = kind.value;
      return batches.map(({ series }) => ({ twinId, path: SERIES + series }));
    }
    case "correctSamples":
    case "recountSamples": // even a withdrawal carries samples
      return [{ twinId: kind.value.twinId, path: SERIES + kind.value.series }];
    default:
      return [];
  }
}

/** Returns the path of a value or, for an object, those of its fields: each is a name. */
function fieldPaths(path: string, value: Value | undefined): string[] {
  const entries = value?.kind.case === "mapValue" ? value.kind.value.entries : [];
  if (entries.length === 0) return [path];
  return entries.flatMap((entry) => fieldPaths(`${path}/${entry.key}`, entry.value));
}
