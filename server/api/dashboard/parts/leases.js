/**
 * The token's leases, or all for an administrator, with their remaining time and keys.
 *
 * @module
 */
import { ask, queryOf } from "../core/ask.js";
import { nameOf, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { maySome } from "../core/rights.js";
import { htm, useEffect, useState } from "../core/view.js";
import { duration, many, unknown } from "../core/words.js";
import { Action } from "./action.js";
import { Section } from "./heading.js";
import { FirstItems, link, Listing, Pages, remark } from "./listing.js";
import { figures } from "./table.js";

/** Each row takes a request of its own. */
const pageSize = 10;

const keysOf = ({ keys, keysBase64 = [] }) =>
  keys && [...keys, ...keysBase64.map((keyBase64) => nameOf({ keyBase64 }))];

function showKeys(lease) {
  const names = keysOf(lease);
  if (!names?.length) return names ? "none" : unknown;
  const show = (name) => link(showKey(name), linkTo("keys", name));
  return htm`<${FirstItems} items=${names} noun="key" show=${show} />`;
}

/** Needs no idempotency key: a retry finds no lease, which is the result that was asked for. */
async function revoke(send, id) {
  try {
    await send(`/v1/leases/${id}`, { method: "DELETE" });
    return `Lease ${id} was revoked`;
  } catch (problem) {
    if (problem.code !== "lease_not_found") throw problem;
    return `Lease ${id} was revoked or has expired`;
  }
}

/** Returns the listed leases with their details, once those have arrived. */
function useDetails(leases) {
  const [details, setDetails] = useState([]);
  useEffect(() => {
    let isCurrent = true;
    Promise.all((leases ?? []).map(({ id }) => ask(`/v1/leases/${id}`).catch(() => ({}))))
      .then((found) => isCurrent && setDetails(found));
    return () => isCurrent = false;
  }, [leases]);
  return leases?.map((lease) => details.find(({ id }) => id === lease.id) ?? lease);
}

export function Leases({ query, who, isStandby }) {
  const { cursor } = query;
  const { value, problem, refresh } = useAnswer(
    `/v1/leases?${queryOf({ cursor, limit: pageSize })}`,
    5000,
  );
  const rows = useDetails(value?.leases);
  const isReadOnly = isStandby || !maySome(who, "write");
  const button = (lease) => {
    const keys = lease.keys ? many(keysOf(lease).length, "key") : "keys";
    return htm`<${Action} disabled=${isReadOnly} question=${`Revoke lease ${lease.id} and delete its ${keys}?`}
      run=${(send) => revoke(send, lease.id).finally(refresh)}>Revoke<//>`;
  };
  const columns = [
    { title: "Lease", kind: "mono text", show: ({ id }) => id },
    { title: "Keys", kind: "mono text prose", show: showKeys },
    figures("Remaining", ({ remainingMs }) => duration(remainingMs)),
    figures("TTL", ({ ttlMs }) => duration(ttlMs), "wide"),
    figures("Action", button),
  ];
  return htm`<${Section} title="Leases">
    <${Listing} problem=${problem} rows=${rows} columns=${columns}
      empty=${remark(cursor ? "No more leases." : "No leases.")} />
    <${Pages} things="leases" cursor=${cursor} next=${value?.cursor}
      to=${(cursor) => linkTo("workers", "", { ...query, cursor })} />
  <//>`;
}
