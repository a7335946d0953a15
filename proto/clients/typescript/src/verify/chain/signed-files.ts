/** Text files with signatures: a JSON body, an empty line, and one line for each signer. */

import { fromBase64, fromLatin1, toLatin1 } from "../../core/bytes.js";
import { type Code, catching, fail } from "../../core/errors.js";
import { inDomain } from "../../core/hashes.js";
import { SIGNATURE_SIZE, verifySignature } from "../../core/keys.js";
import { excerpt } from "../../core/untrusted.js";
import { readMember } from "./consortium.js";
import { JsonField } from "./json.js";

export interface SignatureLine {
  readonly name: string;
  readonly signature: Uint8Array;
}

export interface SignedFile {
  readonly body: Uint8Array;
  readonly lines: readonly SignatureLine[];
}

/** Splits a file without verifying any signature, or throws the code. */
export function parseSignedFile(raw: Uint8Array, code: Code, bytesMax = 1 << 20): SignedFile {
  if (raw.length > bytesMax) fail(code, `the file has more than ${bytesMax} bytes`);
  const text = toLatin1(raw);
  const split = text.indexOf("\n\n");
  if (split < 0) return { body: raw, lines: [] };
  const rows = text.slice(split + 2).match(/[^\r\n]*(?:\r\n?|\n)|[^\r\n]+/g) ?? [];
  const lines = rows.map((row) => readLine(row, code));
  if (!lines.length || lines.some((line, i) => line.name < (lines[i - 1]?.name ?? ""))) {
    fail(code, "its signatures are missing or not in the order of names");
  }
  return { body: raw.subarray(0, split + 1), lines };
}

function readLine(row: string, code: Code): SignatureLine {
  const [, name = "", encoded = ""] = /^\xe2\x80\x94 ([^ \x80-\xff]*) (.*)\n$/.exec(row) ?? [];
  const signature = fromBase64(encoded);
  if (signature?.length === SIGNATURE_SIZE) return { name, signature };
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(fromLatin1(row));
  return fail(code, `${excerpt(text)} is no signature line`);
}

/** Verifies a line's signature, or throws the code. */
export function checkLine(
  line: SignatureLine,
  key: Uint8Array,
  message: Uint8Array,
  code: Code,
): void {
  catching(
    () => verifySignature(key, message, line.signature),
    () => fail(code, `the signature of ${line.name} does not verify`),
  );
}

/** Returns the member of a join file that all its keys have signed, or throws JOIN_INVALID. */
export function parseJoinFile(raw: Uint8Array): ReturnType<typeof readMember> {
  const { body, lines } = parseSignedFile(raw, "JOIN_INVALID");
  const file: JsonField = JsonField.load("JOIN_INVALID", body, "the file");
  if (!(file.value instanceof Map) || !file.value.has("format")) file.refuse("lacks format");
  const format = new JsonField("JOIN_INVALID", file.value.get("format"), "format").whole();
  if (format !== 1n) file.fail(`format ${format} is unknown, this version reads 1`);
  file.value.delete("format");
  const member = readMember(file);
  const signers = new Map([...member.admins].map(([name, key]) => [`${member.name}/${name}`, key]));
  signers.set("log_key", member.nodes[0].logKey).set("witness_key", member.nodes[0].witnessKey);
  const names = [...signers.keys()].sort().join(", ");
  const wrongSigners = () => file.fail(`it must be signed by exactly ${names}`);
  if (lines.map((line) => line.name).join(", ") !== names) wrongSigners();
  for (const line of lines) {
    checkLine(
      line,
      signers.get(line.name) ?? wrongSigners(),
      inDomain("sign-join", body),
      "JOIN_INVALID",
    );
  }
  return member;
}
