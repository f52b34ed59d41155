/**
 * The nodes side by side, with the server's findings from `GET /v1/nodes`.
 *
 * @module
 */
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { htm, useState } from "../core/view.js";
import { bytes, count, duration, many, percent, unknown } from "../core/words.js";
import { Section } from "./heading.js";
import { Listing } from "./listing.js";
import { Bar, NodeLink } from "./node_table.js";
import { figures } from "./table.js";

/** Nodes with findings come first, so a long table may be folded. */
const rowCountMax = 8;

/** `0.4`, `1,200`: a rare event is not rounded to 0. */
export const rate = (perSecond) => perSecond < 10 ? String(perSecond ?? unknown) : count(perSecond);

/** A thread's CPU time, and the time in which it waited to run. */
export function ThreadBar({ thread: { busyRatio, waitRatio } }) {
  const parts = [{ name: "live", size: busyRatio }, { name: "other", size: waitRatio }];
  const label = `${percent(busyRatio)} busy, ${percent(waitRatio)} waiting to run`;
  return htm`<span class="with-bar">
    <${Bar} parts=${parts} whole=${1} label=${label} />${percent(busyRatio)}
  </span>`;
}

/** Lists why nodes stand out. `isLinked` names the node of each finding. */
export function Findings({ nodes, isLinked = false }) {
  const show = ({ name, findings }) =>
    findings.map(({ code, detail, nextStep }) => htm`<li key=${`${name} ${code}`}>
      <b>${isLinked && htm`<a href=${linkTo("cluster", name)}>${name}</a>: `}${detail}.</b>
      <span>${nextStep}.</span>
    </li>`);
  return nodes.some(({ findings }) => findings.length > 0) &&
    htm`<ul class="todo findings" aria-label="Findings">${nodes.map(show)}</ul>`;
}

/** Marks the cell of a figure that has one of these findings. */
const marked = (codes, show) => (node) =>
  node.findings.some(({ code }) => codes.includes(code))
    ? htm`<span class="outlier warning"><i class="dot warning" />${show(node)}</span>`
    : show(node);

function showName(node) {
  const notes = [node.role !== "data" && node.role, node.state !== "up" && node.state];
  if (node.state === "up" && node.leadsCount > 0) notes.push("leader");
  return htm`<${NodeLink} name=${node.name} /> <span class="soft small">${
    notes.filter(Boolean).join(", ")
  }</span>`;
}

function showCpu({ cpu }) {
  const [thread] = cpu?.threads.toSorted((left, right) => right.busyRatio - left.busyRatio) ?? [];
  return thread ? htm`<${ThreadBar} thread=${thread} />` : unknown;
}

const showMemory = ({ memory }) =>
  memory?.limitBytes
    ? `${bytes(memory.residentBytes)} (${percent(memory.residentBytes / memory.limitBytes)})`
    : bytes(memory?.residentBytes);

const showTransfer = ({ disk }) =>
  bytes(disk && disk.readBytesPerSecond + disk.writtenBytesPerSecond);

const columns = [
  { title: "Node", kind: "line", show: showName },
  { title: "Busiest thread", kind: "wide", show: marked(["saturated"], showCpu) },
  figures("Memory", marked(["memory_pressure"], showMemory)),
  figures("Disk I/O per s", showTransfer),
  figures("Mean sync", marked(["slow_disk"], ({ disk }) => duration(disk?.syncs.meanMs))),
  figures("Reads/s", ({ reads }) => rate(reads?.perSecond)),
  figures("Read p99", marked(["slow_reads"], ({ reads }) => duration(reads?.p99Ms))),
  figures("Writes/s", ({ writes }) => rate(writes?.perSecond)),
  figures("Write p99", marked(["slow_writes"], ({ writes }) => duration(writes?.p99Ms))),
  figures("Lock waits/s", ({ locks }) => rate(locks?.waitsPerSecond)),
  figures("Failed checks/s", ({ locks }) => rate(locks?.failedChecksPerSecond)),
];

/** An old response keeps its figures, but its verdict is withdrawn. */
export function NodeComparison({ isOutdated }) {
  const { value, problem } = useAnswer("/v1/nodes", 3000);
  const [isExpanded, setExpanded] = useState(false);
  const isCurrent = !isOutdated && !problem;
  const nodes = value?.nodes.map((node) => isCurrent ? node : { ...node, findings: [] });
  const shown = isExpanded ? nodes : nodes?.slice(0, rowCountMax);
  const end = value &&
    (isCurrent ? `${value.summary} in the last ${duration(value.windowMs)}` : "State unknown");
  return htm`<div class="comparison">
    <${Section} title="Node comparison" end=${end}>
      ${shown && htm`<${Findings} nodes=${shown} isLinked />`}
      <${Listing} problem=${problem} columns=${columns} rows=${shown} nameOf=${({ name }) =>
        name} />
      ${
        shown?.length < nodes?.length && htm`<p class="rest">
        <button onClick=${() => setExpanded(true)}>Show all ${many(nodes.length, "node")}</button>
      </p>`
      }
    <//>
  </div>`;
}
