/**
 * The page of one node, which any node can serve.
 *
 * @module
 */
import { queryOf } from "../core/ask.js";
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { htm, useLayoutEffect } from "../core/view.js";
import { ago, bytes, count, duration, many, percent, titleOf, unknown } from "../core/words.js";
import { Headline, Section } from "../parts/heading.js";
import { link, remark } from "../parts/listing.js";
import { NodeActions } from "../parts/node_actions.js";
import { Findings, rate, ThreadBar } from "../parts/node_comparison.js";
import { Bar, DiskBar } from "../parts/node_table.js";
import { ContendedKeys } from "../parts/requests.js";
import { allShardsPath, replicaOn, ShardTable } from "../parts/shard_table.js";
import { figures, Table } from "../parts/table.js";

const byName = ({ name }) => name;

/** Named figures: `[name, value]`. */
const Facts = ({ rows }) => htm`<dl class="node-facts">
    ${rows.map(([name, value]) => htm`<div key=${name}><dt>${name}</dt><dd>${value}</dd></div>`)}
  </dl>`;

const threadColumns = [
  {
    title: "Thread",
    show: ({ name, kind }) =>
      htm`${name} <span class="soft small">${kind === "data" ? "data" : "HTTP"}</span>`,
  },
  {
    title: "Busy",
    show: (thread) =>
      thread.stopped
        ? htm`<span class="soft">not needed</span>`
        : htm`<${ThreadBar} thread=${thread} />`,
  },
  figures("Waiting to run", ({ stopped, waitRatio }) => !stopped && percent(waitRatio), "wide"),
  figures("Longest delay", ({ stopped, delayMs }) => !stopped && duration(delayMs)),
];

function Cpu({ cpu: { busyCores, coreCount, threads } }) {
  const cores = `${busyCores ?? unknown}${coreCount ? ` of ${many(coreCount, "core")}` : " cores"}`;
  return htm`<${Section} title="CPU" end=${`${cores} in use`}>
    ${
      threads.length > 0 &&
      htm`<${Table} columns=${threadColumns} rows=${threads} nameOf=${byName} />`
    }
  <//>`;
}

const poolColumns = [
  { title: "Pool", show: ({ name }) => htm`<code>${name}</code>` },
  figures("Used", ({ usedBytes }) => bytes(usedBytes)),
  figures("Capacity", ({ capacityBytes }) => bytes(capacityBytes)),
];

function Memory({ memory: { residentBytes, limitBytes, pressure, pools } }) {
  const label = `${bytes(residentBytes)} resident, ${
    limitBytes === null ? "without a limit" : `of a limit of ${bytes(limitBytes)}`
  }`;
  const parts = [{ name: pressure ? "debt" : "live", size: residentBytes }];
  const { used = [], empty = [] } = Object.groupBy(
    pools,
    ({ usedBytes }) => usedBytes > 0 ? "used" : "empty",
  );
  const table = (rows) => htm`<${Table} columns=${poolColumns} rows=${rows} nameOf=${byName} />`;
  return htm`<${Section} title="Memory" end=${label}>
    ${limitBytes !== null && htm`<${Bar} parts=${parts} whole=${limitBytes} label=${label} />`}
    ${used.length > 0 && table(used)}
    ${
      empty.length > 0 && htm`<details class="rest">
      <summary>${many(empty.length, "empty pool")}</summary>${table(empty)}
    </details>`
    }
  <//>`;
}

function Disk({ disk: { readBytesPerSecond, writtenBytesPerSecond, syncs }, space }) {
  const isMeasured = space?.totalBytes > 0;
  const rows = [
    ["Read per s", bytes(readBytesPerSecond)],
    ["Written per s", bytes(writtenBytesPerSecond)],
    ["Syncs/s", rate(syncs.perSecond)],
    ["Mean sync", duration(syncs.meanMs)],
    ["Sync p99", duration(syncs.p99Ms)],
  ];
  return htm`<${Section} title="Disk"
    end=${isMeasured && `${bytes(space.freeBytes)} of ${bytes(space.totalBytes)} free`}>
    ${isMeasured && htm`<${DiskBar} disk=${space} />`}
    <${Facts} rows=${rows} />
  <//>`;
}

