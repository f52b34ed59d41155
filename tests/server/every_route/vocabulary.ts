/**
 * The values that generated requests give their parameters. None contains a marker, so a response cannot echo one.
 *
 * @module
 */
import type { JsonSchema } from "../../../server/formats/fields.ts";
import * as preferences from "../../../server/formats/preferences.ts";
import { itemRoles } from "../../../sharding/shard/model/item_role.ts";
import type { Random } from "../../../storage/env/mod.ts";
import type { Known } from "./planted_node.ts";

/** A request to either port, without a token. */
export interface GeneratedRequest {
  readonly port: "api" | "gateway" | "grpc";
  readonly method: string;
  /** The path and the query. */
  readonly target: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: Uint8Array<ArrayBuffer>;
}

/** Every value of `Prefer` that lets a request run. */
export const preferValues: readonly string[] = [
  ...Object.values(preferences).flatMap((name) =>
    name === preferences.rolePreference ? itemRoles.map((role) => name + role) : name
  ),
  "return=representation",
  "role=primary",
  "take=consumer.1",
];

const prefixes: readonly string[] = ["db/b/", "db/", "db/b", "db/c/", "db/d/", "db/f/", ""];
const fieldPaths: readonly string[] = ["text", "n"];

/** Chooses values by the name and the schema of a parameter. */
export class Vocabulary {
  readonly random: Random;
  readonly known: Known;
  readonly #byName: Readonly<Record<string, readonly unknown[]>>;

  /** @param overrides Replaces the values of some names. */
  constructor(random: Random, known: Known, overrides: Record<string, readonly unknown[]> = {}) {
    this.random = random;
    this.known = known;
    const versions = [known.versionstamp];
    const etags = ["*", `"${known.versionstamp}"`];
    // The first value of each name suits a token that may write `db/b/`.
    this.#byName = {
      key: ["db/b/k", "db/c/k", "db/d/k", "db/f/k", "db/b0", "db/b", "db/c/linked"],
      reads: ["db/b/constant", "db/c/k", "db/d/k", "db/b0"],
      prefix: prefixes,
      start: prefixes,
      end: ["db/h", "db/b0", "db/b1", "db/d/l"],
      queue: ["db/b/q", "db/c/q", "db/d/q", "db/b", "db"],
      name: ["b", "c", "d"],
      id: [...known.leases, ...known.items.slice(1, 3), ...known.conflicts.slice(1, 3)],
      ack: known.items.slice(1, 3),
      lease: known.leases,
      cursor: known.cursors,
      value: [{ n: 1 }, { unique: "c" }, 1, [{ op: "test", path: "/text", value: "" }]],
      where: ["n>=0", "n=2", "text>A"],
      order: ["n", "-text"],
      etcdId: ["1", "9"],
      due: ["2020-01-01T00:00:00Z"],
      index: ["n"],
      delimiter: ["/", "k"],
      wait: ["1ms"],
      after: [...versions, "db/b/"],
      contentType: ["application/json"],
      ...named("jobId job_id", ["job"]),
      ...named("select group sum avg min max field fields", fieldPaths),
      ...named("at from before revertTo versionstamp unchangedSince Last-Event-ID", versions),
      ...named("If-Match If-None-Match ifMatch", etags),
      "Prefer": [...preferValues, "retry-scope"],
      "Ankylo-Session": versions,
      "Ankylo-Retry-Scope": ["0".repeat(24)],
      "X-Request-Id": ["request"],
      "Idempotency-Key": ["request"],
      "Ankylo-Explain": ["1"],
      "Ankylo-Timeout": ["2m"],
      "Accept-Encoding": ["identity", "gzip"],
      ...overrides,
    };
  }

  /** Returns the values to try. A parameter with an unknown name gets a duration, keys and a version. */
  valuesOf(name: string, schema: JsonSchema = {}): readonly unknown[] {
    if (Array.isArray(schema.enum)) return schema.enum;
    if (schema.type === "boolean") return [true, false];
    if (schema.type === "integer") return [100, 1, 3];
    if (name.endsWith("Base64")) return this.valuesOf(name.slice(0, -6)).map((v) => btoa(`${v}`));
    const byName = this.#byName[name];
    if (byName !== undefined) return byName;
    const isDuration = /duration/.test(String(schema.description));
    return isDuration ? ["5m"] : ["5m", "db/b/k", "db/c/k", this.known.versionstamp];
  }

  /** Draws a value, and half of the time the first. */
  draw<Value>(values: readonly Value[]): Value {
    return values[this.oneIn(2) ? 0 : this.random.below(values.length)];
  }

  oneIn(count: number): boolean {
    return this.random.below(count) === 0;
  }
}

function named(names: string, values: readonly unknown[]): Record<string, readonly unknown[]> {
  return Object.fromEntries(names.split(" ").map((name) => [name, values]));
}
