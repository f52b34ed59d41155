/**
 * Predicts which writes the cluster rejects for their form or size.
 *
 * @module
 */
import { valueSizeBytesDefault } from "../../node/defaults.ts";
import { parseType } from "../../wire/entries.ts";
import { ttl as ttlField } from "../../wire/fields.ts";
import type { ImportOperation } from "./import_line.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import type { Change } from "./changes.ts";

export interface LimitOptions {
  readonly client: ServerCalls;
  /** If no cluster is named, the default address is asked only about a value above the default limit. */
  readonly isNamed: boolean;
  /** Without it, a limit that cannot be read is left to the cluster instead of being assumed. */
  log?(text: string): void;
}

const timeoutMs = 5_000;
const strictBase64 = /^[A-Za-z\d+/]*(?:[AQgw]==|[AEIMQUYcgkosw048]=)?$/;

/** Returns a function that gives the reason why each change would be rejected, if any. */
export function rejectionChecker(
  options: LimitOptions,
): (changes: readonly Change[]) => Promise<(string | undefined)[]> {
  let limit: Promise<number> | undefined;
  return async (changes) => {
    const isLarge = ({ operation }: Change) =>
      operation.op === "set" && exceeds(operation, valueSizeBytesDefault);
    if (options.isNamed || changes.some(isLarge)) limit ??= readLimit(options);
    const sizeBytesMax = await limit ?? valueSizeBytesDefault;
    return changes.map(({ operation, hasGivenBase64 }) => {
      if (operation.op !== "set") return undefined;
      if (!exceeds(operation, sizeBytesMax)) return flawOf(operation, hasGivenBase64);
      const sizeBytes = sizeOf(operation);
      return `value_too_large: the value has ${sizeBytes} bytes; the limit is ${sizeBytesMax} ` +
        "(the nodes' --value-size-max)";
    });
  };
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

async function readLimit({ client, log }: LimitOptions): Promise<number> {
  try {
    const request = { signal: AbortSignal.timeout(timeoutMs), handlesOverload: true };
    const metrics = await (await client.send("/metrics", request)).text();
    const limit = /^ankylo_value_size_bytes_max (\d+)$/m.exec(metrics)?.[1];
    if (limit !== undefined) return Number(limit);
  } catch {
    // A preview must also work before the cluster exists, or without access to its metrics.
  }
  if (log === undefined) return Infinity;
  log(
    `cannot read the cluster's limit on the size of values; assuming ${valueSizeBytesDefault} bytes`,
  );
  return valueSizeBytesDefault;
}
