/**
 * Decodes the Huffman code of HPACK (RFC 7541, appendix B).
 *
 * @module
 */
import { latin1Decode } from "../../../storage/env/mod.ts";
import { ConnectionError } from "./frames.ts";

/** The Huffman code is canonical, so the lengths define it. Each letter is a length: a is 5 bits, z is 30. */
const codeLengths = "isxxxxxxxtzxxzxxxxxxxxzxxxxxxxxx" + "bffhibdgffdgdbbbaaabbbbbbbcdkbhf" +
  "ibccccccccccccccccccccccdcdioijb" + "kabababbbaccbbbabcbaabccccckgjix" +
  "prpprrrsrssssststtrstssssqrsrsst" + "rqprrssqsrrtqrssqqrqsrssprrrsrrs" +
  "vvporsruvvvwwvtuoqvwwvwtqqvvxwww" + "ptpqrqqsrruuttvsvwvvwwwwwxwwwwwv" + "z";
const endOfString = 256;
/** Two slots per node: the next node for a 0 and a 1, or the complement of a symbol. */
const tree = buildTree();
const codeBitsMin = 5;
const scratch = new Uint8Array(1_024);

/** Returns the text in [start, end), one character for each byte. @throws {ConnectionError} */
export function decodeHuffman(bytes: Uint8Array, start: number, end: number): string {
  const countMax = Math.ceil((end - start) * 8 / codeBitsMin);
  const out = countMax <= scratch.length ? scratch : new Uint8Array(countMax);
  let count = 0;
  let node = 0;
  let pendingBits = 0;
  for (let at = start; at < end; at++) {
    for (let byte = bytes[at], bit = 7; bit >= 0; bit--) {
      node = tree[2 * node + (byte >> bit & 1)];
      pendingBits++;
      if (node >= 0) continue;
      if (~node === endOfString) throw new ConnectionError("compression", "a string contains EOS");
      out[count++] = ~node;
      node = pendingBits = 0;
    }
  }
  const padding = (1 << pendingBits) - 1;
  if (pendingBits > 7 || (bytes[end - 1] & padding) !== padding) {
    throw new ConnectionError("compression", "a string has invalid padding");
  }
  return latin1Decode(out, 0, count);
}

function buildTree(): Int16Array {
  const lengthOf = (symbol: number): number => codeLengths.charCodeAt(symbol) - 92;
  const symbols = Array.from(codeLengths, (_, symbol) => symbol)
    .sort((left, right) => lengthOf(left) - lengthOf(right) || left - right);
  const nodes = new Int16Array(512);
  let [code, length, nodeCount] = [0, 5, 1];
  for (const symbol of symbols) {
    code *= 2 ** (lengthOf(symbol) - length);
    length = lengthOf(symbol);
    let node = 0;
    for (let bit = length - 1; bit > 0; bit--) {
      node = nodes[2 * node + (code >>> bit & 1)] ||= nodeCount++;
    }
    nodes[2 * node + (code++ & 1)] = ~symbol;
  }
  return nodes;
}
