/**
 * The locks under a prefix, with their holders and waiters. `client/locks/lock_queue.ts` defines the waiters' keys.
 *
 * @module
 */
import { submitting } from "../core/actions.js";
import { queryOf, serverNow } from "../core/ask.js";
import { useAnswer } from "../core/live.js";
import { go, linkTo } from "../core/place.js";
import { maySome } from "../core/rights.js";
import { htm } from "../core/view.js";
import { count, duration, list, visible } from "../core/words.js";
import { Section } from "./heading.js";
import { link, Listing, remark } from "./listing.js";
import { figures } from "./table.js";

const keyCountMax = 1_000;

/** Groups entries by lock. Between two holders, a lock has only waiters. */
function locksOf(entries) {
  const locks = new Map();
  for (const { key, value, expiresAt } of entries) {
    const found = /^(?:held(?: by (.+))?|waiting(?:: (.+))?)$/s.exec(value);
    if (!found || !key || !expiresAt) continue;
    const id = /^(.*)\/waiting\{\1\}\/\d{10}-\w+$/s.exec(key)?.[1] ?? key;
    const lock = locks.get(id) ?? { id, holder: "(free)", waiters: [] };
    const name = visible(found[1] ?? found[2] ?? "(unnamed)");
    if (id === key) Object.assign(lock, { holder: name, endsAt: Date.parse(expiresAt) });
    else lock.waiters.push(name);
    locks.set(id, lock);
  }
  return [...locks.values()];
}

export function Locks({ query, who }) {
  const { locks: prefix = "lock/" } = query;
  const isReadable = maySome(who, "read", prefix);
  const path = `/v1/kv?${queryOf({ prefix, limit: keyCountMax })}`;
  const { value, problem } = useAnswer(isReadable ? path : null, 2000);
  const columns = [
    {
      title: "Lock",
      kind: "mono text",
      show: ({ id }) => link(visible(id.slice(prefix.length) || id), linkTo("keys", id)),
    },
    { title: "Holder", kind: "text", show: ({ holder }) => holder },
    { title: "Waiters", kind: "text", show: ({ waiters }) => waiters[0] ? list(waiters) : "none" },
    figures(
      "Remaining",
      ({ endsAt }) => duration(endsAt && Math.max(0, endsAt - serverNow())),
      "wide",
    ),
  ];
  const change = submitting(({ target }) =>
    go("workers", "", { ...query, locks: target.elements.locks.value })
  );
  const form = htm`<form onSubmit=${change}>
    <input type="search" name="locks" class="mono" aria-label="Prefix of locks" key=${prefix}
      defaultValue=${prefix} />
  </form>`;
  return htm`<${Section} title="Locks" end=${form}>
    ${!isReadable && remark("The token cannot read this prefix.")}
    <${Listing} problem=${problem} rows=${value && locksOf(value.entries)} columns=${columns}
      empty=${remark("No locks are held.")} />
    ${value?.cursor && remark(`The first ${count(keyCountMax)} keys are shown. Narrow the prefix.`)}
  <//>`;
}
