/**
 * A large data directory that benchmarks write once and clone by hard links.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { existsSync } from "node:fs";
import { openNode } from "./node_in_process.ts";

/** The size of each value. */
export const documentSizeBytes = 1_000;
/** The number of distinct values in the field `group`. */
export const groupCount = 1_000;

const writerCount = 1_000;
const encoder = new TextEncoder();

export function documentKey(number: number): string {
  return `k/${String(number).padStart(10, "0")}`;
}

/** Writes JSON documents in key order, unless the directory exists. Its node is named `bench`. */
export async function prepareFolder(directory: string, keyCount: number): Promise<void> {
  if (existsSync(directory)) return;
  const partial = `${directory}.partial`;
  if (existsSync(partial)) Deno.removeSync(partial, { recursive: true });
  const noise = encoder.encode(crypto.getRandomValues(new Uint8Array(65_536)).toBase64());
  const tail = encoder.encode('"}');
  const node = await openNode(partial);
  let next = 0;
  const write = async () => {
    const bytes = new Uint8Array(documentSizeBytes);
    const value = { bytes, contentType: "application/json" };
    while (next < keyCount) {
      const number = next++;
      const start = number * 1_009 % (noise.length - bytes.length);
      bytes.set(noise.subarray(start, start + bytes.length));
      encoder.encodeInto(`{"group":${number % groupCount},"text":"`, bytes);
      bytes.set(tail, bytes.length - tail.length);
      const { outcome } = await node.database.run(
        { kind: "put", key: documentKey(number), value },
        { deadlineMs: performance.now() + 600_000 },
      );
      equal(outcome, "committed");
    }
  };
  await Promise.all(Array.from({ length: writerCount }, write)).finally(() => node.close());
  Deno.renameSync(partial, directory);
}

/** Copies the directory of a stopped node. Tables are immutable, so they are linked. */
export function cloneFolder(source: string, target: string): void {
  Deno.mkdirSync(target, { recursive: true });
  for (const { name, isDirectory } of Deno.readDirSync(source)) {
    const copy = isDirectory
      ? cloneFolder
      : name.endsWith(".sst")
      ? Deno.linkSync
      : Deno.copyFileSync;
    copy(`${source}/${name}`, `${target}/${name}`);
  }
}
