/**
 * Runs an event on a new fixture, and compares the results with its row of the table.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { inspect, isDeepStrictEqual } from "node:util";
import { type Expectation, expectedState, isApplicable } from "./cells.ts";
import { type EventName, events } from "./events.ts";
import { createFixture, indexPath } from "./fixture.ts";
import { isJob, kinds } from "./kinds.ts";
import { Nodes, type TestNode } from "./nodes.ts";
import { observe } from "./observe.ts";
import { Scene, type Source, type Way } from "./scene.ts";
import { table } from "./table.ts";

/** Owns the nodes that events share. */
export class Runner {
  readonly #nodes = new Nodes();
  readonly #shared = new Map<Source, TestNode>();
  readonly #shardCount: number;
  #runCount = 0;

  /** @param shardCount That of the shared nodes. Private ones have one shard. */
  constructor(shardCount: number) {
    this.#shardCount = shardCount;
  }

  /** Causes an event in one way. @throws If any cell differs; the message lists them all. */
  async check(name: EventName, way: Way): Promise<void> {
    const { form = "document" } = events[name];
    const { source = "shared", isKvConnect = false } = way;
    const cells = new Map(kinds.flatMap((kind) => {
      const cell = table[name][kind];
      const isReachable = !isKvConnect || !isJob(kind);
      return isReachable && isApplicable<Expectation>(cell) ? [[kind, cell] as const] : [];
    }));
    await using nodes = new Nodes();
    const node = await this.#nodeFor(source, nodes);
    const options = { name: `run${++this.#runCount}`, form, hasTupleKeys: isKvConnect };
    const fixture = await createFixture(node.root, options);
    const scene = new Scene(fixture, { node, nodes, kinds: [...cells.keys()] });
    await way(scene);
    const states = await observe(scene.observed.root, fixture);
    // A cluster can have only so many indexes.
    if (this.#shared.has(source)) {
      await node.root.http(`DELETE ${indexPath(fixture.items.indexed)}`);
    }

    const differences: string[] = [];
    for (const [kind, cell] of cells) {
      const { errors = [], notices = [] } = scene.outcomes.get(kind) ?? {};
      const expected = { ...expectedState(cell, { kind, form }), error: cell.error };
      const [error, ...others] = errors;
      const found = { ...states.get(kind), error: others.length === 0 ? error : [...errors] };
      for (const part of Object.keys(expected) as (keyof typeof expected)[]) {
        if (isDeepStrictEqual(found[part], expected[part])) continue;
        differences.push(
          `${kind}: ${part} is ${inspect(found[part])}, expected ${inspect(expected[part])}`,
        );
      }
      const told = notices.join("\n").trim();
      if (cell.notice?.test(told) === false) {
        differences.push(`${kind}: the notices ${inspect(told)} do not match ${cell.notice}`);
      }
    }
    equal(differences.length, 0, `\n${differences.join("\n")}`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#nodes[Symbol.asyncDispose]();
  }

  async #nodeFor(source: Source, own: Nodes): Promise<TestNode> {
    const isPrivate = source.startsWith("private");
    const nodes = isPrivate ? own : this.#nodes;
    const node = this.#shared.get(source) ?? await nodes.start({
      shards: String(isPrivate ? 1 : this.#shardCount),
      ...source === "etcd" && { etcdListen: "127.0.0.1:0" },
      ...source.endsWith("archived") && { archive: `file://${nodes.newPath()}` },
    });
    if (!isPrivate) this.#shared.set(source, node);
    return node;
  }
}
