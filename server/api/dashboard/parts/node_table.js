/**
 * The members, those that need somebody first. Old figures of a silent node are not shown.
 *
 * @module
 */
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { fullness } from "../core/verdict.js";
import { htm } from "../core/view.js";
import { ago, bytes, count, duration, many, percent, unknown } from "../core/words.js";
import { figures, Table } from "./table.js";

/** Parts of a whole side by side: `{ name, size }`, by the names of the style sheet. */
export const Bar = (
  { parts, whole, label },
) => htm`<span class="bar" role="img" aria-label=${label} title=${label}>
    ${
      parts.map(({ name, size }) =>
        htm`<i class=${name} style=${{ width: `${(size / whole) * 100}%` }} />`
      )
    }
  </span>`;

/** The disk of a node: newest values, old versions, and all else that is on it. */
export function DiskBar({ disk }) {
  const used = disk.totalBytes - disk.freeBytes;
  const parts = [
    { name: "live", size: disk.liveBytes },
    { name: "past", size: disk.historyBytes },
    { name: "other", size: Math.max(0, used - disk.liveBytes - disk.historyBytes) },
  ];
  const label = `${bytes(used)} of ${bytes(disk.totalBytes)}`;
  return htm`<${Bar} parts=${parts} whole=${disk.totalBytes} label=${label} />`;
}

function describe({ role, zone, draining, threadCount, isOutdated }) {
  const threads = threadCount && `${threadCount} data threads`;
  const words = [role !== "data" && role, threads, zone && `zone ${zone}`, draining && "draining"];
  if (isOutdated) words.push("state unknown");
  return words.filter(Boolean).map((word) => ` ${word}`).join(",");
}

export const NodeLink = ({ name }) =>
  htm`<a class="link" href=${linkTo("cluster", name)}><b>${name}</b></a>`;

const showName = (node) => htm`<i class=${`dot ${node.alive && !node.isOutdated ? "" : "away"}`} />
    <${NodeLink} name=${node.name} />
    <span class="soft small">${describe(node)}</span>
    ${node.finding && htm`<div class="warning small">${node.finding.detail}</div>`}`;

function showDisk(node) {
  if (!node.alive) {
    const heard = node.seenAt === null ? "" : `, last seen ${ago(node.seenAt)}`;
    return htm`<span class="warning">down${heard}</span>`;
  }
  const full = fullness(node);
  if (full === null) return unknown;
  return htm`<span class="with-bar"><${DiskBar} disk=${node.disk} />${percent(full)}</span>`;
}

const showLead = (node) =>
  node.alive && node.shardCount > 0 && htm`${count(node.leadsCount)}<span
  class="soft"> of ${count(node.shardCount)}</span>`;

const nameColumns = [
  { title: "Node", show: showName },
  figures("Leads", showLead),
  figures("Lag", (node) => node.alive && duration(node.lagMs)),
];
const loadColumns = [
  figures("Reads/s", (node) => node.alive && count(node.getsPerSecond), "wide"),
  figures("Writes/s", (node) => node.alive && count(node.putsPerSecond), "wide"),
  figures("CPU", (node) => node.alive && percent(node.cpuRatio), "wide"),
];
const diskColumn = { title: "Disk", show: showDisk };

const versionColumn = {
  title: "Version",
  kind: "soft wide",
  show: ({ version, protocol }) =>
    version ? `${version}${protocol ? `, protocol ${protocol}` : ""}` : unknown,
};

const urgency = (node) => (node.alive ? (node.finding ? 1 : 2) : 0);

/**
 * The `most` urgent nodes; the others are counted. With `hasVersions`, versions replace the load and
 * the findings, for a page that compares the nodes itself.
 */
export function NodeTable({ nodes, most = Infinity, hasVersions = false, isOutdated = false }) {
  const { value, problem } = useAnswer(hasVersions || nodes.length < 2 ? null : "/v1/nodes", 5000);
  const compared = isOutdated || problem ? [] : value?.nodes ?? [];
  const findingOf = ({ name }) =>
    compared.find((node) => node.name === name && node.state !== "down")?.findings[0];
  const columns = hasVersions
    ? [...nameColumns, diskColumn, versionColumn]
    : [...nameColumns, ...loadColumns, diskColumn];
  const shown = nodes.map((node) => ({ ...node, isOutdated, finding: findingOf(node) })).toSorted((
    a,
    b,
  ) => urgency(a) - urgency(b)).slice(0, most);
  const rest = nodes.length - shown.length;
  return htm`
    <${Table} columns=${columns} rows=${shown}
      nameOf=${(node) => node.name} />
    ${
      rest > 0 && htm`<p class="rest">
      <a href="#/cluster">${many(rest, "more node")}</a>
    </p>`
    }`;
}
