/**
 * Attributes a new value of a linked key to the writes that caused it (`model/origin.ts`).
 *
 * A value that is one write names its writer already. A merged value would name its highest-ranked part, so its stored
 * copy gets another writer. This is done from peer protocol 20 on, and changes no write of the key's record.
 *
 * @module
 */
import { StorageError } from "../../../storage/mod.ts";
import { roleFlagsOf, writerWithRole } from "../model/item_role.ts";
import {
  type Attribution,
  attributionOf,
  detailsOf,
  type Effect,
  hasDetails,
  joinedOrigins,
  unknownAttribution,
  withDetails,
} from "../model/origin.ts";
import { valueWriter, withWriter } from "../model/value.ts";
import { accumulate, countOf, negated } from "./count.ts";
import { readRecord, type RecordReading } from "./record.ts";
import { identityAt, type LinkSettings, mayHaveRecord } from "./settings.ts";
import type { View } from "./view.ts";
import { isSameName, type Write } from "./write.ts";

/** Returns the effect of a write by itself. */
export function effectOf({ kind }: Write): Effect {
  return kind === "add" ? "add" : kind === "fields" ? "edit" : "replace";
}

/** Returns a received write with its time, which a sender of release 0.6.0 or earlier does not put into the writer. */
export function withOriginTime(write: Write): Write {
  const writer = writerOf(write);
  if (hasDetails(writer)) return write;
  const details = { effect: effectOf(write), time: write.version };
  return { ...write, envelope: withWriter(write.envelope, withDetails(writer, details)) };
}

/**
 * Returns the value of a view, or a copy of it that names the writes which a commit has added.
 *
 * @param change.before The writes of the key before the commit.
 */
export function attributedValue(
  envelope: Uint8Array,
  { view, before }: { readonly view: View; readonly before: readonly Write[] },
): Uint8Array {
  const parts = view.merge ? [...new Set([...view.shown, ...view.merge.parts])] : view.shown;
  const added = parts.filter((write) => !before.some((old) => isSameName(old, write)));
  const isMerged = (view.merge?.parts.length ?? 0) > 1;
  if (added.length === 1 && added[0].envelope === envelope && !isMerged) return envelope;
  // An increment may leave an amount and another write. It is only an increment if that write sets nothing.
  const causes = added.filter((write) => {
    const twin = added.find((one) =>
      one !== write && one.identity === write.identity && one.version === write.version
    );
    return twin === undefined || (write.isAmount ? twin.kind === "sum" : write.kind !== "sum");
  });
  const origins = causes.sort((left, right) => right.version - left.version).map((write) => {
    const writer = writerOf(write);
    const effect = write.kind === "fields" && isMerged ? "merge" : effectOf(write);
    const increment = write.isAmount ? incrementOf(write, before) : undefined;
    return withDetails(writer, { ...detailsOf(writer), effect, time: write.version, increment });
  });
  const flags = roleFlagsOf(writerOf({ envelope }));
  const role = flags?.isCopy ? "copy" : flags ? "receipt" : "job";
  return withWriter(envelope, writerWithRole(joinedOrigins(origins), role));
}

/**
 * Returns the attribution of a version in the retained history. Before peer protocol 20, a received write that merged
 * with a local one left the local writer. The record of that version reveals this for as long as it is retained.
 */
export function retainedAttribution(
  key: string,
  writer: string,
  reading: Omit<RecordReading, "links"> & { readonly links: LinkSettings | undefined },
): Attribution {
  const { links, version } = reading;
  const attribution = attributionOf(writer, version);
  if (attribution.origins !== undefined || attribution.node === "") return attribution;
  if (links === undefined || !mayHaveRecord(links, key)) return attribution;
  try {
    const { writes } = readRecord(key, { ...reading, links });
    const isLocal = (write: Write): boolean =>
      write.version === version && write.identity === identityAt(links, version);
    return writes.length < 2 || writes.some(isLocal) ? attribution : unknownAttribution;
  } catch (error) {
    // A retention rule keeps old values, but not their records.
    if (error instanceof StorageError && error.code === "version_vacuumed") return attribution;
    throw error;
  }
}

/** Returns what an amount has gained since the state of it that the key had. */
function incrementOf(amount: Write, before: readonly Write[]): string {
  const old = before.findLast(({ birth }) => birth === amount.birth);
  const start = old === undefined ? amount.floor?.amount : countOf(old.envelope);
  const gain = accumulate(countOf(amount.envelope) ?? 0, negated(start ?? 0), amount.isExact);
  return typeof gain === "bigint" ? `${gain}n` : String(gain);
}

function writerOf({ envelope }: Pick<Write, "envelope">): string {
  return valueWriter(envelope, 0, envelope.length);
}
