/**
 * The command `put`: gives one key a value.
 *
 * ```
 * varint length, tree key | [condition] | value envelope, to the end
 * ```
 *
 * The writer stands in the envelope.
 *
 * @module
 */
import { type Steps } from "../../../storage/env/mod.ts";
import type { AppliedResult, CommandResult } from "../model/command_result.ts";
import type { Commit } from "./commit.ts";
import { intentsOfKey } from "./derived_writes.ts";
import { noKeys } from "./footprint.ts";
import { decodeUserKey } from "../model/key_codec.ts";
import {
  encodeValue,
  type NewValue,
  settledEnvelope,
  valueBodyStart,
  valueWriter,
} from "../model/value.ts";
import { takeClaims } from "./claim.ts";
import {
  type ClientCommandKind,
  decodeCondition,
  encodeKeyed,
  type Evaluating,
  type KeyedCommand,
  neverExpires,
  unmetCondition,
  valueRefusal,
} from "./kind.ts";
import { policies } from "./policies.ts";
import { countedEnvelope } from "./write_counters.ts";
import { indexRefusal, type Ruled } from "./write_rules.ts";

/** Gives a key a value. */
export interface Put<Value = NewValue> extends KeyedCommand, Ruled {
  readonly kind: "put";
  readonly value: Value;
}

export const put: ClientCommandKind<Put, Put<Uint8Array>> & Evaluating<Put<Uint8Array>> = {
  code: 1,
  hasWriter: true,
  hasRules: true,
  policy: policies.write,
  client: { access: "keys", quotaKeys: ({ key }) => [key] },

  refusal: ({ key, value }, valueSizeBytesMax) => valueRefusal(key, value, valueSizeBytesMax),

  encode(out, command, { writer }) {
    encodeKeyed(out, command);
    encodeValue(out, command.value, writer);
  },

  decode(reader, hasCondition, rules) {
    const key = decodeUserKey(reader);
    const condition = hasCondition ? decodeCondition(reader) : undefined;
    const value = reader.bytes(reader.remaining);
    // Throws unless it is an envelope.
    valueBodyStart(value, 0, value.length);
    return rules === undefined
      ? { kind: "put", key, condition, value }
      : { kind: "put", key, condition, value, rules };
  },

  footprint: ({ key, condition, value, rules }) => ({
    reads: condition === undefined && rules?.isCounted !== true ? noKeys : [key],
    writes: [key],
    isPlain: condition === undefined && neverExpires(value),
  }),

  evaluate(command, commit) {
    const refusal = refusalOfPut(command, commit);
    if (refusal !== undefined) return { result: refusal, writes: new Map() };
    const envelope = storedEnvelope(command, commit);
    const intents = intentsOfKey(command.key, command.condition !== undefined, commit);
    return { result: commit.committed(), writes: new Map([[command.key, envelope]]), intents };
  },

  apply(command, commit) {
    const refusal = refusalOfPut(command, commit);
    if (refusal !== undefined) return refusal;
    if (commit.hasUniqueIndex || commit.links !== undefined) return applyInSteps(command, commit);
    const { key, value } = command;
    commit.begin(1, valueWriter(value, 0, value.length));
    commit.set(key, storedEnvelope(command, commit));
    return commit.committed();
  },
};

function storedEnvelope({ key, value, rules }: Put<Uint8Array>, commit: Commit): Uint8Array {
  const envelope = settledEnvelope(value, commit.version);
  return rules?.isCounted === true ? countedEnvelope(envelope, commit.get(key)) : envelope;
}

function refusalOfPut(command: Put<Uint8Array>, commit: Commit): CommandResult | undefined {
  const unmet = unmetCondition(command, commit);
  if (unmet !== undefined || command.rules?.isVerbatim !== false || !commit.hasIndex) return unmet;
  return indexRefusal(command.key, command.value, commit);
}

/** Applies a put that may take claims or write the record of a link. */
function* applyInSteps(command: Put<Uint8Array>, commit: Commit): Steps<AppliedResult> {
  const { key, value } = command;
  const unmet = commit.hasUniqueIndex && (yield* takeClaims(new Map([[key, value]]), commit));
  if (unmet) return unmet;
  commit.writer = valueWriter(value, 0, value.length);
  return yield* commit.end(put.evaluate(command, commit));
}
