/**
 * Counts the writes of a key, for etcd's `version` and `create_revision`.
 *
 * Counting makes every write read its key, so a command counts only if its rules say so (`write_rules.ts`). Results are
 * replicated state: never change them.
 *
 * @module
 */
import { ByteWriter } from "../../../storage/env/mod.ts";
import type { StoreValue } from "../model/replica_store.ts";
import {
  countersOf,
  decodeValue,
  encodeHead,
  valueWriter,
  type WriteCounters,
  writeCountersOf,
} from "../model/value.ts";
import type { Footprint } from "./footprint.ts";
import type { Ruled } from "./write_rules.ts";

/** Returns the counters of the write that replaces a value. */
export function countersAfter({ bytes, version }: StoreValue): WriteCounters {
  // An earlier member of a round has no version yet. `round.ts` defers a member that would store the 0.
  const past = writeCountersOf({ counters: countersOf(bytes), version: Math.max(0, version) });
  return { createdAt: past.createdAt, writeCount: past.writeCount + 1 };
}

/** Returns an envelope that continues the counters of the value that it replaces, if there is one. */
export function countedEnvelope(
  envelope: Uint8Array,
  previous: StoreValue | undefined,
): Uint8Array {
  if (previous === undefined) return envelope;
  const { bytes, contentType, expiresAt: expiry, lease } = decodeValue(envelope, 0);
  const writer = valueWriter(envelope, 0, envelope.length);
  const out = new ByteWriter(envelope.length + 24);
  encodeHead(out, { contentType, expiry, writer, lease, counters: countersAfter(previous) });
  out.bytes(bytes);
  return out.view();
}

/** Adds the written keys to the reads of a footprint, if its command counts writes. */
export function countedFootprint(touched: Footprint, { rules }: Ruled): Footprint {
  if (rules?.isCounted !== true) return touched;
  const operations = touched.operations?.map(({ index, touched }) => ({
    index,
    touched: countedFootprint(touched, { rules }),
  }));
  // A key that is read twice counts twice in the size of the result.
  const reads = [...touched.reads, ...new Set(touched.writes).difference(new Set(touched.reads))];
  return operations === undefined ? { ...touched, reads } : { ...touched, reads, operations };
}
