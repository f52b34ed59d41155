/**
 * Parses booleans, for flags, settings and HTTP requests alike.
 *
 * @module
 */

/** Reads `true`, `yes`, `on`, `1` and their opposites in any case; `undefined` for any other text. */
export function parseBoolean(text: string): boolean | undefined {
  if (/^\s*(?:true|t|yes|y|on|1)\s*$/i.test(text)) return true;
  return /^\s*(?:false|f|no|n|off|0)\s*$/i.test(text) ? false : undefined;
}
