/** The words for each kind of operation. The compiler refuses a kind that has none. */

import { create, toBinary } from "@bufbuild/protobuf";
import { attempt, fail } from "../core/errors.js";
import { fromWire } from "../core/values.js";
import {
  AccessRuleSchema,
  Effect,
  type Permission,
  PermissionSchema,
  SignOffSchema,
} from "../v1/access_pb.js";
import type { PutContent, ShareContent } from "../v1/content_pb.js";
import type { HandOver, ReportCustody } from "../v1/custody_pb.js";
import type * as wire from "../v1/operation_pb.js";
import { OperationSchema, RoleSchema, Section } from "../v1/operation_pb.js";
import type * as series from "../v1/private_series_pb.js";
import { type AddRule, RuleDefinitionSchema } from "../v1/rule_pb.js";
import type {
  Batch,
  CorrectSamples,
  Record as RecordSamples,
  RecountSamples,
} from "../v1/telemetry_pb.js";
import type { Value } from "../v1/value_pb.js";
import { DAY_US } from "../verify/series/days.js";
import { day, moment } from "./formats.js";
import { nodeChange, proposal } from "./governance.js";
import { enumName } from "./json.js";
import {
  answerPhrase,
  contentPhrase,
  forReason,
  grouping,
  linkPhrase,
  listing,
  name,
  names,
  partPhrase,
  plural,
  propertyPhrase,
  readersPhrase,
  requestPhrase,
  seriesReaders,
  subjectPhrase,
  value,
  withThe,
} from "./phrases.js";

/** A verb in the infinitive, and the words that follow it. */
type Action = readonly [verb: string, rest: string];
type Kind = Exclude<wire.Operation["kind"], { case: undefined }>;
type Messages = { [K in Kind as K["case"]]: K["value"] };

const UNREADABLE: Action = ["make", "a change that this version of twinledger cannot read"];
/** The past tenses that do not simply add -d or -ed. */
const IRREGULAR: Record<string, string> = {
  admit: "admitted",
  cast: "cast",
  give: "gave",
  make: "made",
  send: "sent",
  set: "set",
  stop: "stopped",
  submit: "submitted",
  transfer: "transferred",
  withdraw: "withdrew",
};

/** Returns the words that follow an operation's authors, such as `set pump-7's flow to 13.0`. */
export function done(operation: wire.Operation): string {
  return words(operation, (verb) => IRREGULAR[verb] ?? verb.replace(/e?$/, "ed"));
}

/** Returns the words that follow `asked to`, for an operation that did not take effect. */
export function requested(operation: wire.Operation): string {
  const request = words(operation, (verb) => verb);
  if (operation.kind.case !== "propose" && operation.kind.case !== "vote") return request;
  // An approver must know that it may be the vote of their own company.
  return `${request}, as the vote of the first signer who may vote, and of their company`;
}

function words(operation: wire.Operation, tense: (verb: string) => string): string {
  const [actions, conditions] = attempt(() => read(operation)) ?? [[UNREADABLE], []];
  return [listing(actions.map(([verb, rest]) => `${tense(verb)} ${rest}`)), ...conditions].join(
    ", ",
  );
}

function read(operation: wire.Operation): [Action[], string[]] {
  // A field of a newer version could change the meaning of those that are known.
  const known = toBinary(OperationSchema, operation, { writeUnknownFields: false });
  if (known.length !== toBinary(OperationSchema, operation).length) fail("UNKNOWN_FIELD");
  const { kind } = operation;
  if (kind.case === undefined) fail("UNKNOWN_OPERATION");
  return [actionsOf(kind.case, kind.value), [...conditionsOf(kind.value)]];
}

function actionsOf<K extends keyof Messages>(kind: K, message: Messages[K]): Action[] {
  return ACTIONS[kind](message);
}

