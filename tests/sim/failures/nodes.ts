/**
 * Whole nodes on a {@linkcode Machine}, and a sequence of writes whose result is known after each one.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import type { Mutation } from "../../../server/node/mod.ts";
import { Node } from "../../../server/node/node.ts";
import type { NodeConfig } from "../../../server/node/node_config.ts";
import { type Deadline, latin1Bytes, silentLogger } from "../../../storage/env/mod.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { identity, transaction } from "../../support/sharding/entry_building.ts";
import { tinyTree } from "../node/single_node.ts";
import type { Machine } from "./machine.ts";

/** The commit version of each acknowledged write. */
export interface WriteFacts {
  readonly versions: number[];
}

/** Opens a node in the directory of its name. */
export function openNode(
  machine: Machine,
  { nodeName = "main", ...config }: Partial<NodeConfig> = {},
): Promise<Node> {
  const { disk, clock, onFatal, random } = machine;
  return Node.open({
    ...{ disk, clock, onFatal, nodeName, random: random.fork(`${random.fraction()}`) },
    logger: silentLogger,
    dataDirectory: `/${nodeName}`,
    executor: new InlineCompactionExecutor({ disk, clock }),
    options: {
      retentionMs: 20,
      sampleLookMs: 0,
      handOverMs: 0,
      raft: { followerKeptMs: 0 },
      tree: { ...tinyTree, memtableSizeBytesMax: 16_384 },
      log: { segmentSizeBytes: 4_096, logSizeBytesMax: 16_384, frameSizeBytesMax: 2_048 },
    },
    ...config,
  });
}

export function deadline({ clock }: Machine): Deadline {
  return { deadlineMs: clock.monotonicMs() + 20_000 };
}

/** Commits the writes up to a number. Each adds a key, deletes an older one, and increments a counter. */
export async function writeThrough(
  machine: Machine,
  { node, versions, last }: WriteFacts & { readonly node: Node; readonly last: number },
): Promise<void> {
  for (let number = versions.length + 1; number <= last; number++) {
    const value = { bytes: latin1Bytes(textOf(number)), contentType: "text/plain" };
    const mutations: Mutation[] = [
      { op: "set", key: `k${number}`, value },
      { op: "delete", key: `k${number / 2}` },
      { op: "add", key: "count", operand: 1 },
    ];
    await machine.step(async () => {
      const options = { ...deadline(machine), request: identity(number, 0) };
      const result = await node.database.run(transaction({ mutations }), options);
      ok(result.outcome === "committed", result.outcome);
      versions.push(result.version);
    });
  }
}

/** Checks that the values are the result of the first writes, and returns their number. */
export function countWrites(
  values: Iterable<readonly [string, { readonly bytes: Uint8Array }]>,
): number {
  const { count = "0", ...found } = Object.fromEntries(
    Array.from(values, ([key, { bytes }]) => [key, new TextDecoder().decode(bytes)]),
  );
  const expected: Record<string, string> = {};
  for (let number = 1; number <= Number(count); number++) {
    expected[`k${number}`] = textOf(number);
    delete expected[`k${number / 2}`];
  }
  deepEqual(found, expected);
  return Number(count);
}

/** Checks that a node has intact files, every acknowledged write, and at most the one in progress beyond them. */
export async function checkNode(
  machine: Machine,
  { node, versions }: WriteFacts & { readonly node: Node },
): Promise<void> {
  const { entries } = await node.database.scan({}, { ...deadline(machine), limit: 100 });
  const count = countWrites(entries.map((entry) => [entry.key, entry]));
  ok([0, 1].includes(count - versions.length), `${count} of ${versions.length} writes are there`);
  deepEqual((await node.check()).problems, []);
}

function textOf(number: number): string {
  return `${number}`.repeat(60);
}
