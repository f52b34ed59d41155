/**
 * Decides which of several linked clusters acts on a value that only one may act on, such as a queue item.
 *
 * The owner is the cluster that wrote the value. The sender of a link adds its name to the writer, and relays and
 * resynchronizations preserve it, so all clusters that have the value agree without a message of their own.
 *
 * @module
 */
import { StorageError } from "../../../storage/mod.ts";
import { detailsOf } from "../model/origin.ts";
import { valueWriter } from "../model/value.ts";
import { readRecord, type RecordReading } from "./record.ts";
import { type LinkSettings, policyOf } from "./settings.ts";
import { viewOf } from "./view.ts";

/**
 * Returns the writer that decides the owner of a value. That of a merged value names the part that arrived last
 * (`causes.ts`), which differs between clusters, so its highest-ranked part decides instead.
 *
 * @param writer The writer of the value's envelope.
 */
export function owningWriter(key: string, writer: string, reading: RecordReading): string {
  const { links, version } = reading;
  if (policyOf(links, key)?.kind !== "merge" && detailsOf(writer)?.effect !== "merge") {
    return writer;
  }
  try {
    const { envelope } = viewOf(readRecord(key, reading).writes, version, links);
    return envelope === undefined ? writer : valueWriter(envelope, 0, envelope.length);
  } catch (error) {
    // A retention rule keeps old values, but not their records.
    if (error instanceof StorageError && error.code === "version_vacuumed") return writer;
    throw error;
  }
}

/**
 * Returns the other cluster that owns a value, or undefined if this one does. Also undefined if the key has a home,
 * because every other cluster refuses writes to it.
 *
 * @param writer The writer of the value's envelope.
 */
export function ownerOf(key: string, writer: string, links: LinkSettings): string | undefined {
  const labelAt = writer.indexOf("\n") + 1;
  const clusterAt = labelAt === 0 ? 0 : writer.indexOf("\n", labelAt) + 1;
  if (clusterAt === 0) return undefined;
  const cluster = writer.slice(clusterAt);
  // A restored cluster gets its own later writes back from its peers.
  return cluster === links.name || policyOf(links, key)?.kind === "home" ? undefined : cluster;
}