const requestColumns = [
  { title: "Kind", show: byName },
  figures("Per second", ({ perSecond }) => rate(perSecond)),
  figures("p50", ({ p50Ms }) => duration(p50Ms)),
  figures("p99", ({ p99Ms }) => duration(p99Ms)),
];

function Requests({ load: { reads, writes, admission } }) {
  const rows = [{ name: "Reads", ...reads }, { name: "Writes", ...writes }];
  const end = admission &&
    `${count(admission.queuedCount)} queued, ${rate(admission.shedPerSecond)} shed per second`;
  return htm`<${Section} title="Requests" end=${end}>
    <${Table} columns=${requestColumns} rows=${rows} nameOf=${byName} />
  <//>`;
}

function Contention({ locks, shardIds }) {
  const rows = [
    ["Lock waits/s", rate(locks.waitsPerSecond)],
    ["Locked keys", count(locks.lockedKeyCount)],
    ["Aborted attempts/s", rate(locks.abortsPerSecond)],
    ["Failed checks/s", rate(locks.failedChecksPerSecond)],
  ];
  return htm`<${Section} title="Lock contention">
    <${Facts} rows=${rows} />
    <${ContendedKeys} shardIds=${shardIds} />
  <//>`;
}

function Figures({ load, space, windowMs, shardIds }) {
  const { cpu, memory, disk, reads, locks, version } = load;
  const scope = memory
    ? `Rates and latencies cover the last ${duration(windowMs)}.`
    : `Release ${version} reports only its CPU usage and its requests.`;
  return htm`
    ${remark(scope)}
    <div class="node-figures">
      ${cpu && htm`<${Cpu} cpu=${cpu} />`}
      ${reads && htm`<${Requests} load=${load} />`}
      ${disk && htm`<${Disk} disk=${disk} space=${space} />`}
      ${locks && htm`<${Contention} locks=${locks} shardIds=${shardIds} />`}
      ${memory && htm`<${Memory} memory=${memory} />`}
    </div>`;
}

function describe(node, { load, isCurrent }) {
  const { role, zone, alive, seenAt, draining, leadsCount, shardCount, version } = node;
  const kind = `${role === "data" ? "Data node" : titleOf(role)}${zone ? ` in zone ${zone}` : ""}`;
  if (!isCurrent) return `${kind}. Its state is unknown, and the figures below are out of date.`;
  return [
    `${kind}${version ? `, release ${version}` : ""}.`,
    !alive && `It is down${seenAt ? `, and was last seen ${ago(seenAt)}` : ""}.`,
    alive && load?.uptimeMs && `Up for ${duration(load.uptimeMs)}.`,
    alive && shardCount > 0 &&
    `It stores ${many(shardCount, "shard")}, and leads ${count(leadsCount)}.`,
    draining && "It is draining.",
  ].filter(Boolean).join(" ");
}

export function NodePage({ node, overview, isAdmin, refresh }) {
  const { name, url } = node, { isOutdated } = overview;
  const { value, problem } = useAnswer(`/v1/nodes?${queryOf({ name })}`, 3000);
  const shards = useAnswer(allShardsPath, 5000);
  // Links to a node stand far down on other pages.
  useLayoutEffect(() => void scrollTo(0, 0), []);
  const load = value?.nodes[0], isCurrent = !isOutdated && !problem;
  const shardIds = shards.value?.shards.filter((shard) => replicaOn(name, shard)).map(({ id }) =>
    id
  );
  return htm`
    <${Headline} title=${name}>${describe(node, { load, isCurrent })}<//>
    <div class="notice plain">
      ${link("All nodes", "#/cluster")}
      ${link("Running requests", linkTo("activity", "", { node: name }))}
      ${url && link(url, url)}
      <span class="end node-actions">
        <${NodeActions} node=${node} overview=${overview} isAdmin=${isAdmin} refresh=${refresh} />
      </span>
    </div>
    ${problem && !isOutdated && htm`<p class="notice">${problem.message}</p>`}
    ${load && isCurrent && htm`<${Findings} nodes=${[load]} />`}
    ${
      load?.state === "up" &&
      htm`<${Figures} load=${load} space=${node.disk} windowMs=${value.windowMs}
        shardIds=${shardIds} />`
    }
    <${ShardTable} answer=${shards} node=${name} isOutdated=${isOutdated} />`;
}