function* conditionsOf(message: Kind["value"]): Generator<string> {
  if ("expectedVersion" in message && message.expectedVersion !== undefined) {
    const twin = name("twinId" in message ? message.twinId : message.sourceId);
    yield `on condition that ${twin} was at version ${message.expectedVersion}`;
  }
  if ("observedAtUs" in message && message.observedAtUs !== undefined) {
    yield `stating that this was observed on ${moment(message.observedAtUs)}`;
  }
  if ("unlessLate" in message && message.unlessLate) {
    yield "on condition that it replaced no value that was observed later";
  }
  if ("reason" in message && message.reason) yield forReason(message.reason);
}

// Private series.

function privateFor({ readers, keepDays }: series.BindSeries | series.SetPrivateModel): string {
  return `private for ${seriesReaders(readers)}, kept for ${keepDays ? plural(keepDays, "day") : "ever"}`;
}

function bindSeries(it: series.BindSeries): Action[] {
  const replaces = it.replaces ? ", in place of any present readers" : "";
  const reopens = it.reopens ? ", also in periods that were erased" : "";
  return [
    [
      "make",
      `${name(it.twinId)}'s series ${names(it.series)} ${privateFor(it)}${replaces}${reopens}`,
    ],
  ];
}

function privateSamples(it: series.UnshareSeries | series.EraseSeries): string {
  const period = it.formerOwner && ` from when it belonged to ${name(it.formerOwner)}`;
  return `the private samples of ${name(it.twinId)}'s series ${names(it.series)}${period}`;
}

function setPrivateModel(it: series.SetPrivateModel): Action[] {
  const all = `the series of their company's twins of model ${value(it.model)}`;
  return [
    it.readers.length ? ["make", `${all} ${privateFor(it)}`] : ["stop", `making ${all} private`],
  ];
}

function dayOf(it: Pick<series.SealDay, "collection" | "day">): string {
  return `${day(BigInt(it.day) * DAY_US)} in the collection ${name(it.collection)}`;
}

// Twins.

function changes(message: wire.CreateTwin | wire.UpdateTwin | wire.MigrateTwin): Action[] {
  return message.changes.map(({ path, section, change }) => {
    const target = propertyPhrase(message.twinId, path, section === Section.DESIRED);
    if (change.case === "delete") return ["delete", target];
    const amount = value(fromWire(change.value));
    return change.case === "increment"
      ? ["add", `${amount} to ${target}`]
      : ["set", `${target} to ${amount}`];
  });
}

function createTwin(message: wire.CreateTwin): Action[] {
  const model = message.model && ` of model ${value(message.model)}`;
  return [["create", `the twin ${name(message.twinId)}${model}`], ...changes(message)];
}

function migrateTwin(message: wire.MigrateTwin): Action[] {
  const moved = `the twin ${name(message.twinId)} to the model ${value(message.model)}`;
  return [["move", moved], ...changes(message)];
}

function link(message: wire.Relate | wire.Unrelate): string {
  return linkPhrase(message.sourceId, message.name, message.targetId);
}

function given(noun: string, content: Value | undefined): string {
  return content ? withThe(noun, fromWire(content)) : "";
}

function retireTwin({ twinId, successorId }: wire.RetireTwin): Action[] {
  const successor = successorId && ` in favour of ${name(successorId)}`;
  return [["retire", `the twin ${name(twinId)}${successor}`]];
}

function granting({ grantsWrites }: { grantsWrites: boolean }): string {
  return grantsWrites ? ", granting the writes named there beyond revocation" : "";
}

function transferTwin(it: wire.TransferTwin): Action[] {
  const { twinId, newOwner, rules, keepsCustody } = it;
  const bound = (rules.length > 0 ? ` (bound there by ${names(rules)})` : "") + granting(it);
  const kept = keepsCustody ? ", while the seller keeps custody" : "";
  return [["transfer", `the twin ${name(twinId)} to ${name(newOwner)}${bound}${kept}`]];
}

