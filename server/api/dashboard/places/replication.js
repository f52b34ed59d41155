/**
 * Links to other clusters, their lag, and unresolved conflicts.
 *
 * @module
 */
import { queryOf } from "../core/ask.js";
import { cliCommand } from "../core/commands.js";
import { nameOf, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { may } from "../core/rights.js";
import { htm } from "../core/view.js";
import { bytes, count, duration, many, percent } from "../core/words.js";
import { Command, Credentials } from "../parts/command.js";
import { Conflict } from "../parts/conflicts.js";
import { Headline, Section } from "../parts/heading.js";
import { Pages } from "../parts/listing.js";
import { figures, Table } from "../parts/table.js";

const pageSize = 10;
const directions = { both: "two-way", in: "inbound", out: "outbound" };

const showState = (
  { state, copies, detail, reason, firstCopy },
) => htm`<i class=${`dot ${
  !firstCopy && (state === "running" || state === "copying") ? "" : "warning"
}`} />${state}
    ${copies.map(({ direction, progress }) => `, ${percent(progress)} ${directions[direction]}`)}
    <div class="soft small">${detail ?? reason}</div>
    ${
      firstCopy &&
      htm`<div class="small">First copy incomplete: this cluster serves no data yet</div>`
    }`;

const showReceived = ({ direction, receivedUpTo }) => {
  if (receivedUpTo) {
    return htm`<span title=${receivedUpTo}>${new Date(receivedUpTo).toLocaleString()}</span>`;
  }
  return direction === "out" ? "" : "copy incomplete";
};

const linkColumns = [
  { title: "Cluster", show: ({ name, url }) => htm`<b title=${url}>${name}</b>` },
  { title: "State", show: showState },
  { title: "Direction", kind: "wide", show: ({ direction }) => directions[direction] },
  {
    title: "Keys",
    kind: "wide",
    show: ({ prefixes }) => prefixes.map(nameOf).map(showKey).join(", ") || "all keys",
  },
  figures("Lag", ({ lagMs }) => duration(lagMs)),
  figures(
    "Backlog",
    (link) => `${many(link.waitingKeys, "key")}, ${bytes(link.waitingBytes)}`,
    "wide",
  ),
  figures("Received up to", showReceived, "wide"),
  figures("Conflicts", ({ conflicts }) => count(conflicts)),
];

function Links({ isStandby, say }) {
  const { value, problem } = useAnswer("/v1/admin/links", 2000);
  return htm`<${Section} title="Links" end=${value?.name && `This cluster is ${value.name}`}>
    ${problem && htm`<p class="notice">${problem.message}</p>`}
    ${
      value && (value.links.length > 0
        ? htm`<${Table} columns=${linkColumns} rows=${value.links} nameOf=${({ name }) => name} />`
        : isStandby
        ? htm`<p class="soft">There are no links. A standby can add one after its promotion.</p>`
        : htm`<p class="soft">There are no links. To replicate with another cluster, run:</p>
        <${Command} say=${say} text=${
          cliCommand("link add west https://west.example:4512 --as east")
        } />
        <${Credentials} />`)
    }
  <//>`;
}

export function Replication({ place, who, isAdmin, overview, say }) {
  const key = place.rest || undefined, { cursor } = place.query;
  const consistency = overview.canWrite ? undefined : "eventual";
  const query = queryOf({ key, cursor, limit: pageSize, consistency });
  const { value, problem, refresh } = useAnswer(`/v1/conflicts?${query}`, 5000);
  const end = key && htm`<a class="link" href="#/replication">All conflicts</a>`;
  return htm`
    <${Headline} title="Replication">
      When linked clusters write the same key concurrently, one write wins and the other is kept for review.
    <//>
    <div class="stack">
      ${isAdmin && htm`<${Links} isStandby=${Boolean(overview.standby)} say=${say} />`}
      <${Section} title=${key ? `Conflicts on ${showKey(key)}` : "Conflicts"} end=${end}>
        ${problem && htm`<p class="notice">${problem.message}</p>`}
        ${
          value?.conflicts.length === 0 && htm`<p
          class="soft">No ${cursor && "more "}unresolved conflicts.</p>`
        }
        ${
          value?.conflicts.map((
            conflict,
            at,
          ) => htm`<${Conflict} key=${conflict.id} conflict=${conflict} number=${at + 1}
            refresh=${refresh}
            isReadOnly=${Boolean(overview.standby) || !may(who, "write", nameOf(conflict))} />`)
        }
        <${Pages} things="conflicts" cursor=${cursor} next=${value?.cursor}
          to=${(cursor) => linkTo("replication", key, { cursor })} />
      <//>
    </div>`;
}
