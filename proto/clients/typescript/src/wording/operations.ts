/** The words for an operation. */

import { create, toBinary } from "@bufbuild/protobuf";
import { attempt, fail } from "../core/errors.js";
import { type Operation, OperationSchema } from "../v1/operation_pb.js";
import { say } from "./catalogue.js";
import { choice } from "./functions.js";

/**
 * Returns the words that follow an operation's authors, such as `set pump-7's flow to 13.0`.
 *
 * Unless it is `done`, the verbs are infinitives, to follow `asked to`.
 */
export function describeOperation(
  operation: Operation = create(OperationSchema),
  done = true,
): string {
  const words = attempt(() => read(operation, done)) ?? say("unreadable", done);
  const isVote = !done && ["propose", "vote"].includes(operation.kind.case ?? "");
  return isVote ? `${words}, ${say("as_a_vote")}` : words;
}

function read(operation: Operation, done: boolean): string {
  // A field of a newer version could change the meaning of those that are known.
  const known = toBinary(OperationSchema, operation, { writeUnknownFields: false });
  if (known.length !== toBinary(OperationSchema, operation).length) fail("UNKNOWN_FIELD");
  const { key, content } = choice(operation, "kind");
  return say("operation_words", key, content, done, false);
}
