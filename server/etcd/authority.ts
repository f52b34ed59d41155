/**
 * Repairs the `:authority` of etcd 3.4's Go client, which sends the endpoint's whole URL in maintenance calls.
 * `Deno.serve` resets such a stream, and would then also reject every later one that refers to the stored field.
 *
 * The `://` becomes `x--`. Both have the same length as text and in HPACK's Huffman code (RFC 7541), so the field is
 * changed in place and both sides' tables keep their sizes.
 *
 * @module
 */

const codes = { h: "100111", t: "01001", p: "101011", s: "01000", ":": "1011100", "/": "011000" };
const replacement = "1111001" + "010110" + "010110";
const schemes = ["http://", "https://"].map((scheme) =>
  [...scheme].map((letter) => codes[letter as keyof typeof codes]).join("")
);
const prefixSizeBytes = 6;
/** The number of pseudo-header fields in a request, which come first. */
const fieldCountMax = 4;
/** A literal field whose name is `:authority`, with and without indexing. */
const authorityBytes: readonly number[] = [0x41, 0x01];

/** Rewrites the header block [start, end) of some bytes. It stops at anything unusual, which the server judges. */
export function repairAuthority(bytes: Uint8Array, start: number, end: number): void {
  for (let at = start, count = 0; at + 1 < end && count < fieldCountMax; count++) {
    const first = bytes[at++];
    // An indexed field has one byte, unless all bits of its index are set.
    if (first === 0xff) return;
    if (first >= 0x80) continue;
    const nameIndex = first & ~0x40;
    const length = bytes[at] & 0x7f;
    if (nameIndex < 1 || nameIndex > 7 || length === 0x7f || at + 1 + length > end) return;
    const isHuffman = bytes[at++] >= 0x80;
    if (!authorityBytes.includes(first)) at += length;
    else return isHuffman && length >= prefixSizeBytes ? repairValue(bytes, at) : undefined;
  }
}

function repairValue(bytes: Uint8Array, start: number): void {
  const prefix = bytes.subarray(start, start + prefixSizeBytes);
  const bits = Array.from(prefix, (byte) => byte.toString(2).padStart(8, "0")).join("");
  const scheme = schemes.find((one) => bits.startsWith(one));
  if (scheme === undefined) return;
  const repaired = scheme.slice(0, -replacement.length) + replacement + bits.slice(scheme.length);
  for (let at = 0; at < prefix.length; at++) {
    prefix[at] = parseInt(repaired.slice(8 * at, 8 * at + 8), 2);
  }
}
