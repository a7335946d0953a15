/**
 * Answers tests/unit/clients/test_verifier.py, which compares this package with the Python one.
 * Each line of the input is a question in JSON, with bytes in base64, and gets one line back.
 */

import { createInterface } from "node:readline";
import { fromBinary } from "@bufbuild/protobuf";
import { OperationSchema } from "../src/v1/operation_pb.js";
import { describe, describeFailure, LedgerError, verifyFile } from "../src/verify/index.js";
import { describeOperation } from "../src/wording/catalogue.js";
import { floatText, rounded } from "../src/wording/formats.js";
import { jsonText, operationJson } from "../src/wording/json.js";

type Question = Record<string, Uint8Array | undefined>;

function verdict(proof: Uint8Array, { chainId, trustedHead, recovery, attached }: Question) {
  const file = attached && { name: "attached", bytes: attached };
  try {
    return ["PROVEN", describe(verifyFile(proof, { chainId, trustedHead, recovery, file })).text];
  } catch (error) {
    if (error instanceof LedgerError) return [error.code, describeFailure(error).text];
    return ["CRASHED", error instanceof Error ? error.stack : error];
  }
}

function answer(question: Question): unknown[] {
  if (question.proof) return verdict(question.proof, question);
  if (question.operation) {
    const operation = fromBinary(OperationSchema, question.operation);
    return [
      describeOperation(operation),
      describeOperation(operation, false),
      jsonText(operationJson(operation)),
    ];
  }
  const number = Buffer.from(question.double ?? []).readDoubleBE();
  return [floatText(number), rounded(number)];
}

for await (const line of createInterface({ input: process.stdin })) {
  const question = JSON.parse(line, (_, it) =>
    typeof it === "string" ? new Uint8Array(Buffer.from(it, "base64")) : it,
  );
  console.log(JSON.stringify(answer(question)));
}
