/**
 * Converts between stored text and a text area, which normalizes all line endings to LF.
 *
 * @module
 */
import { isJson, splitLines } from "./changes.js";
import { compareLines } from "./diff.js";

export const toEditor = (stored) => splitLines(stored).join("\n");

/** Restores the BOM and each existing line's ending. A new line gets the ending of its neighbor. */
export function fromEditor(text, stored) {
  const before = splitLines(stored), after = text.split("\n");
  const endings = stored.match(/\r\n?|\n/g) ?? ["\n"];
  const shorter = Math.min(before.length, after.length);
  let head = 0, tail = 0;
  while (head < shorter && before[head] === after[head]) head++;
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  const middle = (lines) => lines.slice(head, lines.length - tail);
  const same = (count) => Array(count).fill({ change: "same" });
  const changes = [...same(head), ...compareLines(middle(before), middle(after)), ...same(tail)];
  // For each line, the index of the stored line that it equals or replaces.
  const sources = [];
  let next = 0, replaced = 0;
  for (const { change } of changes) {
    if (change === "added") sources.push(Math.min(replaced++, next));
    else if (change === "removed") next++;
    else {
      sources.push(next++);
      replaced = next;
    }
  }
  let ending = "";
  const lines = after.map((line, at) => {
    const wanted = at === after.length - 1 ? "" : endings[sources[at]] ?? endings.at(-1);
    // CR followed by LF would read as a single line ending.
    ending = ending === "\r" && line === "" && wanted === "\n" ? "\r" : wanted;
    return line + ending;
  });
  return (stored.startsWith("\ufeff") ? "\ufeff" : "") + lines.join("");
}

/** Returns the reason why text cannot be stored under a content type, or undefined if it can. */
export function findMismatch(text, contentType) {
  const charset = /;\s*charset="?([\w-]+)/i.exec(contentType)?.[1] ?? "utf-8";
  if (!/^utf-?8$/i.test(charset) && /\P{ASCII}/u.test(text)) {
    return `The content type declares ${charset}, but the editor writes UTF-8. Use only ASCII characters.`;
  }
  try {
    if (isJson({ contentType })) JSON.parse(text.replace(/^\ufeff/, ""));
    return undefined;
  } catch (failure) {
    return `Invalid JSON: ${failure.message}`;
  }
}

/** Indents valid JSON. It changes only whitespace, so digits, escapes and field order are preserved. */
export function indentJson(text) {
  let depth = 0;
  const newLine = (step) => `\n${"  ".repeat(depth += step)}`;
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/g, (token) => {
    if (token === "[" || token === "{") return token + newLine(1);
    if (token === "]" || token === "}") return newLine(-1) + token;
    if (token === ",") return token + newLine(0);
    if (token === ":") return ": ";
    return token[0] === '"' ? token : token.replace(/\s/g, "");
  });
}
