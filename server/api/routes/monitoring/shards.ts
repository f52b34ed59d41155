/**
 * `/v1/shards` and `/v1/shards/locate`: where keys live, and how the shards are.
 *
 * @module
 */
import { shardStates, type ShardView } from "../../../node/mod.ts";
import { shardCountMax } from "../../../node/defaults.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { integerText, text, unreadable, word } from "../../../formats/fields.ts";
import { checkKey } from "../../../formats/keys.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";
import { rounded } from "../../../telemetry/load_series.ts";

const shardCountDefault = 100;

const state = { type: "string", enum: shardStates } as const;
const hashRange = {
  start: described("integer", "First hash"),
  end: described("integer", "Exclusive end of the hash range, at most 4294967296"),
};
const shardSchema = objectSchema("Shard", {
  id: "integer",
  ...hashRange,
  leader: described("string|null", "Node that leads the shard; null where unknown"),
  state: described(
    state,
    "short: a replica is unreachable or missing. lagging: one is over 1 s behind or unresponsive",
  ),
  sizeBytes: described("integer|null", "Size of one replica, including old versions"),
  putsPerSecond: described("number|null", "Writes of any kind, over the last seconds"),
  replicas: listSchema(objectSchema("ShardReplica", {
    node: "string",
    "machine?": described("string", "For an additional data thread, the node that it belongs to"),
    zone: "string",
    alive: described("boolean", "True if the responding node is connected to it"),
    lagMs: described("integer|null", "Upper bound on replication lag; null if unknown"),
    "move?": described(
      { type: "string", enum: ["coming", "leaving"] },
      "Set while the shard moves to this node, or away from it",
    ),
  })),
  "job?": objectSchema("ShardJob", {
    kind: { type: "string", enum: ["split", "merge"] },
    into: described(listSchema({ type: "integer" }), "The new shards; none before the work begins"),
    copiedBytes: described("integer", "Bytes copied to the new shards so far"),
  }),
});
const binSchema = objectSchema("ShardBin", {
  ...hashRange,
  count: "integer",
  states: described("object", "Number of shards in each state"),
});

export const shardsSchema = objectSchema("Shards", {
  count: described("integer", "Number of all shards"),
  "shards?": listSchema(shardSchema),
  "bins?": described(listSchema(binSchema), "Groups of adjacent shards, if bins= was given"),
});

/** Routes of the shards. */
export const shardRoutes = tagged("Cluster", [
  route({
    method: "GET",
    path: "/v1/shards",
    operation: "getShards",
    traits: traits.localRead,
    access: "token",
    summary: "List shards with their hash ranges, leaders and replicas",
    parameters: {
      order: "List unhealthy shards first",
      bins: "Summarize adjacent shards in this many groups",
    },
    query: {
      limit: integerText(1, shardCountMax),
      order: word("worst"),
      bins: integerText(1, shardCountMax),
    },
    answer: shardsSchema,
    async handle(exchange, { limit, order, bins: binCount }) {
      if (binCount !== undefined && (limit !== undefined || order !== undefined)) {
        throw unreadable({ parameter: "bins" }, "it cannot be combined with limit or order");
      }
      const { deadlineMs, context: { cluster } } = exchange;
      const shards = await cluster.shards({ deadlineMs });
      const count = shards.length;
      if (binCount !== undefined) {
        return exchange.answerObject({ count, bins: binsOf(shards, Math.min(count, binCount)) });
      }
      const ordered = order === undefined ? shards : worstFirst(shards);
      const shown = ordered.slice(0, limit ?? shardCountDefault);
      return exchange.answerObject({ count, shards: shown.map(shardObject) });
    },
  }),
  route({
    method: "GET",
    path: "/v1/shards/locate",
    operation: "locateKey",
    traits: traits.localRead,
    access: "token",
    summary: "Get the shard and leader of a key",
    query: { key: text },
    answer: objectSchema("Location", { shard: "integer", leader: "string|null" }),
    problems: ["key_too_large"],
    async handle(exchange, { key }) {
      if (key === undefined) throw unreadable({ parameter: "key" }, "it is missing");
      const { deadlineMs, context: { cluster } } = exchange;
      checkKey(key);
      const shards = await cluster.shards({ deadlineMs });
      const { shardMap } = cluster;
      const shard = shardMap.idOf(shardMap.shardOf(key));
      const leader = shards.find(({ id }) => id === shard)?.leader ?? null;
      return exchange.answerObject({ shard, leader });
    },
  }),
]);

function worstFirst(shards: readonly ShardView[]): readonly ShardView[] {
  return shards.toSorted((left, right) =>
    shardStates.indexOf(left.state) - shardStates.indexOf(right.state)
  );
}

function shardObject(shard: ShardView) {
  const { id, hashes, leader, state, sizeBytes, writesPerSecond, replicas, job } = shard;
  return {
    id,
    start: hashes.start,
    end: hashes.end,
    leader: leader ?? null,
    state,
    sizeBytes: sizeBytes ?? null,
    putsPerSecond: writesPerSecond === undefined ? null : rounded(writesPerSecond),
    replicas: replicas.map(({ node, machine, zone, isAlive, lagMs, move }) => ({
      node,
      ...machine && { machine },
      zone,
      alive: isAlive,
      lagMs: lagMs === undefined ? null : Math.round(lagMs),
      ...move && { move },
    })),
    ...job && { job },
  };
}

/** Gathers neighbours, as many in each bin as in the others. */
function binsOf(shards: readonly ShardView[], binCount: number) {
  const borderOf = (bin: number) => Math.floor(bin * shards.length / binCount);
  return Array.from({ length: binCount }, (_, bin) => {
    const some = shards.slice(borderOf(bin), borderOf(bin + 1));
    const states = shardStates.map((state) =>
      [state, some.filter((shard) => shard.state === state).length] as const
    );
    return {
      start: some[0].hashes.start,
      end: some[some.length - 1].hashes.end,
      count: some.length,
      states: Object.fromEntries(states.filter(([, count]) => count > 0)),
    };
  });
}
