/**
 * The rights in an answer of `GET /v1/token`. The node decides: they only spare it questions that it would refuse.
 *
 * @module
 */
import { bytesOf } from "./key_names.js";

const levels = ["read", "write", "admin"];

/** A prefix may end within a character, so all is compared by bytes. */
const prefixesOf = ({ rights }, level) =>
  rights.filter(({ can }) => levels.indexOf(can) >= levels.indexOf(level))
    .map(({ prefix, prefixBase64 }) => prefix === undefined ? atob(prefixBase64) : bytesOf(prefix));

/** Tells if a token may use a key so. The empty key stands for all. */
export const may = (who, level, key) =>
  prefixesOf(who, level).some((prefix) => bytesOf(key).startsWith(prefix));

/** Tells if a token may use any key that begins so. */
export const maySome = (who, level, start = "") =>
  may(who, level, start) ||
  prefixesOf(who, level).some((prefix) => prefix.startsWith(bytesOf(start)));

/** The rights in words: `write on shop/, read on all keys`. */
export const rightsInWords = ({ rights }) =>
  rights.map(({ can, prefix, prefixBase64 }) =>
    `${can} on ${(prefix ?? prefixBase64) || "all keys"}`
  ).join(", ");
