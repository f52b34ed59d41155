/**
 * Links as a node shows them, for tests without another cluster.
 *
 * @module
 */
import type { LinkAdmin, LinkView } from "../../../server/node/mod.ts";

/** A link that runs. */
export const west: LinkView = {
  name: "west",
  url: "https://west:4512",
  prefixes: ["shop/", "\xff"],
  direction: "both",
  rateBytes: 0,
  state: "running",
  sinceMicros: 1_790_000_000_000_000,
  lagMicros: 1_500_000,
  waitingKeyCount: 3,
  waitingBytes: 2_048,
  copies: [{ direction: "in", part: 0.25 }],
  clockAheadMicros: -2_000,
  conflictCount: 4,
  counts: { sentKeys: 5, sentBytes: 6, takenKeys: 7, takenBytes: 8, badMessages: 9 },
};

/** Returns the `list` of a cluster named east. */
export function listOf(...links: readonly LinkView[]): LinkAdmin["list"] {
  return () => Promise.resolve({ name: "east", links, clusters: [], droppedCount: 1 });
}
