/**
 * What keeps old versions from VACUUM, on all nodes.
 *
 * @module
 */
import { serverNow } from "../core/ask.js";
import { useAnswer } from "../core/live.js";
import { groupHolders } from "../core/pins.js";
import { linkTo } from "../core/place.js";
import { htm } from "../core/view.js";
import { ago, count, list, many } from "../core/words.js";
import { Action } from "./action.js";
import { Section } from "./heading.js";
import { figures, Table } from "./table.js";

const holderWords = {
  export: "Export",
  watch: "Watch",
  backup: "Backup",
  link: "Link",
  copy: "Shard copy",
  cursor: "List cursor",
  stream: "Stream",
  read: "Read",
  retention: "Default retention",
  rule: "Retention rule",
};

/** The kinds of pins that clients hold, and that Activity therefore lists. */
const clientKinds = ["export", "watch", "cursor", "stream", "read"];

const wordOf = ({ kind }) => holderWords[kind] ?? kind;
const ownersOf = (holders) => list([...new Set(holders.map(({ owner }) => owner))], 2);

function showWho({ holders }) {
  const owners = ownersOf(holders);
  return htm`<b>${wordOf(holders[0])}</b>${holders.length > 1 && ` × ${count(holders.length)}`}
    ${owners && htm` <span class="soft">of ${owners}</span>`}`;
}

/** A pin may have ended by itself, or through a request whose response was lost. */
async function release(send, holders) {
  for (const { id } of holders) {
    await send("/v1/admin/vacuum", { json: { release: id } }).catch((problem) => {
      if (problem.code !== "not_found") throw problem;
    });
  }
}

function Remedies({ holders, blocks, refresh }) {
  const [{ kind, node, age }] = holders;
  if (age === null) return null;
  const what = `${many(holders.length, "pin")} of ${ownersOf(holders)} on ${node}`;
  const run = async (send) => {
    await release(send, holders).finally(refresh);
    return `Released ${what}`;
  };
  return htm`<span class="remedies">
    ${
      clientKinds.includes(kind) &&
      htm`<a class="link" href=${linkTo("activity", "", { node })}>Running requests</a>`
    }
    ${
      blocks !== "no" && htm`<${Action} run=${run}
      question=${`Release ${what}? Whatever reads from a released pin fails.`}>Release<//>`
    }
  </span>`;
}

export function Holders() {
  const { value, refresh } = useAnswer("/v1/admin/holders", 5_000);
  const clients = value?.holders.filter(({ kind, owner }) => owner && clientKinds.includes(kind));
  const owners = [...new Set(clients?.map(({ owner }) => owner))].slice(0, 100).sort();
  const query = new URLSearchParams(owners.map((owner) => ["only", owner]));
  const { value: issued } = useAnswer(query.size > 0 ? `/v1/admin/tokens?${query}` : null, 30_000);
  if (value === undefined) return null;
  const { missingNodes } = value;
  // A client's pin has the ID of its token, and the other pages show the name.
  const names = new Map(issued?.tokens.map(({ id, name }) => [id, name]));
  const holders = value.holders.map((one) => ({
    ...one,
    owner: names.get(one.owner) ?? one.owner,
  }));
  const showBlocking = ({ blocks }) =>
    blocks === "yes" ? htm`<b>yes</b>` : htm`<span class="soft">${blocks}</span>`;
  const columns = [
    { title: "Pinned by", kind: "owners", show: showWho },
    { title: "Node", kind: "wide", show: ({ holders }) => holders[0].node ?? "all" },
    figures("Oldest version", ({ holders }) => ago(holders[0].time, serverNow())),
    figures("Blocks VACUUM", showBlocking),
    figures("Actions", (group) => htm`<${Remedies} ...${group} refresh=${refresh} />`),
  ];
  return htm`<${Section} title="Snapshot pins">
    <${Table} columns=${columns} rows=${groupHolders(holders)} />
    ${
      missingNodes && htm`<p class="notice">
      No response from ${missingNodes.join(", ")}: pins there are not listed.
    </p>`
    }
  <//>`;
}
