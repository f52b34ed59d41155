/**
 * Predicts which writes of an undo or a live restore a unique index will refuse.
 *
 * @module
 */
import { transactionCheckCountMax } from "../../formats/limits.ts";
import { bulkTimeout } from "../support/bulk_timeout.ts";
import { CliError } from "../support/cli_error.ts";
import { withQuery } from "../support/key_argument.ts";
import type { UniqueConflicts } from "../support/responses.ts";
import type { ServerCalls } from "../support/server_calls.ts";

/** A put, or without a value a delete. */
export interface PlannedWrite {
  readonly keyBase64: string;
  readonly value?: { readonly valueBase64: string; readonly contentType: string };
}

const requestLengthMax = 1_048_576;
/** Bounds the memory. Further conflicts are found when writing. */
const conflictCountMax = 100_000;

/** Returns the keys, in base64, whose unique value is held by a key that stays as it is. */
export async function findTakenValues(
  client: Pick<ServerCalls, "json">,
  { range, writes, warn }: {
    readonly range: Readonly<Record<string, Uint8Array | undefined>>;
    readonly writes: () => Iterable<PlannedWrite> | AsyncIterable<PlannedWrite>;
    readonly warn: (text: string) => void;
  },
): Promise<ReadonlySet<string>> {
  const path = withQuery("/v1/undo/conflicts", range);
  const ask = (puts: readonly object[]): Promise<UniqueConflicts> =>
    client.json<UniqueConflicts>(path, {
      method: "POST",
      json: { writes: puts },
      headers: bulkTimeout,
      isReadOnly: true,
    });
  const conflicts: UniqueConflicts["conflicts"][number][] = [];
  try {
    if (!(await ask([])).indexed) return new Set();
    for await (const puts of requestsOf(writes())) {
      if (conflicts.push(...(await ask(puts)).conflicts) >= conflictCountMax) break;
    }
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    warn(`the preview may lack conflicts in unique indexes: ${error.message}`);
  }
  const taken = new Set<string>();
  if (conflicts.length === 0) return taken;
  const byHolder = Map.groupBy(conflicts, ({ holderBase64 }) => holderBase64);
  const staying = new Set(byHolder.keys());
  for await (const { keyBase64 } of writes()) staying.delete(keyBase64);
  // A key that cannot be written keeps its own values too, so the set grows during the loop.
  for (const holder of staying) {
    for (const { keyBase64 } of byHolder.get(holder) ?? []) {
      taken.add(keyBase64);
      staying.add(keyBase64);
    }
  }
  return taken;
}

async function* requestsOf(
  writes: Iterable<PlannedWrite> | AsyncIterable<PlannedWrite>,
): AsyncGenerator<readonly object[]> {
  const puts: object[] = [];
  let length = 0;
  for await (const { keyBase64, value } of writes) {
    if (value === undefined) continue;
    const { valueBase64, contentType } = value;
    puts.push({ keyBase64, valueBase64, contentType });
    length += keyBase64.length + valueBase64.length;
    if (puts.length < transactionCheckCountMax && length < requestLengthMax) continue;
    yield puts.splice(0);
    length = 0;
  }
  if (puts.length > 0) yield puts;
}
