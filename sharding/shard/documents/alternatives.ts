/**
 * Splits a condition in parentheses, such as `(a=1 and b=2 or c=3)`. Checks in the log depend on it: never change it.
 *
 * @module
 */

const tokenPattern = /"(?:[^"\\]|\\.)*"|["()]| (?:and|or) /gis;

/** Returns the texts of the conditions of each alternative; undefined if a quote or a parenthesis has no partner. */
export function splitAlternatives(text: string): string[][] | undefined {
  if (!text.endsWith(")")) return undefined;
  const inner = text.slice(1, -1);
  const alternatives: string[][] = [[]];
  let start = 0;
  let depth = 0;
  for (const { 0: token, index } of inner.matchAll(tokenPattern)) {
    if (token === "(") depth++;
    else if (token === '"' || (token === ")" && --depth < 0)) return undefined;
    if (token[0] !== " " || depth > 0) continue;
    alternatives[alternatives.length - 1].push(inner.slice(start, index).trim());
    if (token.length === " or ".length) alternatives.push([]);
    start = index + token.length;
  }
  alternatives[alternatives.length - 1].push(inner.slice(start).trim());
  return depth === 0 ? alternatives : undefined;
}
