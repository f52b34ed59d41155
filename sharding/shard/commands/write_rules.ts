/**
 * The rules that peer protocol 20 added for puts, transactions and reverts. They refuse a write that would bypass an
 * index or change a value in a way that its sender has not asked for.
 *
 * They apply only to commands that name them in the log, so older entries replay as they always did. Their results are
 * replicated state: never change them.
 *
 * @module
 */
import type { Steps } from "../../../storage/env/mod.ts";
import { isLinked, policyOf } from "../conflicts/settings.ts";
import { documentForm } from "../documents/fields.ts";
import { escapesIndexes } from "../indexes/text_objects.ts";
import type { CommandResult } from "../model/command_result.ts";
import { contentTypeU64 } from "../model/kv_number.ts";
import { valueBodyStart, valueContentType, valueExpiry } from "../model/value.ts";
import { scanJson } from "../patches/json_scan.ts";
import type { Commit, Effects } from "./commit.ts";
import type { WriteRules } from "./kind.ts";
import { traitsOf } from "./mutation_traits.ts";
import type { Mutation } from "./mutation_types.ts";

export type { WriteRules };

/** All variants, by their code in the log. On disk: never renumber. */
export const writeRulesByCode: readonly WriteRules[] = [
  { isVerbatim: false, isCounted: false },
  { isVerbatim: true, isCounted: false },
  { isVerbatim: false, isCounted: true },
  { isVerbatim: true, isCounted: true },
];

/** Returns the place of a variant in {@linkcode writeRulesByCode}. */
export function writeRulesCodeOf({ isVerbatim, isCounted }: WriteRules): number {
  return (isVerbatim ? 1 : 0) + (isCounted ? 2 : 0);
}

/** A command that may name rules. */
export interface Ruled {
  /** Set by the decoder. Absent in entries from before peer protocol 20. */
  readonly rules?: WriteRules;
}

/** The first cluster version whose nodes all know the rules. */
export const writeRulesVersion = 20;

/** Refuses a JSON object that is stored in a form which an index on its key cannot read. */
export function indexRefusal(
  key: string,
  envelope: Uint8Array,
  commit: Commit,
): CommandResult | undefined {
  return escapesIndexes(key, envelope, commit)
    ? { outcome: "refused", reason: "json_as_text", key }
    : undefined;
}

/** Refuses an increment that linked clusters would not sum. */
export function linkRefusal(
  mutation: Mutation<Uint8Array>,
  { links }: Commit,
): CommandResult | undefined {
  if (links === undefined || !traitsOf(mutation).link.isUnsummedIncrement) return undefined;
  const { key } = mutation;
  return isLinked(links, key) && policyOf(links, key)?.kind !== "home"
    ? { outcome: "refused", reason: "linked_field_add", key }
    : undefined;
}

/** Turns a window into a TTL if the stored value has no expiry. */
export function withWindowAsTtl<
  Given extends { readonly op: string; readonly windowMicros?: number },
>(
  mutation: Given,
  current: Uint8Array | undefined,
): Given {
  if (mutation.windowMicros === undefined) return mutation;
  return current !== undefined && valueExpiry(current, 0, current.length) === Infinity
    ? { ...mutation, ttlMicros: mutation.windowMicros }
    : mutation;
}

/** Examines the values that a transaction leaves behind. Those between its mutations do not matter. */
export function* resultRefusal(
  { mutations, rules }: Ruled & { readonly mutations: readonly Mutation<Uint8Array>[] },
  writes: Effects["writes"],
  commit: Commit,
): Steps<CommandResult | undefined> {
  let appended: Set<string> | undefined;
  for (const mutation of mutations) {
    if (traitsOf(mutation).writes === "suffix") (appended ??= new Set()).add(mutation.key);
  }
  for (const key of appended ?? []) {
    const envelope = writes.get(key);
    if (envelope === undefined) continue;
    const reason = appendFaultOf(envelope);
    if (reason !== undefined) return { outcome: "refused", reason, key };
    if (commit.meter.isDue(envelope.length)) yield;
  }
  if (rules?.isVerbatim !== false || !commit.hasIndex) return undefined;
  for (const [key, envelope] of writes) {
    const refusal = envelope && indexRefusal(key, envelope, commit);
    if (refusal !== undefined) return refusal;
    if (commit.meter.isDue(envelope?.length)) yield;
  }
  return undefined;
}

function appendFaultOf(
  envelope: Uint8Array,
): "append_breaks_json" | "append_to_deno_value" | undefined {
  const contentType = valueContentType(envelope, 0, envelope.length);
  const form = documentForm(contentType);
  if (form === "v8" || contentType === contentTypeU64) return "append_to_deno_value";
  if (form !== "json" && form !== "+json") return undefined;
  const body = envelope.subarray(valueBodyStart(envelope, 0, envelope.length));
  return scanJson(body, Infinity) === "invalid" ? "append_breaks_json" : undefined;
}
