/** The words for proposals and for changes of nodes. */

import { attempt, fail } from "../core/errors.js";
import type { Propose, UpdateNode } from "../v1/governance_pb.js";
import { parseJoinFile } from "../verify/chain/signed-files.js";
import { listing, name, names } from "./phrases.js";

/** Returns the words that follow `proposed that`, or throws UNKNOWN_OPERATION. */
export function proposal({ change }: Propose): string {
  switch (change.case) {
    case "admitMember": {
      const member = attempt(() => parseJoinFile(change.value.joinFile));
      const who = member
        ? `the company ${name(member.name)}`
        : "a company with an invalid join file";
      return `${who} be admitted`;
    }
    case "removeMember":
      return `the company ${name(change.value.member)} be removed`;
    case "changeRules": {
      const settings = [...change.value.rules, ...change.value.limits];
      return listing(settings.map((each) => `${name(each.name)} be set to ${each.value}`));
    }
    case "changeProtocol": {
      const { version, activationHeight } = change.value;
      return `protocol version ${version} apply from block ${activationHeight} on`;
    }
    case "grantNamespaces": {
      const { namespaces, member } = change.value;
      const fate = member ? `given to the company ${name(member)}` : "taken back";
      return `the right to register models under ${names(namespaces)} be ${fate}`;
    }
    case "releaseSignOffs":
      return `demands for signatures be changeable without the removed company ${name(change.value.member)}`;
    case undefined:
      return fail("UNKNOWN_OPERATION");
  }
}

/** Returns the words that follow `changed`. */
export function nodeChange(message: UpdateNode): string {
  const parts = Object.entries({
    "address for other servers": message.peerAddress,
    "address for clients": message.clientAddress,
    "key for signing the ledger": message.witnessKey,
    "key for signing its log": message.logKey,
    certificates: message.addCertificate ?? message.removeCertificate,
  }).flatMap(([part, content]) => (content === undefined ? [] : [part]));
  const about = parts.length > 0 ? `, giving its ${listing(parts)}` : "";
  return `the entry of the server ${name(message.nodeId)}${about}`;
}
