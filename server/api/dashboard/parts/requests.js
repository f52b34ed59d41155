/**
 * Tables of failed requests, slow requests and hot keys.
 *
 * @module
 */
import { nameOf, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { htm, useState } from "../core/view.js";
import { ago, clock, count, duration, list, unknown, visible } from "../core/words.js";
import { Section } from "./heading.js";
import { link, Listing, remark } from "./listing.js";
import { figures } from "./table.js";

const shortCount = 6;

/** A listing of the first rows, with a button for the others. */
export function ShortListing({ rows, ...rest }) {
  const [isWhole, setWhole] = useState(false);
  return htm`<${Listing} rows=${isWhole ? rows : rows?.slice(0, shortCount)} ...${rest} />
    ${
      rows?.length > shortCount && htm`<button class="bare" onClick=${() => setWhole(!isWhole)}>
      ${isWhole ? "Show fewer" : `Show all ${rows.length}`}
    </button>`
    }`;
}

const toneOf = (status) => status >= 500 ? "critical" : status === 429 ? "warning" : "other";

const failureColumns = [
  {
    title: "Error",
    kind: "line",
    show: ({ status, code }) =>
      htm`<i class=${`dot ${toneOf(status)}`} />${status} <code>${code}</code>`,
  },
  { title: "Operation", kind: "wide", show: ({ operation }) => htm`<code>${operation}</code>` },
  { title: "Nodes", kind: "soft wide", show: ({ nodes }) => list(nodes) },
  figures("Count", (failure) => count(failure.count)),
  figures("Last", ({ lastAt }) => htm`<time title=${lastAt}>${ago(lastAt)}</time>`, "soft"),
];

const slowColumns = [
  { title: "Time", kind: "soft line", show: ({ time }) => clock(time) },
  {
    title: "Request",
    kind: "request",
    show: ({ method, path, requestId, traceparent, shape }) => {
      const title = `Request ID ${requestId}${traceparent ? `, traceparent ${traceparent}` : ""}`;
      const keys = shape ? ` ${visible(shape)}` : "";
      return htm`<code title=${title}>${method} ${visible(path)}${keys}</code>`;
    },
  },
  { title: "Node", kind: "soft line wide", show: ({ node }) => node },
  {
    title: "Token",
    kind: "soft line wide",
    show: ({ token, tokenName }) => tokenName ?? token ?? unknown,
  },
  figures(
    "Status",
    ({ status }) => htm`<span class=${status >= 500 ? "critical" : "soft"}>${status}</span>`,
    "wide",
  ),
  figures("Duration", ({ durationMs }) => duration(durationMs)),
];

export function SlowListing({ problem, rows }) {
  return htm`<${ShortListing} problem=${problem} rows=${rows} columns=${slowColumns}
    nameOf=${({ node, requestId, time }) => `${node} ${requestId} ${time}`}
    empty=${remark("No request has been slow.")} />`;
}

export const missingNotice = (report) =>
  report?.missingNodes.length > 0 && htm`<p class="notice">
    No report from ${list(report.missingNodes)}, so some requests may be missing.
  </p>`;

/** Requires admin permission on all keys. */
export function Requests() {
  const { value, problem } = useAnswer("/v1/admin/requests", 5000);
  const threshold = duration(value?.slowRequestMs);
  return htm`<${Section} title="Errors" end="last hour">
      ${missingNotice(value)}
      <${ShortListing} problem=${problem} rows=${value?.failures} columns=${failureColumns}
        nameOf=${({ operation, status, code }) => `${operation} ${status} ${code}`}
        empty=${remark("No request has failed.")} />
    <//>
    <${Section} title="Slow requests" end=${value && `${threshold} or longer, last hour`}>
      <${SlowListing} problem=${problem} rows=${value?.slow} />
    <//>`;
}

const rate = (perSecond) => perSecond < 10 ? perSecond.toFixed(1) : count(perSecond);
const nameColumn = (title, hrefOf) => ({
  title,
  kind: "request",
  show: (row) => htm`<code>${link(showKey(nameOf(row)), hrefOf(nameOf(row)))}</code>`,
});
const keyColumn = nameColumn("Key", (name) => linkTo("keys", name));
const rateColumn = figures("Requests/s", ({ perSecond }) => rate(perSecond));
const hotColumns = [keyColumn, figures("Shard", ({ shard }) => shard, "soft"), rateColumn];
const prefixColumns = [
  nameColumn("Prefix", (prefix) => linkTo("query", "", { prefix })),
  rateColumn,
];
const contendedColumns = [
  keyColumn,
  figures("Failed checks/s", (key) => rate(key.failedChecksPerSecond)),
  figures("Lock waits/s", (key) => rate(key.lockWaitsPerSecond)),
];

const hotCountMax = 100;
const useHotKeys = () => useAnswer(`/v1/hot?limit=${hotCountMax}`, 5000);

const HotListing = ({ rows, ...rest }) => htm`
    <${ShortListing} rows=${rows} nameOf=${nameOf} ...${rest} />
    ${rows?.length === hotCountMax && remark(`Only the first ${hotCountMax} are listed.`)}`;

/** The contended keys of some shards, by their IDs. */
export function ContendedKeys({ shardIds }) {
  const { value, problem } = useHotKeys();
  const rows = shardIds && value?.contended.filter(({ shard }) => shardIds.includes(shard));
  return htm`<${HotListing} problem=${problem} rows=${rows} columns=${contendedColumns} />`;
}

/** The node leaves out the keys that the token may not read. */
export function HotKeys() {
  const { value, problem } = useHotKeys();
  const section = (title, rows, columns) =>
    rows?.length > 0 && htm`<${Section} title=${title}>
      <${HotListing} rows=${rows} columns=${columns} />
    <//>`;
  return htm`<${Section} title="Hot keys" end="last 30 s, sampled">
      ${value?.isCut && htm`<p class="soft small">Filtered by token permissions</p>`}
      <${HotListing} problem=${problem} rows=${value?.keys} columns=${hotColumns}
        empty=${remark("No key stands out.")} />
    <//>
    ${section("Hot prefixes", value?.prefixes, prefixColumns)}
    ${section("Contended keys", value?.contended, contendedColumns)}`;
}
