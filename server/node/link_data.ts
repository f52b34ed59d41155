/**
 * Joins links, their reads and their holds to the parts of a node.
 *
 * @module
 */
import { hasLinks } from "../../storage/mod.ts";
import { fenceOf } from "../../sharding/cluster/state/reconciliation_state.ts";
import { LinkHolds } from "../links/holds.ts";
import { LinkTokens } from "../links/link_tokens.ts";
import { Links, linksConfigDefault } from "../links/links.ts";
import { LinkReads } from "../links/reads.ts";
import type { LocalDatabase } from "../../sharding/shard/database_local.ts";
import type { NodeParts } from "./opening.ts";
import type { NodeConfig } from "./node_config.ts";

/** The data as links read and hold it. */
export interface LinkData {
  readonly reads: LinkReads;
  readonly holds: LinkHolds;
}

/** Of a page of links: the Raft groups take 40 MiB. */
const commandSizeBytesMax = 39 * 1_048_576;
const eventMsMax = 10_000;

/** From now on the node answers the reads of others too. */
export function openLinkData(
  { clock, disk, dataDirectory }: NodeConfig,
  { parts, database }: {
    readonly parts: NodeParts;
    readonly database: LocalDatabase;
  },
  opened: AsyncDisposableStack,
): LinkData {
  const { router, calls, machine, control, log } = parts;
  const others = router.placed.neighbours;
  const closing = new AbortController();
  opened.defer(() => closing.abort());
  const newestVersion = () =>
    Math.max(others.newestVersion, ...parts.shards.map(({ replica }) => replica.lastVersion));
  return {
    reads: new LinkReads({ router, database, calls, clock, newestVersion, signal: closing.signal }),
    holds: new LinkHolds({
      ...{ machine, control, clock, newestVersion, replica: router.replica },
      totalBytes: () => Math.max(log.changedBytes, others.writtenBytes),
      roomBytes: () => disk.freeSpaceBytes(dataDirectory) ?? Infinity,
      isFull: () =>
        others.isFull || parts.shards.some(({ engine }) => engine.failure?.code === "disk_full"),
    }),
  };
}

/** From now on the node works for links whenever it leads the first shard. */
export function openLinks(
  config: NodeConfig,
  { parts, database, data: { reads, holds } }: {
    readonly data: LinkData;
    readonly parts: NodeParts;
    readonly database: LocalDatabase;
  },
  opened: AsyncDisposableStack,
): Links {
  const { clock, logger, options } = config;
  const { router, calls, control, holdsData, identity, stopping } = parts;
  const local = () => router.isPlaced ? router.placed.shards[0]?.local : parts.shards.at(0);
  const telling = new Set<Promise<unknown>>();
  const links = new Links({
    ...linksConfigDefault,
    hasCaller: config.links !== undefined,
    ...config.links,
    ...{ database, reads, holds, clock, logger, calls, holdsData },
    tokens: new LinkTokens(parts),
    mark: parts.mark,
    random: config.random.fork("links"),
    clusterId: identity.clusterId,
    electionTimeoutMs: options?.raft?.electionTimeoutMs,
    startedMs: parts.startedMs,
    // `recover-quorum` makes a new id.
    recoveries: () => [
      identity.clusterId,
      ...(parts.machine.state.shards?.current ?? []).flatMap(({ groupId, placement }) =>
        placement?.recovery ? `${groupId} ${placement.recovery.term}` : []
      ),
    ],
    commandSizeBytesMax: Math.min(
      parts.log.payloadSizeBytesMax,
      options?.raft?.proposalSizeBytesMax ?? Infinity,
      commandSizeBytesMax,
    ),
    first: () => {
      // Its link settings may be stale. Requests wait as they do for a leader.
      if (fenceOf(parts.machine.state, identity)?.phase === "reconciling") return undefined;
      return router.isPlaced ? router.placed.shards.at(0) : local()?.group;
    },
    hasLinks: () => holdsData && hasLinks(local()?.replica.horizons.catalog),
    mayHaveLinks: () =>
      !holdsData || hasLinks(router.replica.horizons.catalog) || router.placed.hasLinks,
    catchUp: async (options) => await local()?.gate.version(options),
    refusal: () => parts.serving.refusal("link"),
    tell(told) {
      const event = { ...told, node: identity.nodeName, reason: told.reason.slice(0, 1_024) };
      const deadlineMs = clock.monotonicMs() + eventMsMax;
      const done: Promise<unknown> = control.propose({ kind: "event", event }, { deadlineMs })
        .catch(() => logger.log("info", "link_event_lost", { reason: event.reason }))
        .finally(() => telling.delete(done));
      telling.add(done);
    },
  });
  parts.machine.observe(() => links.look());
  opened.defer(() => {
    stopping.push(links.stop().then(async () => void await Promise.all(telling)));
  });
  return links;
}
