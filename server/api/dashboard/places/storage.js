/**
 * The use of the disks, and the holders of old versions.
 *
 * @module
 */
import { serverNow } from "../core/ask.js";
import { nameOf, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { fullness } from "../core/verdict.js";
import { htm } from "../core/view.js";
import { ago, bytes, many, percent, spell, unknown } from "../core/words.js";
import { Action } from "../parts/action.js";
import { JobStatus, useJob } from "../parts/followed_job.js";
import { Headline, Section } from "../parts/heading.js";
import { Holders } from "../parts/holders.js";
import { Bar, DiskBar } from "../parts/node_table.js";
import { figures, Table } from "../parts/table.js";

const vacuumPath = "/v1/admin/vacuum";

const sizeColumn = (title, field) => figures(title, ({ disk }) => bytes(disk?.[field]), "wide");

function showDisk({ alive, reported, seenAt, disk }) {
  if (disk?.totalBytes) return htm`<${DiskBar} disk=${disk} />`;
  if (alive) return reported === false ? htm`<span class="warning">no response</span>` : unknown;
  const heard = seenAt === null ? "" : `, last seen ${ago(seenAt, serverNow())}`;
  return htm`<span class="warning">down${heard}</span>`;
}

const diskColumns = [
  { title: "Node", show: (node) => htm`<b>${node.name}</b>` },
  { title: "Disk", kind: "broad", show: showDisk },
  figures("Used", (node) => percent(fullness(node))),
  sizeColumn("Logical size", "logicalBytes"),
  sizeColumn("Live data", "liveBytes"),
  sizeColumn("Old versions", "historyBytes"),
  sizeColumn("Raft log", "logBytes"),
  sizeColumn("Reclaimable", "reclaimableBytes"),
];

const byName = new Intl.Collator("en", { numeric: true });

const sizeOf = (prefix) => prefix.liveBytes + prefix.heldBytes + prefix.deadBytes;
const textOf = (item) => showKey(nameOf(item));

/** The sizes of keys by their first segment. They are counted on request: it reads all data of a node. */
function Prefixes() {
  const [job, follow] = useJob();
  const prefixes = (job?.result?.prefixes ?? []).toSorted((left, right) =>
    sizeOf(right) - sizeOf(left)
  );
  const whole = Math.max(1, ...prefixes.map(sizeOf));
  const show = (prefix) => {
    const parts = [
      { name: "live", size: prefix.liveBytes },
      { name: "past", size: prefix.heldBytes },
      { name: "debt", size: prefix.deadBytes },
    ];
    return htm`<${Bar} parts=${parts} whole=${whole} label=${bytes(sizeOf(prefix))} />`;
  };
  const showName = (prefix) => htm`<a class="mono"
      href=${linkTo("keys", prefix.prefix ?? "", { folder: /[/:]$/.test(prefix.prefix) })}>${
        textOf(prefix) || "all others"
      }</a>`;
  const columns = [
    { title: "Prefix", show: showName },
    { title: "Share", kind: "most bare", show },
    figures("Size", (prefix) => bytes(sizeOf(prefix))),
  ];
  const scan = async (send) => follow(await send(vacuumPath, { json: { report: true } }));
  const end = htm`<${Action} class="bare" disabled=${job?.state === "running"} run=${scan}>
    Scan now
  <//>`;
  return htm`<${Section} title="Space by prefix" end=${end}>
    ${
      prefixes.length > 0
        ? htm`<${Table} columns=${columns} rows=${prefixes} nameOf=${textOf}
        titles=${false} />`
        : htm`<p class="soft">A scan reads all keys on this node. It does not block reads and writes.</p>`
    }
    <div role="status"><${JobStatus} job=${job} /></div>
  <//>`;
}

function Rules({ rules, retention }) {
  const showRule = (
    rule,
  ) => (rule.versions ? `the newest ${rule.versions}` : spell(rule.retention));
  const showPrefix = (
    rule,
  ) => (textOf(rule)
    ? htm`<code>${textOf(rule)}</code>`
    : rules.length > 0
    ? "all others"
    : "all keys");
  const columns = [
    { title: "Prefix", show: showPrefix },
    { title: "Versions retained", show: showRule },
  ];
  return htm`<${Section} title="Retention">
    <${Table} columns=${columns} rows=${[...rules, { retention }]} nameOf=${textOf} />
  <//>`;
}

function Indexes({ indexes }) {
  const showKeys = (index) => (textOf(index) ? htm`<code>${textOf(index)}</code>` : "all keys");
  const showFields = ({ fields, unique }) => htm`<code>${fields}</code>${unique && " unique"}`;
  const showState = ({ state, progress }) =>
    progress?.totalBytes ? `${state}, ${percent(progress.doneBytes / progress.totalBytes)}` : state;
  const columns = [
    { title: "Keys", show: showKeys },
    { title: "Fields", show: showFields },
    { title: "State", show: showState },
    figures("Size", ({ sizeBytes }) => bytes(sizeBytes)),
    figures("Last used", ({ usedAt }) => (usedAt ? ago(usedAt) : "not recorded"), "wide"),
  ];
  return htm`<${Section} title="Indexes">
    <${Table} columns=${columns} rows=${indexes}
      nameOf=${(index) => `${textOf(index)} ${index.fields}`} />
  <//>`;
}

function tellVacuum({ droppedCount, droppedBytes, sizeBytesBefore, sizeBytesAfter }) {
  if (droppedCount === 0) return "Nothing was freed: any old versions are still retained or pinned";
  const freed = `Freed ${bytes(droppedBytes)} in ${many(droppedCount, "old version")}`;
  // VACUUM also flushes the memtable, so the files may grow.
  if (sizeBytesAfter >= sizeBytesBefore) return freed;
  return `${freed}. The data files shrank from ${bytes(sizeBytesBefore)} to ${
    bytes(sizeBytesAfter)
  }`;
}

/** A vacuum runs on the node that serves the page, while the page adds up the reclaimable space of all. */
function Vacuum({ node, nodes }) {
  const others = nodes.filter(({ name, alive, url, disk }) =>
    name !== node && alive && url && disk?.reclaimableBytes > 0
  );
  const [job, follow] = useJob();
  const start = async (send) => follow(await send(vacuumPath, { json: {} }));
  return htm`<div class="deed">
    <${Action} disabled=${job?.state === "running"} run=${start}>Vacuum ${node} now<//>
    ${
      others.length > 0 &&
      htm`<p class="soft small">To vacuum another node, open this page on${
        others.map(({ name, url }) => htm` <a class="link" href=${`${url}/#/storage`}>${name}</a>`)
      }.</p>`
    }
    <div role="status"><${JobStatus} job=${job} tellResult=${tellVacuum} /></div>
  </div>`;
}

export function Storage({ overview }) {
  const { value: kept } = useAnswer("/v1/admin/retention");
  const { value: declared } = useAnswer("/v1/admin/indexes", 5000);
  const nodes = overview.nodes.filter(({ role, disk }) => role === "data" || disk !== null)
    .sort((left, right) => byName.compare(left.name, right.name));
  const debt = nodes.reduce((total, { disk }) => total + (disk?.reclaimableBytes ?? 0), 0);
  return htm`
    <${Headline} title=${debt > 0 ? `${bytes(debt)} can be reclaimed` : "Storage"}>
      Logical size estimates the live data before compression. Stored sizes differ between replicas, which flush
      and compact independently. Expired versions are removed in the background, or immediately by VACUUM.
    <//>
    <${Table} columns=${diskColumns} rows=${nodes} nameOf=${({ name }) => name} />
    <p class="key">
      <span><i class="live" />live data</span><span><i class="past" />old versions</span>
      <span><i class="other" />Raft log and other files</span>
    </p>
    ${
      nodes.some(({ name }) => name === overview.node) &&
      htm`<${Vacuum} node=${overview.node} nodes=${nodes} />`
    }
    <div class="stack">
      <${Holders} />
      <div class="columns"><${Prefixes} />${kept && htm`<${Rules} ...${kept} />`}</div>
    </div>
    ${declared?.indexes.length > 0 && htm`<${Indexes} ...${declared} />`}`;
}
