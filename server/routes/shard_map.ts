/**
 * `/v1/shards/map` and `/v1/identity`: what a client needs to send each key to its leader.
 *
 * Every client polls them, so they use only this node's memory.
 *
 * @module
 */
import { hash } from "node:crypto";
import { type Route, route } from "../middleware/route.ts";
import { traits } from "../middleware/route_traits.ts";
import { described, listSchema, objectSchema } from "../wire/schemas.ts";

const id = described("string", "Opaque ID of one node of one cluster");

/** Returns the routes for shard-aware clients. */
export function shardMapRoutes(authenticator: { readonly isOpen: boolean }): readonly Route[] {
  return [
    route({
      method: "GET",
      path: "/v1/shards/map",
      operation: "getShardMap",
      traits: traits.localRead,
      access: "token",
      tag: "Cluster",
      summary: "Get the hash ranges and leader addresses for client-side routing",
      forms: ["json"],
      answer: objectSchema("ShardMap", {
        partitionKey: objectSchema("PartitionKeyRule", {
          kind: { type: "string", enum: ["tag", "whole", "segments"] },
          "count?": described("integer", "Number of segments"),
        }),
        tokenRequired: "boolean",
        nodes: listSchema(objectSchema("LeaderNode", { id, url: "string|null" })),
        shards: described(
          listSchema(objectSchema("MappedShard", {
            start: described("integer", "First hash: MurmurHash3 x86_32 with seed 0"),
            leader: described("integer|null", "Index into nodes; null if unknown"),
          })),
          "In hash order; empty on a router",
        ),
      }),
      handle(exchange) {
        const { cluster } = exchange.context;
        const { shardMap, identity: { clusterId } } = cluster;
        const members = cluster.members();
        const byName = new Map(members.map((member) => [member.name, member]));
        // A data thread is reached through its node.
        const hosts = new Map(
          members.map((one) => [one.nodeId, byName.get(one.machine ?? one.name)]),
        );
        const leaders = cluster.shardLeaders().map((nodeId) => hosts.get(nodeId ?? 0));
        const nodes = [...new Set(leaders)].filter((node) => node !== undefined);
        return exchange.answerObject({
          partitionKey: shardMap.rule,
          tokenRequired: !authenticator.isOpen,
          nodes: nodes.map(({ nodeId, apiUrl }) => ({
            id: publicId({ clusterId, nodeId }),
            url: apiUrl.replace(/\/$/, "") || null,
          })),
          shards: leaders.map((leader, shard) => ({
            start: shardMap.hashesOf(shard).start,
            leader: leader === undefined ? null : nodes.indexOf(leader),
          })),
        });
      },
    }),
    route({
      method: "GET",
      path: "/v1/identity",
      operation: "getIdentity",
      traits: traits.localUnaudited,
      access: "open",
      tag: "Cluster",
      summary: "Identify the node at an address before sending it a token",
      forms: ["json"],
      answer: objectSchema("NodeIdentity", { id }),
      handle: (exchange) =>
        exchange.answerObject({ id: publicId(exchange.context.cluster.identity) }),
    }),
  ];
}

/** The ID is served without a token, so it must not reveal the cluster ID. */
function publicId(node: { readonly clusterId: string; readonly nodeId: number }): string {
  return hash("sha256", `node ${node.nodeId} of ${node.clusterId}`).slice(0, 32);
}
