/**
 * The shards of the cluster, or the replicas of one node, the least healthy first.
 *
 * @module
 */
import { htm, useState } from "../core/view.js";
import { bytes, count, duration, list, many, unknown } from "../core/words.js";
import { Section } from "./heading.js";
import { Listing, remark } from "./listing.js";
import { figures } from "./table.js";

/** All shards that a cluster can have. */
export const allShardsPath = "/v1/shards?order=worst&limit=1024";
const rowCountMax = 20;

export const replicaOn = (node, { replicas }) =>
  replicas.find((copy) => (copy.machine ?? copy.node) === node);

const states = {
  ok: ["healthy", "soft"],
  short: ["replica down", "warning"],
  lagging: ["replica lagging", "warning"],
  leaderless: ["no leader", "critical"],
  unknown: ["unknown", "soft"],
};

function showState({ state }) {
  const [word, tone] = states[state];
  return htm`<span class=${tone}>${word}</span>`;
}

const followers = ({ replicas, leader }) =>
  list(replicas.map((copy) => copy.node).filter((name) => name !== leader), Infinity);

const worstLag = ({ replicas }) => Math.max(...replicas.map((copy) => copy.lagMs ?? 0));

function showRole({ own: { node, machine, alive, move }, leader }) {
  const role = !alive ? "down" : node === leader ? "leader" : "follower";
  const moving = { coming: "arriving", leaving: "leaving" }[move];
  return [role, machine && `on ${node}`, moving].filter(Boolean).join(", ");
}

const commonColumns = (...own) => [
  { title: "Shard", show: (shard) => htm`<b>${shard.id}</b>` },
  { title: "State", show: showState },
  { title: "Leader", show: (shard) => shard.leader ?? unknown },
  ...own,
  figures("Size", (shard) => bytes(shard.sizeBytes)),
  figures("Writes/s", (shard) => count(shard.putsPerSecond), "wide"),
];

const shardColumns = commonColumns(
  { title: "Followers", kind: "soft", show: followers },
  figures("Lag", (shard) => duration(worstLag(shard))),
);
const replicaColumns = commonColumns(
  { title: "This replica", show: showRole },
  figures("Lag", ({ own }) => duration(own.lagMs)),
);

/** `answer` is that of `allShardsPath`. With `node`, the table has the replicas on that node. */
export function ShardTable({ answer: { value, problem }, node, isOutdated }) {
  const [isExpanded, setExpanded] = useState(false);
  const all = value?.shards.map((shard) => ({
    ...shard,
    state: isOutdated || problem ? "unknown" : shard.state,
    own: replicaOn(node, shard),
  })).filter(({ own }) => node === undefined || own);
  const rows = isExpanded ? all : all?.slice(0, rowCountMax);
  const isCut = rows?.length < all?.length;
  return htm`<${Section} title=${node ? "Replicas" : "Shards"}
    end=${isCut && `the ${rows.length} least healthy`}>
    <${Listing} problem=${problem} columns=${node ? replicaColumns : shardColumns} rows=${rows}
      empty=${remark(node ? "This node stores no shard." : "There are no shards yet.")} />
    ${
      isCut && htm`<p class="rest"><button onClick=${() => setExpanded(true)}>
        Show all ${many(all.length, node ? "replica" : "shard")}
      </button></p>`
    }
  <//>`;
}
