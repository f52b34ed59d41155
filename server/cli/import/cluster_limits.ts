/**
 * Predicts which writes the cluster rejects for their form or size, or by its rules for their keys.
 *
 * @module
 */
import { valueSizeBytesDefault } from "../../node/defaults.ts";
import { parseType } from "../../formats/entries.ts";
import { ttl as ttlField } from "../../formats/fields.ts";
import { hasRoleType } from "../../queues/formats/role_type.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import type { Change } from "./changes.ts";
import { type ClusterRules, readRules } from "./cluster_rules.ts";
import { type ImportOperation, verbatim } from "./import_line.ts";
import { indexedTextAmong, indexedTextReason, type SetChange } from "./indexed_text.ts";
import { isJobChange } from "./job_import.ts";

export interface LimitOptions {
  readonly client: ServerCalls;
  /** If no cluster is named, the default address is asked only once a value is above the default limit. */
  readonly isNamed: boolean;
  /** Without it, a limit that cannot be read is left to the cluster instead of being assumed. */
  log?(text: string): void;
}

const strictBase64 = /^[A-Za-z\d+/]*(?:[AQgw]==|[AEIMQUYcgkosw048]=)?$/;

/** Reads the rules of a cluster once, and applies them to changes. */
export class RejectionChecker {
  readonly #options: LimitOptions;
  #rules: Promise<ClusterRules> | undefined;

  constructor(options: LimitOptions) {
    this.#options = options;
  }

  rules(): Promise<ClusterRules> {
    return this.#rules ??= this.#read();
  }

  /** Returns the reason why each change would be rejected, if any. */
  async reasonsFor(changes: readonly Change[]): Promise<(string | undefined)[]> {
    const isLarge = ({ operation }: Change) =>
      operation.op === "set" && exceeds(operation, valueSizeBytesDefault);
    const { client, isNamed } = this.#options;
    const rules = await (isNamed || changes.some(isLarge) ? this.rules() : this.#rules);
    const reasons = changes.map((change) => reasonFor(change, rules));
    if (!rules?.indexes.length) return reasons;
    const others = changes.filter((change, at): change is SetChange =>
      reasons[at] === undefined && isPlainSet(change)
    );
    const hidden = new Set<Change>(await indexedTextAmong(others, { ...rules, client }));
    return changes.map((change, at) => hidden.has(change) ? indexedTextReason : reasons[at]);
  }

  async #read(): Promise<ClusterRules> {
    const { client, log } = this.#options;
    const rules = await readRules(client);
    if (rules.valueSizeBytesMax !== undefined || log === undefined) return rules;
    log(
      `cannot read the cluster's limit on the size of values; assuming ${valueSizeBytesDefault} bytes`,
    );
    return { ...rules, valueSizeBytesMax: valueSizeBytesDefault };
  }
}

function reasonFor(change: Change, rules: ClusterRules | undefined): string | undefined {
  const { id, operation, hasGivenBase64 } = change;
  const refusal = rules?.whyReadOnly(id);
  if (refusal !== undefined || operation.op !== "set") return refusal;
  const sizeBytesMax = rules?.valueSizeBytesMax ?? Infinity;
  if (exceeds(operation, sizeBytesMax)) {
    return `value_too_large: the value has ${
      sizeOf(operation)
    } bytes; the limit is ${sizeBytesMax} ` +
      "(the nodes' --value-size-max)";
  }
  const full = rules?.whyFull(id);
  return flawOf(operation, hasGivenBase64) ?? (full && isPlainSet(change) ? full : undefined);
}

/** The import may skip a job, and the cluster exempts some old values. */
function isPlainSet(change: Change): change is SetChange {
  const { operation } = change;
  return operation.op === "set" && !(verbatim in operation) && !hasRoleType(operation) &&
    !isJobChange(change);
}

function exceeds(operation: ImportOperation, sizeBytesMax: number): boolean {
  return operation.valueBase64.length > sizeBytesMax && sizeOf(operation) > sizeBytesMax;
}

function sizeOf({ valueBase64 }: ImportOperation): number {
  const paddingCount = valueBase64.endsWith("==") ? 2 : Number(valueBase64.endsWith("="));
  return Math.floor(valueBase64.length * 3 / 4) - paddingCount;
}

function flawOf(
  { valueBase64, keyBase64, contentType, ttl }: ImportOperation,
  hasGivenBase64 = false,
): string | undefined {
  if (hasGivenBase64 && !isBase64(valueBase64)) {
    return "invalid_request: valueBase64 is not valid base64";
  }
  if (keyBase64 !== undefined && !isBase64(keyBase64)) {
    return "invalid_request: keyBase64 is not valid base64";
  }
  if (parseType(contentType) === undefined) {
    return "invalid_request: contentType is not a media type";
  }
  if (ttl === undefined || ttlField.parse(ttl) !== undefined) return undefined;
  return `invalid_request: ttl must be ${ttlField.rule}`;
}

function isBase64(text: string): boolean {
  const isValid = (compact: string) => compact.length % 4 === 0 && strictBase64.test(compact);
  return isValid(text) || isValid(text.replaceAll(/[ \t\n\f\r]/g, ""));
}
