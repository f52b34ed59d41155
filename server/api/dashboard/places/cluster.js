/**
 * Nodes and shards, and the few changes that an operator makes to a node.
 *
 * @module
 */
import { htm } from "../core/view.js";
import { post } from "../core/ask.js";
import { useAnswer } from "../core/live.js";
import { go } from "../core/place.js";
import { bytes, count, duration, list, many, unknown } from "../core/words.js";
import { Headline, Section } from "../parts/heading.js";
import { NodeTable } from "../parts/node_table.js";
import { nodeCountMax, Ring } from "../parts/ring.js";
import { Settings } from "../parts/settings.js";
import { figures, Table } from "../parts/table.js";
import { attempt } from "../core/actions.js";

/** A fleet by zones, where a table would be a wall: one button for each node. */
function Fleet({ nodes, chosen }) {
  const zones = Object.groupBy(nodes, (node) => node.zone);
  const show = (
    node,
  ) => htm`<button class=${node.alive ? "" : "away"} aria-pressed=${node === chosen}
      title=${node.alive ? `leads ${count(node.leadsCount)} shards` : "down"}
      onClick=${() => go("cluster", node === chosen ? "" : node.name)}>
      ${node.name.split("-").at(-1)}
    </button>`;
  return Object.keys(zones).sort().map((zone) => htm`<div class="zone">
      <span class="soft">${zone ? `Zone ${zone}` : "No zone"}</span>
      <div class="fleet">${zones[zone].map(show)}</div>
    </div>`);
}

const states = {
  ok: ["healthy", "soft"],
  short: ["replica down", "warning"],
  lagging: ["replica lagging", "warning"],
  leaderless: ["no leader", "critical"],
};

function showState({ state }) {
  const [word, tone] = states[state];
  return htm`<span class=${tone}>${word}</span>`;
}

const followers = ({ replicas, leader }) =>
  list(replicas.map((copy) => copy.node).filter((name) => name !== leader));

const worstLag = ({ replicas }) => Math.max(...replicas.map((copy) => copy.lagMs ?? 0));

const shardColumns = [
  { title: "Shard", show: (shard) => htm`<b>${shard.id}</b>` },
  { title: "State", show: showState },
  { title: "Leader", show: (shard) => shard.leader ?? unknown },
  { title: "Followers", kind: "soft wide", show: followers },
  figures("Lag", (shard) => duration(worstLag(shard))),
  figures("Size", (shard) => bytes(shard.sizeBytes)),
  figures("Writes/s", (shard) => count(shard.putsPerSecond), "wide"),
];

/** Drains a node, after a confirmation if the cluster warns of it. Returns the text to show. */
async function drainNode(name) {
  const predicted = await post("/v1/admin/cluster/preview", { operation: "drain", name });
  const sentences = (warnings) => warnings.map((text) => `Warning: ${text}.`);
  const asked = sentences(predicted.warnings ?? []);
  if (asked.length > 0 && !confirm([...asked, `Drain ${name} anyway?`].join("\n"))) return;
  const { warnings = [] } = await post("/v1/admin/cluster/drain", { name });
  return warnings.length === 0
    ? `${name} is drained and can be stopped`
    : [`${name} is drained.`, ...sentences(warnings)].join(" ");
}

/** Changes to one node. The answer of the cluster is shown as it comes. */
function NodeDeeds({ node, isAdmin, say }) {
  const change = (verb, body, text) =>
    attempt(say, async () => {
      await post(`/v1/admin/cluster/${verb}`, body);
      return text;
    });
  const lead = () => change("transfer", { to: node.name }, `${node.name} is now the leader`);
  const drain = () => attempt(say, () => drainNode(node.name));
  const undrain = () => change("undrain", { name: node.name }, `${node.name} is no longer drained`);
  const isOff = !node.alive || !isAdmin;
  return htm`<div class="notice plain">
    <b>${node.name}</b><a href=${node.url}>${node.url}</a>
    <button disabled=${isOff || node.draining} onClick=${lead}>Make leader</button>
    ${
      node.draining
        ? htm`<button disabled=${isOff} onClick=${undrain}>Undrain</button>`
        : htm`<button disabled=${isOff} onClick=${drain}>Drain</button>`
    }
    <a class="end" href="#/cluster">Close</a>
  </div>`;
}

export function Cluster({ place, overview, isAdmin, say }) {
  const { nodes, shards, metaLeader } = overview;
  const isSmall = nodes.length <= nodeCountMax;
  const { value: map } = useAnswer(`/v1/shards?${isSmall ? "limit=64" : "bins=120"}`, 5000);
  const { value: worst } = useAnswer("/v1/shards?order=worst&limit=20", 5000);
  const { leaders, settings } = useAnswer("/v1/cluster", 15000).value ?? {};
  const chosen = nodes.find((node) => node.name === place.rest);
  const copies = shards.copies === 1 ? "1 replica" : `${shards.copies} replicas`;
  const isCut = worst && worst.count > worst.shards.length;
  return htm`
    <${Headline} title="Cluster">
      ${many(nodes.length, "node")} ${nodes.length === 1 ? "stores" : "store"}
      ${" "}${many(shards.count, "shard")}, ${copies} each. Metadata leader: ${
        metaLeader ?? "none"
      }.${leaders && ` Shard leaders are ${leaders.layout}: ${leaders.reason}.`}
    <//>
    ${chosen && htm`<${NodeDeeds} node=${chosen} isAdmin=${isAdmin} say=${say} />`}
    <div class="columns">
      <div>
        ${
          isSmall
            ? htm`<${NodeTable} nodes=${nodes} hasVersions />`
            : htm`<${Fleet} nodes=${nodes} chosen=${chosen} />`
        }
        <br />
        <${Section} title="Shards" end=${isCut && `the ${worst.shards.length} least healthy`}>
          ${
            worst && htm`
            <${Table} columns=${shardColumns} rows=${worst.shards} />`
          }
        <//>
        <${Settings} values=${settings?.values} />
      </div>
      <div>
        ${
          map && htm`
          <${Ring} map=${map} nodes=${nodes} copies=${shards.copies} highlight=${chosen?.name} />`
        }
      </div>
    </div>`;
}
