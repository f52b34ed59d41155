/**
 * A row of the growth benchmark: a feature, and a program that uses it through each interface.
 *
 * @module
 */
import type { Client } from "../../../client/mod.ts";
import type { Json } from "../../conformance/caller.ts";
import type { Etcd } from "./etcd_calls.ts";
import type { Http } from "./http_calls.ts";
import { type Interface, interfaces } from "./interfaces.ts";
import type { Scene } from "./scene.ts";

/** What a program is given. It must survive JSON, because most programs run in another process. */
export type Job<Input = Json> = { readonly prefix: string; readonly size: number } & Input;

/** Runs `ankylo` with the words of a line, and returns its output. */
export type Ankylo = (line: string, stdin?: string) => Promise<string>;

/** Prepared data, and at least one check of the outcome. */
export type Prepared<Input> =
  & { readonly input?: Input; readonly expected?: unknown; verify?(): Promise<void> }
  & ({ readonly expected: unknown } | { verify(): Promise<void> });

/** The programs of a feature. Each returns the `expected` result, if there is one. */
export interface Programs<Input> {
  http?(http: Http, job: Job<Input>): Promise<unknown>;
  typescript?(db: Client, job: Job<Input>): Promise<unknown>;
  /** The body of a function that sees `db` and the job's fields. With `await`, `db` uses asyncio. */
  readonly python?: string;
  cli?(ankylo: Ankylo, job: Job<Input>): Promise<unknown>;
  etcd?(etcd: Etcd, job: Job<Input>): Promise<unknown>;
  kv?(kv: Deno.Kv, job: Job<Input>): Promise<unknown>;
  /** Also runs `typescript` on `memory()`, which receives only the writes of the scene's methods. */
  readonly memory?: true;
  node?(scene: Scene, job: Job<Input>): Promise<unknown>;
}

export interface Feature<Input = Json> extends Programs<Input> {
  /** Ends with what the size counts, as in `List (keys)`. */
  readonly name: string;
  /** The smaller size. */
  readonly size: number;
  /** Other sizes, for interfaces that are much faster or slower, or have a limit. */
  readonly sizes?: Readonly<Partial<Record<Interface, number>>>;
  /**
   * By default, all runs share a node, and each prepares a prefix of its own. Runs that only read can
   * share their `data` too. A feature that works on all of a node's data shares `nothing`.
   */
  readonly shares?: "data" | "nothing";
  /** Further arguments of `ankylo serve`. */
  flags?(run: { readonly size: number; readonly folder: string }): readonly string[];
  /** Is not measured. */
  prepare(scene: Scene): Prepared<Input> | Promise<Prepared<Input>>;
}

/** Infers the input of the programs from `prepare`. */
export function feature<Input = unknown>(declared: Feature<Input>): Feature {
  return declared;
}

export function interfacesOf(feature: Feature): Interface[] {
  return (Object.keys(interfaces) as Interface[]).filter((name) => name in feature);
}
