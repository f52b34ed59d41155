/**
 * Decides which of several linked clusters acts on a value that only one may act on, such as a queue item.
 *
 * The owner is the cluster that wrote the value. The sender of a link adds its name to the writer, and relays and
 * resynchronizations preserve it, so all clusters that have the value agree without a message of their own.
 *
 * @module
 */
import { type LinkSettings, policyOf } from "./settings.ts";

/**
 * Returns the other cluster that owns a value, or undefined if this one does. Also undefined if the key has a home,
 * because every other cluster refuses writes to it.
 *
 * @param writer The writer of the value's envelope.
 */
export function ownerOf(key: string, writer: string, links: LinkSettings): string | undefined {
  const cluster = writer.split("\n", 3).at(2);
  if (!cluster) return undefined;
  // A restored cluster gets its own later writes back from its peers.
  return cluster === links.name || policyOf(links, key)?.kind === "home" ? undefined : cluster;
}
