/**
 * Measures one feature through several interfaces, at both sizes.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { SeededRandom } from "../../../storage/env/random_seeded.ts";
import { type MeteredClient, startClient } from "./clients.ts";
import { type Feature, interfacesOf, type Prepared } from "./feature.ts";
import { times } from "./data.ts";
import type { Interface } from "./interfaces.ts";
import type { Http } from "./http_calls.ts";
import { Nodes } from "./nodes.ts";
import { Scene } from "./scene.ts";
import type { Cell, Costs } from "./verdict.ts";

export interface MeasureOptions {
  readonly seed: number;
  readonly checkout: string;
  readonly directory: string;
}

type Round = "warm-up" | "small" | "large";

interface Run {
  readonly size: number;
  readonly round: Round;
}

/**
 * Runs every interface at the smaller size before any at the larger, so that the node holds little
 * data then. The node first warms up with as many runs as the feature has interfaces, however few are
 * chosen, because a colder node would cost more at the smaller size and lower the ratio.
 */
export async function measure(
  feature: Feature,
  chosen: readonly Interface[],
  options: MeasureOptions,
): Promise<Cell[]> {
  const cells = chosen.map((name) => ({
    feature: feature.name,
    interface: name,
    size: feature.sizes?.[name] ?? feature.size,
    costs: [] as Costs[],
    error: undefined as string | undefined,
  }));
  const isShared = feature.shares !== "nothing";
  await using shared = new Stage(feature, options);
  const warmUpCount = isShared && chosen.length > 0
    ? Math.ceil(interfacesOf(feature).length / chosen.length)
    : 0;
  for (const round of [...times(warmUpCount, (): Round => "warm-up"), "small", "large"] as const) {
    for (const cell of cells) {
      const size = cell.size * (round === "large" ? 10 : 1);
      if (cell.error !== undefined) continue;
      await using own = isShared ? undefined : new Stage(feature, options);
      try {
        cell.costs.push(await (own ?? shared).run(cell.interface, { size, round }));
      } catch (error) {
        cell.error = `at size ${size}: ${error}`;
      }
    }
  }
  return cells.map(({ costs, error, ...cell }) =>
    error === undefined
      ? { ...cell, small: costs[costs.length - 2], large: costs[costs.length - 1] }
      : { ...cell, error }
  );
}

/** The processes and data that several runs share. */
class Stage implements AsyncDisposable {
  readonly #feature: Feature;
  readonly #options: MeasureOptions;
  readonly #nodes: Nodes;
  readonly #clients = new Map<Interface, MeteredClient>();
  readonly #prepared = new Map<string, [Scene, Prepared<object>]>();
  #http: Http | undefined;
  #sceneCount = 0;

  constructor(feature: Feature, options: MeasureOptions) {
    this.#feature = feature;
    this.#options = options;
    this.#nodes = new Nodes(options.directory, options.checkout);
  }

  /** @throws if the program fails, or its outcome is wrong. */
  async run(chosen: Interface, { size, round }: Run): Promise<Costs> {
    const { folder, etcdPort } = this.#nodes;
    const http = this.#http ??= await this.#nodes.start("main", [
      ...this.#feature.etcd ? ["--etcd-listen", `127.0.0.1:${etcdPort}`] : [],
      ...this.#feature.flags?.({ size, folder }) ?? [],
    ]);
    const target = { checkout: this.#options.checkout, url: http.url, etcdPort, folder };
    const client = this.#clients.get(chosen) ?? await startClient(this.#feature, chosen, target);
    this.#clients.set(chosen, client);
    const [scene, prepared] = await this.#prepare(http, chosen, { size, round });
    const job = { prefix: scene.prefix, size, ...prepared.input };
    let outcome: Awaited<ReturnType<MeteredClient["run"]>> | undefined;
    const node = await this.#nodes.measure(async () =>
      void (outcome = await client.run(scene, job))
    );
    ok(outcome);
    if ("expected" in prepared && !isDeepStrictEqual(outcome.result, prepared.expected)) {
      throw new Error(`Expected ${shown(prepared.expected)}, but got ${shown(outcome.result)}`);
    }
    if (chosen !== "memory") await prepared.verify?.();
    return { node: chosen === "memory" ? { cpuMs: 0, mebibytes: 0 } : node, client: outcome.cost };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#clients.values()) await client[Symbol.asyncDispose]();
    await this.#nodes[Symbol.asyncDispose]();
  }

  async #prepare(
    http: Http,
    chosen: Interface,
    { size, round }: Run,
  ): Promise<[Scene, Prepared<object>]> {
    const { name, shares } = this.#feature;
    // The first read of new data costs more, so the warm-up must not spare it to the smaller size.
    // Deno KV and memory() do not see the keys of the other interfaces.
    const id = `${round} ${size} ${chosen === "kv" || chosen === "memory" ? chosen : ""}`;
    const earlier = this.#prepared.get(id);
    if (earlier) return earlier;
    const random = new SeededRandom(this.#options.seed).fork(`${name} ${size}`);
    const prefix = `run${this.#sceneCount++}/`;
    const scene = new Scene({ http, nodes: this.#nodes, random, prefix, size, chosen });
    const prepared = await this.#feature.prepare(scene);
    ok(chosen !== "memory" || "expected" in prepared, "A program on memory() needs a result");
    if (shares === "data") this.#prepared.set(id, [scene, prepared]);
    return [scene, prepared];
  }
}

function shown(value: unknown): string {
  const count = Array.isArray(value) ? `${value.length} items ` : "";
  return count + `${JSON.stringify(value)}`.slice(0, 200);
}
