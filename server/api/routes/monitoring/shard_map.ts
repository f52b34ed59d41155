/**
 * `/v1/shards/map` and `/v1/identity`: what a client needs to send each key to its leader.
 *
 * Every client polls them, so they use only this node's memory and cached process IDs.
 *
 * @module
 */
import { hash } from "node:crypto";
import type { AppContext } from "../../../requests/context/context.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { isSecondary } from "../../../formats/roles.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";
import { ProcessIds } from "./process_ids.ts";

const id = described("string", "Opaque ID of a node, which may change when it restarts");

/** Returns the routes for shard-aware clients. */
export function shardMapRoutes(
  context: AppContext,
  authenticator: { readonly isOpen: boolean },
) {
  const processIds = new ProcessIds(context);
  return tagged("Cluster", [
    route({
      method: "GET",
      path: "/v1/shards/map",
      operation: "getShardMap",
      traits: traits.localRead,
      access: "token",
      summary: "Get the hash ranges and leader addresses for client-side routing",
      forms: ["json"],
      answer: objectSchema("ShardMap", {
        partitionKey: objectSchema("PartitionKeyRule", {
          kind: { type: "string", enum: ["tag", "whole", "segments"] },
          "count?": described("integer", "Number of segments"),
        }),
        tokenRequired: "boolean",
        "cluster?": described(
          objectSchema("MappedCluster", { id: "string", urls: listSchema({ type: "string" }) }),
          "Sent by a standby or a former primary: its ID, and the advertised URL of each node",
        ),
        perProcessIds: described(
          "boolean",
          "A node with a URL has an ID that no copy of its data shares",
        ),
        nodes: listSchema(objectSchema("LeaderNode", { id, url: "string|null" })),
        shards: described(
          listSchema(objectSchema("MappedShard", {
            start: described("integer", "First hash: MurmurHash3 x86_32 with seed 0"),
            leader: described("integer|null", "Index into nodes; null if unknown"),
          })),
          "In hash order; empty on a router",
        ),
      }),
      async handle(exchange) {
        const { cluster } = exchange.context;
        const { shardMap, identity: { clusterId } } = cluster;
        const members = cluster.members();
        const byName = new Map(members.map((member) => [member.name, member]));
        // A data thread is reached through its node.
        const hosts = new Map(
          members.map((one) => [one.nodeId, byName.get(one.machine ?? one.name)]),
        );
        const leaders = cluster.shardLeaders().map((nodeId) => hosts.get(nodeId ?? 0));
        // A router names the leader that it knows, by which a client recognizes its cluster.
        const named = leaders.length > 0 ? leaders : [hosts.get(cluster.leader.leaderId ?? 0)];
        const nodes = [...new Set(named)].filter((node) => node !== undefined);
        const shards = leaders.map((leader, shard) => ({
          start: shardMap.hashesOf(shard).start,
          leader: leader === undefined ? null : nodes.indexOf(leader),
        }));
        // The client already reaches a sole node. A snapshot of its memory would even copy its ID.
        const isSole = new Set(hosts.values()).size === 1;
        const urls = members.filter(({ machine }) => machine === undefined)
          .map(({ apiUrl }) => apiUrl.replace(/\/$/, ""));
        return exchange.answerObject({
          partitionKey: shardMap.rule,
          cluster: isSecondary(exchange.role)
            ? { id: publicId({ clusterId, nodeId: 0 }), urls }
            : undefined,
          tokenRequired: !authenticator.isOpen,
          perProcessIds: true,
          nodes: await Promise.all(nodes.map(async ({ nodeId, apiUrl }) => {
            const id = await processIds.of(nodeId);
            const url = id === undefined || isSole ? "" : apiUrl.replace(/\/$/, "");
            return { id: id ?? publicId({ clusterId, nodeId }), url: url || null };
          })),
          shards,
        });
      },
    }),
    route({
      method: "GET",
      path: "/v1/identity",
      operation: "getIdentity",
      traits: traits.localUnaudited,
      access: "open",
      summary: "Identify the node at an address before sending it a token",
      forms: ["json"],
      answer: objectSchema("NodeIdentity", {
        id,
        memberId: described(
          "string",
          "Its ID in a map that does not know its process; copied with its data",
        ),
      }),
      handle: (exchange) =>
        exchange.answerObject({
          id: processIds.own,
          memberId: publicId(exchange.context.cluster.identity),
        }),
    }),
  ]);
}

/** The ID is served without a token, so it must not reveal the cluster ID. */
function publicId(node: { readonly clusterId: string; readonly nodeId: number }): string {
  return hash("sha256", `node ${node.nodeId} of ${node.clusterId}`).slice(0, 32);
}
