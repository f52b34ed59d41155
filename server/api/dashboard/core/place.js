/**
 * The place that is shown, kept in the address behind `#`: every place, key and moment is a link, such
 * as `#/keys/settings/checkout?at=2026-12-17T13:52:07.000Z`.
 *
 * @module
 */
import { keyPath } from "./ask.js";
import { decodeName } from "./key_names.js";

/** All places, in the order of the rail. */
export const placeNames = [
  "overview",
  "keys",
  "query",
  "workers",
  "cluster",
  "replication",
  "storage",
  "backups",
  "activity",
];

/** Returns `{ name, rest, query }` of an address; `rest` is a key, a node or empty. */
export function readPlace(hash = location.hash) {
  const [path, search = ""] = hash.slice(2).split("?");
  const slash = path.indexOf("/");
  const name = slash < 0 ? path : path.slice(0, slash);
  const rest = slash < 0 ? "" : path.slice(slash + 1);
  return {
    name: placeNames.includes(name) ? name : "overview",
    rest: decodeName(rest),
    query: Object.fromEntries(new URLSearchParams(search)),
  };
}

/** Returns the address of a place. */
export function linkTo(name, rest = "", query = {}) {
  const search = new URLSearchParams(Object.entries(query).filter(([, value]) => value)).toString();
  return `#/${name}${rest ? `/${keyPath(rest)}` : ""}${search ? `?${search}` : ""}`;
}

/** Goes there; with `isSame` without a step for the browser's way back, as while a slider moves. */
export function go(name, rest, query, { isSame = false } = {}) {
  const link = linkTo(name, rest, query);
  if (link === location.hash) return;
  if (!isSame) {
    location.hash = link;
    return;
  }
  history.replaceState(null, "", link);
  dispatchEvent(new HashChangeEvent("hashchange"));
}
