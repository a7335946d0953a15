/**
 * Fills in the templates of the catalogue of sentences: docs/architecture/sentences.md.
 *
 * Python's catalogue.py does the same. A tree is a constant, or an array that begins with its kind.
 */

import { create, toBinary } from "@bufbuild/protobuf";
import { attempt, fail } from "../core/errors.js";
import { type Operation, OperationSchema } from "../v1/operation_pb.js";
import { asMessage, choice, FUNCTIONS, field, isTrue, text } from "./functions.js";
import { TEMPLATES } from "./templates.js";

type Scope = Map<string, unknown>;

/** Returns the lines of a template. A missing `name[key]` is replaced by `name[else]`. */
export function sentences(template: string, ...given: unknown[]): string[] {
  const definition = TEMPLATES.get(template) ?? TEMPLATES.get(template.replace(/\[.*/s, "[else]"));
  if (!definition) throw new Error(`there is no template ${template}`);
  const [parameters, tree] = definition;
  return evaluate(tree, new Map(parameters.map((name, at) => [name, given[at]]))) as string[];
}

/** Returns the lines of a template as one text. */
export function say(template: string, ...given: unknown[]): string {
  return sentences(template, ...given).join(" ");
}

/** Returns the keys of the templates `name[key]`, in the catalogue's order. */
export function variants(name: string): string[] {
  const own = [...TEMPLATES.keys()].filter((each) => each.startsWith(`${name}[`));
  return own.map((each) => each.slice(name.length + 1, -1));
}

/**
 * Returns the words that follow an operation's authors, such as `set pump-7's flow to 13.0`.
 *
 * Unless it is `done`, the verbs are infinitives, to follow `asked to`.
 */
export function describeOperation(
  operation: Operation = create(OperationSchema),
  done = true,
): string {
  const words = attempt(() => operationWords(operation, done)) ?? say("unreadable", done);
  const isVote = !done && ["propose", "vote"].includes(operation.kind.case ?? "");
  return isVote ? `${words}, ${say("as_a_vote")}` : words;
}

function operationWords(operation: Operation, done: boolean): string {
  // A field of a newer version could change the meaning of those that are known.
  const known = toBinary(OperationSchema, operation, { writeUnknownFields: false });
  if (known.length !== toBinary(OperationSchema, operation).length) fail("UNKNOWN_FIELD");
  const { key, content } = choice(operation, "kind");
  return say("operation_words", key, content, done, false);
}

/** What a template can call: the plain functions, and those that use the catalogue themselves. */
export const CALLABLE: typeof FUNCTIONS = {
  ...FUNCTIONS,
  variants,
  describe: (operation: unknown, done: boolean) =>
    describeOperation(asMessage(operation)?.message as Operation | undefined, done),
};

function evaluate(tree: unknown, scope: Scope): unknown {
  if (!Array.isArray(tree)) return tree;
  const [kind, ...parts] = tree;
  const [first, second, third] = parts;
  const of = (part: unknown) => evaluate(part, scope);
  switch (kind) {
    case "name":
      return scope.get(first);
    case "field":
      return field(of(first), second);
    case "text":
      return parts.map((each) => text(of(each))).join("");
    case "list":
      return flat(parts.map(of));
    case "let":
      return void scope.set(first, of(second));
    case "if":
      return of(isTrue(of(first)) ? second : third);
    case "and":
    case "or":
      return parts
        .slice(1)
        .reduce((it, each) => (isTrue(it) === (kind === "or") ? it : of(each)), of(first));
    case "for": {
      const items = of(second) as Iterable<unknown>;
      return flat(Array.from(items, (each) => evaluate(third, new Map(scope).set(first, each))));
    }
    case "variant":
      return sentences(`${first}[${of(second)}]`, ...parts.slice(2).map(of));
    default:
      return call(first, parts.slice(1).map(of));
  }
}

function call(name: string, given: unknown[]): unknown {
  const own = CALLABLE[name] as ((...given: unknown[]) => unknown) | undefined;
  return own ? own(...given) : sentences(name, ...given);
}

/** Returns the items, and those of the arrays among them, without nulls and empty texts. */
function flat(items: unknown[]): unknown[] {
  return items.filter((each) => each !== null && each !== undefined && each !== "").flat();
}
