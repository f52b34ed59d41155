/**
 * The token's leases, or all for an administrator, with their remaining time and keys.
 *
 * @module
 */
import { attempt } from "../core/actions.js";
import { ask, queryOf } from "../core/ask.js";
import { nameOf, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { maySome } from "../core/rights.js";
import { htm, useEffect, useState } from "../core/view.js";
import { duration, many, unknown } from "../core/words.js";
import { Section } from "./heading.js";
import { link, Listing, remark } from "./listing.js";
import { figures } from "./table.js";

/** Each row takes a request of its own. */
const pageSize = 10;
const keyCountShown = 3;

const keysOf = ({ keys, keysBase64 = [] }) =>
  keys && [...keys, ...keysBase64.map((keyBase64) => nameOf({ keyBase64 }))];

function Keys({ names }) {
  const [limit, setLimit] = useState(keyCountShown);
  const restCount = names.length - limit;
  return htm`${
    names.slice(0, limit).map((name) =>
      htm`<div>${link(showKey(name), linkTo("keys", name))}</div>`
    )
  }
    ${names.length === 0 && "none"}
    ${
      restCount > 0 && htm`<button onClick=${() => setLimit(limit + 100)}>
      ${many(restCount, "more key")}</button>`
    }`;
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

export function Leases({ query, who, isStandby, say }) {
  const { cursor } = query;
  const { value, problem, refresh } = useAnswer(
    `/v1/leases?${queryOf({ cursor, limit: pageSize })}`,
    5000,
  );
  const rows = useDetails(value?.leases);
  const revoke = ({ id }) =>
    confirm(`Revoke lease ${id} and delete its keys?`) && attempt(say, async () => {
      await ask(`/v1/leases/${id}`, { method: "DELETE" }).finally(refresh);
      return `Lease ${id} was revoked`;
    });
  const isReadOnly = isStandby || !maySome(who, "write");
  const columns = [
    { title: "Lease", kind: "mono text", show: ({ id }) => id },
    {
      title: "Keys",
      kind: "mono text",
      show: (lease) => lease.keys ? htm`<${Keys} names=${keysOf(lease)} />` : unknown,
    },
    figures("Remaining", ({ remainingMs }) => duration(remainingMs)),
    figures("TTL", ({ ttlMs }) => duration(ttlMs), "wide"),
    figures(
      "Action",
      (lease) => htm`<button disabled=${isReadOnly} onClick=${() => revoke(lease)}>Revoke</button>`,
    ),
  ];
  const page = (text, cursor) => link(text, linkTo("workers", "", { ...query, cursor }));
  return htm`<${Section} title="Leases" end=${cursor && page("First page", "")}>
    <${Listing} problem=${problem} rows=${rows} columns=${columns} empty=${remark("No leases.")} />
    ${value?.cursor && page("More leases", value.cursor)}
  <//>`;
}
