/**
 * Joins links, their reads and their holds to the parts of a node.
 *
 * @module
 */
import { hasLinks } from "../../storage/mod.ts";
import { fenceOf } from "../../sharding/cluster/state/reconciliation_state.ts";
import { LinkHolds } from "../links/holds.ts";
import { LinkTokens } from "../links/link_tokens.ts";
import { Links, type LinksConfig, linksConfigDefault } from "../links/links.ts";
import { LinkReads } from "../links/reads.ts";
import type { LocalDatabase } from "../../sharding/shard/database_local.ts";
import type { NodeParts } from "./node_parts.ts";
import type { Environment } from "./startup/environment.ts";

/** The data as links read and hold it. */
export interface LinkData {
  readonly reads: LinkReads;
  readonly holds: LinkHolds;
}

/** The links of a node. */
export interface LinkService {
  readonly admin: Links;
  readonly data: LinkData;
  /** From now on the node works for links whenever it leads the first shard. */
  start(): void;
  /** Resolves once no work is running, which may be when the groups are closed. */
  stop(): Promise<void>;
}

/** The inputs of {@linkcode buildLinks}. */
export interface LinkInputs {
  /** Without it the node calls no other cluster, and has the default limits. */
  readonly config: LinksConfig | undefined;
  readonly parts: NodeParts;
  readonly database: LocalDatabase;
}

/** Of a page of links: the Raft groups take 40 MiB. */
const commandSizeBytesMax = 39 * 1_048_576;
const eventMsMax = 10_000;

/** Builds the links without starting them. */
export function buildLinks(env: Environment, inputs: LinkInputs): LinkService {
  const { clock, logger, random, options } = env;
  const { config, parts, database } = inputs;
  const { router, calls, control, holdsData, identity } = parts;
  const closing = new AbortController();
  const { reads, holds } = buildLinkData(env, inputs, closing.signal);
  const local = () => router.isPlaced ? router.placed.shards[0]?.local : parts.shards.at(0);
  const telling = new Set<Promise<unknown>>();
  const { caller, logSizeBytesMax, awayMs } = config ?? linksConfigDefault;
  const links = new Links({
    caller,
    hasCaller: config !== undefined,
    limits: () => ({
      logSizeBytesMax: parts.settings.backlogLimit("linkLogMax", logSizeBytesMax),
      awayMs: parts.settings.backlogLimit("linkRetention", awayMs),
    }),
    ...{ database, reads, holds, clock, logger, calls, holdsData },
    tokens: new LinkTokens(parts),
    mark: parts.mark,
    random: random.fork("links"),
    clusterId: identity.clusterId,
    electionTimeoutMs: options.raft.electionTimeoutMs,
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
      options.raft.proposalSizeBytesMax ?? Infinity,
      commandSizeBytesMax,
    ),
    first: () => {
      // Its link settings may be stale. Requests wait as they do for a leader.
      if (fenceOf(parts.machine.state, identity)?.phase === "reconciling") return undefined;
      return router.isPlaced ? router.placed.shards.at(0) : local()?.group;
    },
    hasLinks: () => holdsData && hasLinks(local()?.replica.horizons.catalog),
    firstCopyFrom: () => local()?.replica.site?.firstCopyFrom,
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
  return {
    admin: links,
    data: { reads, holds },
    start(): void {
      parts.machine.observe(() => links.look());
      links.look();
    },
    async stop(): Promise<void> {
      const stopping = links.stop();
      closing.abort();
      await stopping;
      await Promise.all(telling);
    },
  };
}

function buildLinkData(
  { clock, disk, dataDirectory }: Environment,
  { parts, database }: LinkInputs,
  signal: AbortSignal,
): LinkData {
  const { router, calls, machine, control, log } = parts;
  const others = router.placed.neighbours;
  const newestVersion = () =>
    Math.max(others.newestVersion, ...parts.shards.map(({ replica }) => replica.lastVersion));
  return {
    reads: new LinkReads({ router, database, calls, clock, newestVersion, signal }),
    holds: new LinkHolds({
      ...{ machine, control, clock, newestVersion, replica: router.replica },
      totalBytes: () => Math.max(log.changedBytes, others.writtenBytes),
      roomBytes: () => disk.freeSpaceBytes(dataDirectory) ?? Infinity,
      isFull: () =>
        others.isFull || parts.shards.some(({ engine }) => engine.failure?.code === "disk_full"),
    }),
  };
}