function handOver({ twinId, giver, receiver, container, note, photo }: HandOver): Action[] {
  let text = `over ${name(twinId)} from ${name(giver)} to ${name(receiver)}`;
  text += container ? ` as a part of ${name(container)}` : "";
  text += note ? `, with the note ${value(note)}` : "";
  return [["hand", text + (photo ? `, with the photo ${name(photo)}` : "")]];
}

function reportCustody({ twinId, custodian, lost }: ReportCustody): Action[] {
  const fault = lost ? "has lost" : "does not answer about";
  return [["report", `that ${name(custodian)} ${fault} ${name(twinId)}`]];
}

function approve({ approval, reservation }: wire.Approve): Action[] {
  const but = reservation ? `, with the reservation ${value(reservation)}` : "";
  return [["approve", `approval ${approval}${but}`]];
}

function record({ twinId, batches }: RecordSamples): Action[] {
  if (batches.length === 0) fail("BAD_BATCH");
  const bySeries = grouping(batches, (batch) => batch.series);
  return [...bySeries].map(([series, some]) => [
    "record",
    samples(partPhrase(twinId, series), some),
  ]);
}

function samples(series: string, batches: Batch[]): string {
  const timesUs = BigInt64Array.from(batches.flatMap((batch) => batch.timesUs)).sort();
  const [first, last] = [0, -1].map((at) => moment(timesUs.at(at) ?? fail("BAD_BATCH")));
  const [only, ...others] = batches.flatMap((it) => [...it.doubles, ...it.ints, ...it.values]);
  let phrase = `${plural(timesUs.length, "sample")} of ${series}`;
  if (timesUs.length === 1 && only !== undefined && others.length === 0) {
    phrase += ` with the value ${value(typeof only === "object" ? fromWire(only) : only)}`;
  }
  return `${phrase} (dated ${first === last ? first : `from ${first} to ${last}`})`;
}

function recountSamples({ twinId, series, hourUs, batches }: RecountSamples): Action[] {
  const count = plural(
    batches.reduce((sum, batch) => sum + batch.timesUs.length, 0),
    "sample",
  );
  const hour = `the hour from ${moment(hourUs)}`;
  return [["present", `${count} of ${partPhrase(twinId, series)} in ${hour} for a correction`]];
}

function correctSamples(message: CorrectSamples): Action[] {
  if (message.changes.length === 0) fail("BAD_CORRECTION");
  return message.changes.map(({ timeUs, oldValue, change }) => {
    const old = value(fromWire(oldValue));
    const sample = `the sample of ${partPhrase(message.twinId, message.series)} dated ${moment(timeUs)}`;
    if (change.case === "withdraw") return ["withdraw", `${sample}, which was ${old}`];
    return ["correct", `${sample} from ${old} to ${value(fromWire(change.value))}`];
  });
}

function sendCommand(message: wire.SendCommand): Action[] {
  const device = message.device && ` by ${name(message.device)}`;
  const due = `to be answered${device} before ${moment(message.deadlineUs)}`;
  const command = `the command ${name(message.name)}${given("value", message.value)}`;
  return [["send", `${command} to ${name(message.twinId)} (${due})`]];
}

function answerCommand({ twinId, name: command, number, answer }: wire.AnswerCommand): Action[] {
  const result = answer.case === "result" ? fromWire(answer.value) : null;
  const error = answer.case === "error" ? answer.value || fail("BAD_COMMAND") : "";
  return [["answer", `${requestPhrase(twinId, command, number)} ${answerPhrase(result, error)}`]];
}

function raiseEvent(message: wire.RaiseEvent): Action[] {
  const event = `the event ${name(message.name)}${given("value", message.value)}`;
  return [["raise", `${event} on ${name(message.twinId)}`]];
}

function closeAlarm(message: wire.CloseAlarm): Action[] {
  const alarms = `the alarms ${name(message.name)} of ${name(message.twinId)}`;
  return [["close", `${alarms} (those raised up to version ${message.throughVersion})`]];
}

