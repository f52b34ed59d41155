/**
 * Reads the values of up to ten keys at one version, and reserves their memory.
 *
 * @module
 */
import { sumBy } from "../../../storage/env/mod.ts";
import type { Exchange } from "../../requests/exchange/exchange.ts";
import { reserveValues } from "../../requests/exchange/measured_reads.ts";
import type { RequestMemory } from "../../requests/exchange/request_memory.ts";
import type { StoredValue } from "../../node/mod.ts";

/** The values of some keys, in their order. */
export interface KeyValues {
  readonly values: readonly (StoredValue | undefined)[];
  readonly version: number;
}

/** Runs `read`, and again if it has to wait for memory. @throws {RequestError} `overloaded`. */
export async function readReserved(
  exchange: Exchange,
  keys: readonly string[],
  { memory, deadlineMs, read }: {
    readonly memory: RequestMemory;
    readonly deadlineMs: number;
    read(): Promise<KeyValues>;
  },
): Promise<KeyValues> {
  // Measuring one value would take as much memory as reading it.
  if (keys.length > 1) await reserveValues(exchange, { returned: keys, memory, deadlineMs });
  return await memory.retrying(async () => {
    const found = await read();
    memory.needForValues(sumBy(found.values, (value) => value?.bytes.length ?? 0));
    return found;
  });
}
