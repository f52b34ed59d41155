/**
 * The use of the disks, and the holders of old versions.
 *
 * @module
 */
import { post } from "../core/ask.js";
import { nameOf, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { fullness } from "../core/verdict.js";
import { htm, useState } from "../core/view.js";
import { ago, bytes, duration, percent, spell } from "../core/words.js";
import { Headline, Section } from "../parts/heading.js";
import { Bar, DiskBar } from "../parts/node_table.js";
import { figures, Table } from "../parts/table.js";
import { attempt } from "../core/actions.js";

const nodeCountMax = 12;

/** A column of sizes, its title with the colour that they have in the bars. */
const sizeColumn = (colour, title, field) => ({
  title: htm`<i class=${`dot ${colour}`} />${title}`,
  kind: "number wide",
  show: ({ disk }) => bytes(disk[field]),
});

const diskColumns = [
  { title: "Node", show: (node) => htm`<b>${node.name}</b>` },
  { title: "Disk", kind: "broad", show: ({ disk }) => htm`<${DiskBar} disk=${disk} />` },
  figures("Used", (node) => percent(fullness(node))),
  figures("Logical size", ({ disk }) => bytes(disk.logicalBytes)),
  sizeColumn("live", "Live data", "liveBytes"),
  sizeColumn("past", "Old versions", "historyBytes"),
  figures("Raft log", ({ disk }) => bytes(disk.logBytes), "wide"),
  figures("Reclaimable", ({ disk }) => bytes(disk.reclaimableBytes), "wide"),
];

const sizeOf = (prefix) => prefix.liveBytes + prefix.heldBytes + prefix.deadBytes;
const textOf = (item) => showKey(nameOf(item));

/** The sizes of keys by their first segment. They are counted on request: it reads all data of a node. */
function Prefixes({ job, count }) {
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
  const isRunning = job?.state === "running";
  const when = isRunning ? "scanning" : job?.finishedAt ? `scanned ${ago(job.finishedAt)}` : "";
  const end = htm`${when}
    <button class="bare" disabled=${isRunning} onClick=${count}>Scan now</button>`;
  return htm`<${Section} title="Space by prefix" end=${end}>
    ${
      prefixes.length > 0
        ? htm`<${Table} columns=${columns} rows=${prefixes.slice(0, 20)} nameOf=${textOf}
        titles=${false} />`
        : htm`<p class="soft">A scan reads all keys on this node. It does not block reads and writes.</p>`
    }
  <//>`;
}

const holderWords = {
  export: "Export",
  watch: "Watch",
  backup: "Backup",
  link: "Link",
  cursor: "List cursor",
  stream: "Stream",
  read: "Read",
  retention: "Default retention",
  rule: "Retention rule",
};

/** The holders of old versions, and the way to make them let go. */
function Holders({ holders, release }) {
  const showWho = ({ kind, owner }) =>
    htm`${holderWords[kind] ?? kind}${owner && htm` of <b>${owner}</b>`}`;
  const showAge = ({ age, time }) => (age === null ? "" : duration(Date.now() - Date.parse(time)));
  const showRelease = (holder) =>
    holder.isHoldingBack && holder.age !== null &&
    htm`<button onClick=${() => release(holder)}>Release</button>`;
  const showWay = ({ isHoldingBack }) =>
    isHoldingBack ? htm`<b>yes</b>` : htm`<span class="soft">no</span>`;
  const columns = [
    { title: "Pinned by", show: showWho },
    figures("Oldest version", ({ time }) => ago(time)),
    figures("Age", showAge, "wide"),
    figures("Blocks VACUUM", showWay),
    figures(htm`<span class="hidden">Action</span>`, showRelease),
  ];
  return htm`<${Section} title="Snapshot pins">
    <${Table} columns=${columns} rows=${holders} />
  <//>`;
}

function Rules({ rules, retention }) {
  const showRule = (
    rule,
  ) => (rule.versions ? `the newest ${rule.versions}` : spell(rule.retention));
  const showPrefix = (rule) => (textOf(rule) ? htm`<code>${textOf(rule)}</code>` : "all others");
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

/** Starts a job, and follows it until it ends. */
function useJob(say) {
  const [id, setId] = useState(null);
  const [isOver, end] = useState(false);
  const { value } = useAnswer(id && `/v1/admin/jobs/${id}`, isOver ? 0 : 1000);
  if (value && value.state !== "running" && !isOver) end(true);
  const start = (body, text) =>
    attempt(say, async () => {
      const job = await post("/v1/admin/vacuum", body);
      end(false);
      setId(job.id);
      return text;
    });
  return [value, start];
}

export function Storage({ overview, say }) {
  const { value: held, refresh } = useAnswer("/v1/admin/holders", 5000);
  const { value: kept } = useAnswer("/v1/admin/retention");
  const { value: declared } = useAnswer("/v1/admin/indexes", 5000);
  const [vacuum, startVacuum] = useJob(say);
  const [report, startReport] = useJob(say);
  const nodes = overview.nodes.filter(({ disk }) => disk !== null)
    .sort((left, right) => fullness(right) - fullness(left));
  const own = nodes.find(({ name }) => name === overview.node);
  const debt = nodes.reduce((total, { disk }) => total + disk.reclaimableBytes, 0);
  const release = async ({ id, owner }) => {
    await attempt(say, async () => {
      await post("/v1/admin/vacuum", { release: id });
      return `Released the snapshot of ${owner}`;
    });
    refresh();
  };
  const isAtWork = vacuum?.state === "running";
  return htm`
    <${Headline} title=${debt > 0 ? `${bytes(debt)} can be reclaimed` : "Storage"}>
      Logical size estimates the live data before compression. Stored sizes differ between replicas, which flush
      and compact independently. Expired versions are removed in the background, or immediately by VACUUM.
    <//>
    <${Table} columns=${diskColumns} rows=${nodes.slice(0, nodeCountMax)}
      nameOf=${({ name }) => name} />
    <p class="key narrow">
      <span><i class="live" />live data</span><span><i class="past" />old versions</span>
      <span><i class="other" />other files</span>
    </p>
    ${
      own && htm`<div class="deed">
      <button disabled=${isAtWork}
        onClick=${() =>
          startVacuum({}, `VACUUM is running on ${own.name}; reads and writes continue`)}>
        ${isAtWork ? "VACUUM is running" : `Vacuum ${own.name} now`}
      </button>
    </div>`
    }
    ${
      held && kept && htm`<div class="columns">
      <${Prefixes} job=${report} count=${() => startReport({ report: true }, "Scan started")} />
      <${Rules} ...${kept} />
      <${Holders} ...${held} release=${release} />
    </div>`
    }
    ${declared?.indexes.length > 0 && htm`<${Indexes} ...${declared} />`}`;
}
