/**
 * The locks under a prefix, with their holders and waiters. `client/locks/lock_queue.ts` defines the waiters' keys.
 *
 * @module
 */
import { queryOf, serverNow } from "../core/ask.js";
import { bytesOf, decodeName, encodeName, nameOf, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { go, linkTo } from "../core/place.js";
import { maySome } from "../core/rights.js";
import { htm } from "../core/view.js";
import { duration, visible } from "../core/words.js";
import { Section } from "./heading.js";
import { FirstItems, link, Listing, Pages, remark, Search } from "./listing.js";
import { figures } from "./table.js";

const keyCountMax = 1_000;

/** Groups entries by lock, and skips all other keys. Between two holders, a lock has only waiters. */
function locksOf(entries) {
  const locks = new Map();
  for (const entry of entries) {
    const { value, expiresAt } = entry, key = nameOf(entry);
    const found = typeof value === "string" &&
      /^(?:held(?: by (.+))?|waiting(?:: (.+))?)$/s.exec(value);
    if (!found || !expiresAt) continue;
    const id = /^(.*)\/waiting\{\1\}\/\d{10}-\w+$/s.exec(key)?.[1] ?? key;
    const lock = locks.get(id) ?? { id, waiters: [] };
    const name = visible(found[1] ?? found[2] ?? "(unnamed)");
    if (id === key) Object.assign(lock, { holder: name, endsAt: Date.parse(expiresAt) });
    else lock.waiters.push(name);
    locks.set(id, lock);
  }
  return [...locks.values()];
}

export function Locks({ query, who }) {
  const { locks: prefix = "lock/", locksAfter } = query;
  const isReadable = maySome(who, "read", prefix);
  // A cursor would keep showing the snapshot of the first page.
  const start = locksAfter && `${decodeName(locksAfter)}\0`;
  const path = `/v1/kv?${queryOf({ prefix, start, limit: keyCountMax })}`;
  const { value, problem } = useAnswer(isReadable ? path : null, 2000);
  const lastKey = value?.cursor && nameOf(value.entries.at(-1));
  const holderOf = ({ id, holder }) =>
    holder ?? (start && bytesOf(id) < bytesOf(start) ? "(see the previous page)" : "(free)");
  const waitersOf = ({ id, waiters }) => {
    const mayHaveMore = lastKey && bytesOf(lastKey) < bytesOf(`${id}/waiting{${id}}0`);
    return htm`<${FirstItems} items=${waiters} noun="waiter" show=${(name) => name} />
      ${mayHaveMore ? "(see the next page)" : waiters.length === 0 && "none"}`;
  };
  const columns = [
    {
      title: "Lock",
      kind: "mono text",
      show: ({ id }) => link(showKey(id.slice(prefix.length) || id), linkTo("keys", id)),
    },
    { title: "Holder", kind: "text", show: holderOf },
    { title: "Waiters", kind: "text", show: waitersOf },
    figures(
      "Remaining",
      ({ endsAt }) => duration(endsAt && Math.max(0, endsAt - serverNow())),
      "wide",
    ),
  ];
  const find = (text) => go("workers", "", { ...query, locks: text.trim(), locksAfter: "" });
  const to = (key) => linkTo("workers", "", { ...query, locksAfter: encodeName(key) });
  const search = htm`<${Search} label="Prefix of locks" text=${prefix} find=${find} />`;
  return htm`<${Section} title="Locks" end=${search}>
    ${!isReadable && remark("The token cannot read this prefix.")}
    <${Listing} problem=${problem} rows=${value && locksOf(value.entries)} columns=${columns}
      empty=${
        remark(start || lastKey ? "This page of keys has no locks." : "No locks are held.")
      } />
    <${Pages} things="locks" cursor=${locksAfter} next=${lastKey} to=${to} />
  <//>`;
}
