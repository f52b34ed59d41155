// @ts-check
/**
 * The headers and cells of `ankylo export --columns` and of the dashboard's CSV, and their conversion back.
 * It is JavaScript because browsers load it too, as part of the dashboard.
 *
 * Text, objects and arrays are quoted, and numbers and booleans are not. An apostrophe guards text
 * that a spreadsheet would evaluate, or that an import would read as an object or array. Text that
 * already looks guarded gets another one, so that removing the guards is exact.
 *
 * @module
 */

/** A spreadsheet that splits at semicolons or tabs also starts cells inside our quoted ones. */
const cellStart = /^(?=['"\s]*[-=+@－＝＋＠]|'*[\t\r\n])|(?<=[;\t\r\n])(?=['" ]*[-=+@－＝＋＠])/g;
const guard = /^'(?=['"\s]*[-=+@－＝＋＠]|'*[\t\r\n])|(?<=[;\t\r\n])'(?=['" ]*[-=+@－＝＋＠])/g;
const segmentPattern = /("(?:[^"\\]|\\.)*"|[^.]*)\./gy;
const segmentCountMax = 32;

/** @param {string} text @returns {string} */
export function guardFormulas(text) {
  return text.replace(cellStart, "'");
}

/** @param {string} cell @returns {string} */
export function unguardFormulas(cell) {
  return cell.includes("'") ? cell.replace(guard, "") : cell;
}

/**
 * Marks a string that is the JSON of an object or array. Apply it before `guardFormulas`.
 *
 * @param {string} text
 * @returns {string}
 */
export function guardJson(text) {
  return isCollection(text.replace(/^'+/, "")) ? `'${text}` : text;
}

/** @param {string} text @returns {boolean} */
export function isCollection(text) {
  return (text[0] === "{" || text[0] === "[") && parsedJson(text) !== undefined;
}

/**
 * Returns the names in a field path. Unlike a query, it needs quotes only around names with dots.
 *
 * @param {string} path
 * @returns {string[]}
 */
export function pathSegments(path) {
  return Array.from(`${path}.`.matchAll(segmentPattern), ([, name]) => {
    const unquoted = name[0] === '"' ? parsedJson(name) : undefined;
    return typeof unquoted === "string" ? unquoted : name;
  });
}

/**
 * Returns the names in a header. Prose such as "No. of items" is one name.
 *
 * @param {string} header
 * @returns {string[]}
 */
export function headerSegments(header) {
  const written = Array.from(`${header}.`.matchAll(segmentPattern), ([, name]) => name);
  const isPath = written.length <= segmentCountMax &&
    written.every((name) => name !== "" && name === name.trim());
  return isPath ? pathSegments(header) : [header];
}

/**
 * Returns the header for a field path. It has quotes only if an import would misread it without them.
 *
 * @param {string} path
 * @returns {string}
 */
export function headerOf(path) {
  const names = pathSegments(path), plain = names.join(".");
  const isClear = plain !== "" && plain === plain.trim() && !/^\((?:key|value)\)$/.test(plain) &&
    JSON.stringify(headerSegments(plain)) === JSON.stringify(names);
  if (isClear) return plain;
  return names.map((name) => /^\w+$/.test(name) ? name : JSON.stringify(name)).join(".");
}

/** @param {string} text @returns {unknown} */
function parsedJson(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