// Private properties and files.

function putContent({ twinId, path, readers }: PutContent): Action[] {
  const verb = path.startsWith("file/") ? "attach" : "set";
  return [[verb, `${contentPhrase(twinId, path)} (for ${readersPhrase(readers)})`]];
}

function shareContent({ twinId, path, add, remove }: ShareContent): Action[] {
  const target = contentPhrase(twinId, path);
  const share: Action = ["share", `${target} with ${readersPhrase(add)}`];
  const stop: Action = ["stop", `sharing ${target} with ${readersPhrase(remove)}`];
  if (remove.length === 0) return [share];
  return add.length === 0 ? [stop] : [share, stop];
}

// Policies.

function putRule(message: wire.PutAccessRule | wire.PutFleetRule): Action[] {
  const rule = message.rule ?? create(AccessRuleSchema);
  const right = `the right to ${permissions(rule)} ${part(message, rule.path)}${expiry(rule)}`;
  const caveat = "other access rules and the rights of admins and auditors may override it";
  return [["add", `an access rule that ${effect(rule)} ${right} (${caveat})`]];
}

function deleteRule(message: wire.DeleteAccessRule | wire.DeleteFleetRule): Action[] {
  const rights = `rights to ${part(message, message.path)}`;
  return [["remove", `the access rule that ${effect(message)} ${rights}`]];
}

function putSignOff(message: wire.PutSignOff): Action[] {
  const signOff = message.signOff ?? create(SignOffSchema);
  const parties = `these parties (${signOff.parties.map(subjectPhrase).join("; ")})`;
  const use = `${permissions(signOff)} ${part(message, signOff.path)}${expiry(signOff)}`;
  return [["require", `the signatures of ${signOff.required} of ${parties} to ${use}`]];
}

function effect(rule: { effect: Effect; subject: string }): string {
  if (rule.effect !== Effect.GRANT && rule.effect !== Effect.REVOKE) fail("UNKNOWN_FIELD");
  return `${rule.effect === Effect.GRANT ? "grants" : "denies"} ${subjectPhrase(rule.subject)}`;
}

function permissions(rule: { permissions: Permission[] }): string {
  return names(rule.permissions.map((each) => enumName(PermissionSchema, each) ?? String(each)));
}

function part(scope: { twinId: string } | { model: string }, path: string): string {
  const whole =
    "twinId" in scope
      ? name(scope.twinId)
      : `every twin of the model ${value(scope.model)} that the author's company owns`;
  return path ? `the part ${name(path)} of ${whole}` : whole;
}

function expiry({ expiresAtUs }: { expiresAtUs?: bigint }): string {
  return expiresAtUs === undefined ? "" : ` until ${moment(expiresAtUs)}`;
}

// Approvals, rules and identities.

function askApproval({ operations, parties, required }: wire.AskApproval): Action[] {
  if (operations.length === 0 || operations.some((each) => each.kind.case === "askApproval")) {
    fail("BAD_APPROVAL");
  }
  const who =
    (required === parties.length ? "" : `${required} of `) + listing(parties.map(subjectPhrase));
  return [["ask", `${who} for approval (to ${operations.map(requested).join("; and to ")})`]];
}

function addRule({ definition, version, offeredTo }: AddRule): Action[] {
  const { name: rule, scope, edition } = definition ?? create(RuleDefinitionSchema);
  const second = edition.value;
  let twins = `twins of the model ${value(scope.value ?? "")}`;
  if (scope.case === "twinId" && scope.value) twins = name(scope.value);
  if (second?.subtypes) twins += " and its subtypes";
  if (second?.follows) twins += ", which follows its twins";
  if (second?.parties.length) twins += `, which ends only with ${names(second.parties)}`;
  if (second?.protects.length) twins += `, which protects its ${names(second.protects)}`;
  if (second?.writesWithoutGrant) twins += ", which writes without a grant";
  if (offeredTo.length > 0) twins += `, offered to ${names(offeredTo)}`;
  return [["add", `version ${version} of the rule ${name(rule)} for ${twins}`]];
}

