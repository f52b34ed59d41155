/**
 * Nodes and shards, or the page of one node.
 *
 * @module
 */
import { htm } from "../core/view.js";
import { useAnswer } from "../core/live.js";
import { go } from "../core/place.js";
import { count, many } from "../core/words.js";
import { Headline, Section } from "../parts/heading.js";
import { NodeComparison } from "../parts/node_comparison.js";
import { NodeTable } from "../parts/node_table.js";
import { nodeCountMax, Ring, ringPath } from "../parts/ring.js";
import { Settings } from "../parts/settings.js";
import { allShardsPath, ShardTable } from "../parts/shard_table.js";
import { NodePage } from "./node.js";

/** A fleet by zones, where a table would be a wall: one button for each node. */
function Fleet({ nodes }) {
  const zones = Object.groupBy(nodes, (node) => node.zone);
  const show = ({ name, alive, draining, leadsCount }) => htm`<button key=${name}
      class=${alive ? "" : "away"} onClick=${() => go("cluster", name)}
      title=${`${name}: ${alive ? `leads ${count(leadsCount)} shards` : "down"}`}>
      ${name.split("-").at(-1)}${draining && htm`<span class="warning">draining</span>`}
    </button>`;
  return Object.keys(zones).sort().map((zone) => htm`<div class="zone">
      <span class="soft">${zone ? `Zone ${zone}` : "No zone"}</span>
      <div class="fleet">${zones[zone].map(show)}</div>
    </div>`);
}

function describe({ node, nodes, shards, metaLeader, canWrite, isOutdated }, leaders) {
  if (isOutdated) {
    return `The state is unknown, because ${node} does not respond. The figures are out of date.`;
  }
  return `${many(nodes.length, "node")} ${nodes.length === 1 ? "stores" : "store"} ` +
    `${many(shards.count, "shard")}, ${many(shards.copies, "replica")} each. ` +
    `Metadata leader: ${metaLeader ?? "none"}.` +
    (leaders && canWrite ? ` Shard leaders are ${leaders.layout}: ${leaders.reason}.` : "");
}

function AllNodes({ overview, missingName }) {
  const { nodes, shards, isOutdated } = overview;
  const isSmall = nodes.length <= nodeCountMax;
  const { value: map } = useAnswer(ringPath(overview), 5000);
  const all = useAnswer(allShardsPath, 5000);
  const { leaders, settings } = useAnswer("/v1/cluster", 15000).value ?? {};
  return htm`
    <${Headline} title="Cluster">${describe(overview, leaders)}<//>
    ${missingName && htm`<p class="notice">The cluster has no node named ${missingName}.</p>`}
    <${NodeComparison} isOutdated=${isOutdated} />
    <div class="columns">
      <div class="stacked">
        <${Section} title="Members">
          ${
            isSmall
              ? htm`<${NodeTable} nodes=${nodes} isOutdated=${isOutdated} hasVersions />`
              : htm`<${Fleet} nodes=${nodes} />`
          }
        <//>
        <${ShardTable} answer=${all} isOutdated=${isOutdated} />
        <${Settings} values=${settings?.values} />
      </div>
      <div>${map && htm`<${Ring} map=${map} nodes=${nodes} copies=${shards.copies} />`}</div>
    </div>`;
}

export function Cluster({ place, overview, isAdmin, refreshOverview }) {
  const node = overview.nodes.find(({ name }) => name === place.rest);
  return node
    ? htm`<${NodePage} key=${node.name} node=${node} overview=${overview} isAdmin=${isAdmin}
      refresh=${refreshOverview} />`
    : htm`<${AllNodes} overview=${overview} missingName=${place.rest} />`;
}
