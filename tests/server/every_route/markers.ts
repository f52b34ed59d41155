/**
 * Words that identify the data of one area of the key space, and a search for them in any encoding.
 *
 * @module
 */
import { Buffer } from "node:buffer";

/** Each has the keys of one Deno KV database, `db/AREA/`. */
export const areas: readonly string[] = [..."abcdefg"];

/** Owns the keys directly before and after each area. */
export const border = "x";

/** Percent-encoding and JSON leave it unchanged. Every substring that the search uses names the area. */
export function markerOf(area: string): string {
  return `Planted${area}Marker${area}Word`;
}

/** A cursor may encode a key that is encoded already. */
const patterns: readonly (readonly [string, RegExp])[] = [...areas, border].map((area) => {
  const spellings = new Set(encodingsOf(markerOf(area)).flatMap(encodingsOf));
  return [area, new RegExp([...spellings].map(RegExp.escape).join("|"))];
});

/** Returns the areas whose markers occur in a text of one character per byte. */
export function areasIn(text: string): string[] {
  return patterns.filter(([, pattern]) => pattern.test(text)).map(([area]) => area);
}

function encodingsOf(text: string): string[] {
  const bytes = Buffer.from(text, "latin1");
  // Base64 depends on the offset, so these are the complete groups at each of the three.
  const groups = [0, 1, 2].map((start) =>
    bytes.subarray(start, bytes.length - (bytes.length - start) % 3)
  );
  return [
    text,
    [...text].join("\0"),
    bytes.join(),
    bytes.toString("hex"),
    bytes.toString("hex").toUpperCase(),
    ...groups.flatMap((group) => [group.toString("base64"), group.toString("base64url")]),
  ];
}