function admitIdentity({
  identity,
  role,
  validFromUs,
  validUntilUs,
}: wire.AdmitIdentity): Action[] {
  const start = validFromUs ? ` from ${moment(validFromUs)}` : "";
  const end = validUntilUs ? ` until ${moment(validUntilUs)}` : "";
  const title = enumName(RoleSchema, role) ?? (role || "none");
  return [["admit", `${name(identity)} in the role ${title}${start}${end}`]];
}

const ACTIONS: { [K in keyof Messages]: (message: Messages[K]) => Action[] } = {
  createTwin,
  updateTwin: changes,
  relate: (it) => [["add", `a ${link(it)}${given("properties", it.properties)}`]],
  unrelate: (it) => [["remove", `the ${link(it)}`]],
  record,
  recountSamples,
  correctSamples,
  sendCommand,
  answerCommand,
  raiseEvent,
  closeAlarm,
  putContent,
  shareContent,
  eraseContent: (it) => [["erase", contentPhrase(it.twinId, it.path)]],
  bindSeries,
  unshareSeries: (it) => [
    ["stop", `sharing ${privateSamples(it)} with ${seriesReaders(it.readers)}`],
  ],
  eraseSeries: (it) => [["erase", privateSamples(it)]],
  setPrivateModel,
  commitSegment: (it) => [
    ["add", `private ${it.corrects ? "corrections" : "samples"} to ${dayOf(it)}`],
  ],
  sealDay: (it) => [
    ["make", `seal ${it.number} of ${dayOf(it)}, over ${plural(it.segments, "segment")}`],
  ],
  answerSeal: (it) => [[it.confirms ? "confirm" : "dispute", `seal ${it.number} of ${dayOf(it)}`]],
  retireTwin,
  migrateTwin,
  transferTwin,
  handOver,
  reportCustody,
  registerModel: (it) => [["register", `the model ${value(it.model?.id ?? "")}`]],
  putAccessRule: putRule,
  deleteAccessRule: deleteRule,
  putFleetRule: putRule,
  deleteFleetRule: deleteRule,
  putSignOff,
  deleteSignOff: (it) => [["remove", `the demand for signatures on ${part(it, it.path)}`]],
  askApproval,
  approve,
  decline: (it) => [["decline", `approval ${it.approval}`]],
  addRule,
  acceptRule: (it) => [
    ["accept", `version ${it.version} of the rule ${name(it.rule)}${granting(it)}`],
  ],
  disableRule: (it) => [
    ["disable", `the rule ${name(it.rule)} for ${it.everywhere ? "every" : "one"} company's twins`],
  ],
  triggerRule: (it) => [["trigger", `the rule ${name(it.rule)} for ${name(it.twinId)}`]],
  endRule: (it) => [["end", `the rule ${name(it.rule)} for ${name(it.twinId)}`]],
  admitIdentity,
  revokeIdentity: (it) => [["revoke", `the identity ${name(it.identity)}`]],
  rotateKey: (it) => [["give", `${name(it.identity)} a new signing key`]],
  propose: (it) => [["propose", `that ${proposal(it)}`]],
  // However many authors signed, only the first admin's member votes.
  vote: (it) => [
    ["cast", `one company's vote ${it.approve ? "for" : "against"} proposal ${it.proposal}`],
  ],
  withdraw: (it) => [["withdraw", `proposal ${it.proposal}`]],
  updateNode: (it) => [["change", nodeChange(it)]],
  replaceNode: (it) => [
    it.nodeId
      ? ["replace", `the server ${name(it.nodeId)} with a new one`]
      : ["add", "a server for a company that had none"],
  ],
  submitEvidence: () => [["submit", "evidence that a server signed two histories"]],
};
