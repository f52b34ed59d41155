/**
 * Imports one database of a running Redis with SCAN.
 *
 * A position is `RUN:CURSOR`. A cursor is valid only in the process that issued it, which `RUN` names.
 *
 * @module
 */
import type { Buffer } from "node:buffer";
import { batchesOf } from "../../../storage/env/mod.ts";
import { ttlMsMax } from "../../formats/limits.ts";
import { durationText } from "../../formats/times.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { readCollection } from "./redis_collections.ts";
import { clusterModeError, connectRedis, type RedisConnection } from "./redis_connection.ts";
import type {
  ImportChunk,
  ImportRecord,
  ImportSource,
  SourceCheck,
  SourceContext,
} from "./source.ts";

interface RedisKey {
  readonly key: Buffer;
  readonly type: string;
  /** The length of a string, or a guess for a collection. */
  readonly sizeBytes: number;
}

const chunkSizeBytes = 4 * 2 ** 20;
/** Lets 32 collections be read at once. */
const collectionSizeBytes = chunkSizeBytes / 32;
const collectionTypes: readonly string[] = ["hash", "list", "set", "zset"];
const namedKeyCountMax = 5;

/** Opens `redis://` or `rediss://`. */
export async function openRedisServer(url: URL, context: SourceContext): Promise<ImportSource> {
  if (context.follow) throw usageError("--follow works only with etcd");
  const source = new RedisSource(await connectRedis(url, context), context);
  try {
    await source.locate(url.pathname.replaceAll("/", ""));
    return source;
  } catch (error) {
    source.close();
    throw error;
  }
}

class RedisSource implements ImportSource {
  readonly format = "redis";
  readonly unit = "keys";
  total = 0;
  readonly #redis: RedisConnection;
  readonly #context: SourceContext;
  readonly #skippedCounts = new Map<string, number>();
  #runId: string | undefined;
  #cursor = "0";

  constructor(redis: RedisConnection, context: SourceContext) {
    this.#redis = redis;
    this.#context = context;
  }

  /** Checks the kind of server, and finds where to start. */
  async locate(path: string): Promise<void> {
    const database = Number(path);
    const { resume, prefix } = this.#context;
    // Read-only users may not run INFO, but HELLO also reports the mode. Other failures recur in SCAN.
    const info = String(
      await this.#redis.command("INFO").catch(() => this.#redis.command("HELLO", "2")).catch(() =>
        ""
      ),
    );
    if (/mode[:,]cluster/.test(info)) throw clusterModeError();
    if (/mode[:,]sentinel/.test(info)) {
      throw new CliError(
        "source_unsupported",
        "This is a Redis Sentinel: import from the primary that it monitors",
      );
    }
    if (/^master_link_status:down/m.test(info)) {
      this.#context.omit(
        "replica",
        "Redis replicas that have lost their primary, and may be stale",
      );
    } else if (/role[:,](slave|replica)/.test(info)) {
      this.#context.log("This Redis is a replica, which may lag behind its primary");
    }
    this.#runId = /^run_id:(\w{8})/m.exec(info)?.[1].concat(`-${database}`);
    for (const [, number, count] of info.matchAll(/^db(\d+):keys=(\d+)/gm)) {
      if (Number(number) !== database) {
        const text = `keys left in database ${number} (URL path /${number})`;
        if (path === "") this.#context.omit("databases", text, Number(count));
        else this.#context.note(text, Number(count));
      } else if (!prefix && resume === undefined) this.total = Number(count);
    }
    // Redis and Valkey have different names for this count.
    const volatile = new RegExp(
      `^db${database}:.*,(?:subexpiry|keys_with_volatile_items)=(\\d+)`,
      "m",
    );
    this.#context.omit(
      "field-ttls",
      "hashes in the database whose fields have TTLs, which are not copied",
      Number(volatile.exec(info)?.[1] ?? 0),
    );
    if (resume === undefined) return;
    const position = /^([\w-]+):(\d+|end)$/.exec(resume);
    if (position === null || position[1] !== this.#runId) {
      throw usageError(
        "The position is not from this Redis database, or Redis has restarted: import again without --resume",
      );
    }
    this.#cursor = position[2];
  }

  async check({ omit, ignore }: SourceCheck): Promise<void> {
    for await (const { names } of this.#scan()) {
      await Promise.all(names.map(async (key) => {
        const type = String(await this.#redis.command("TYPE", key));
        if (type !== "string" && !collectionTypes.includes(type)) {
          if (type !== "none" && !ignore.includes(type)) this.#skip({ key, type }, omit);
          return;
        }
        if (ignore.includes("ttls") || await this.#redis.command<number>("PTTL", key) <= ttlMsMax) {
          return;
        }
        omit("ttls", `keys whose TTL exceeds the limit of ${durationText(ttlMsMax)}`);
      }));
    }
  }

  async *chunks(): AsyncGenerator<ImportChunk> {
    try {
      let progress = 0;
      for await (const { names, cursor } of this.#scan()) {
        const inspected = await Promise.all(names.map((key) => this.#inspect(key)));
        for (const keys of batchesOf(inspected, chunkSizeBytes, ({ sizeBytes }) => sizeBytes)) {
          const records = await Promise.all(
            keys.map((key) => this.#recordsOf(key).catch((error) => retyped(key.key, error))),
          );
          progress += keys.length;
          yield { records: records.flat(), progress };
        }
        yield { records: [], position: this.#runId?.concat(":", cursor) };
      }
    } catch (error) {
      if (!this.#context.signal.aborted) throw error;
    }
  }

  close(): void {
    this.#redis.close();
  }

  /** Yields the keys from the starting position on, each page with the cursor after it. */
  async *#scan(): AsyncGenerator<{ readonly names: readonly Buffer[]; readonly cursor: string }> {
    const pattern = `${(this.#context.prefix ?? "").replaceAll(/[\\*?[\]]/g, "\\$&")}*`;
    for (let cursor = this.#cursor; cursor !== "end";) {
      const [next, names] = await this.#redis.command<[Buffer, Buffer[]]>(
        "SCAN",
        cursor,
        "MATCH",
        pattern,
        "COUNT",
        "1000",
      );
      cursor = String(next) === "0" ? "end" : String(next);
      yield { names, cursor };
    }
  }

  async #inspect(key: Buffer): Promise<RedisKey> {
    const type = String(await this.#redis.command("TYPE", key));
    if (type !== "string") return { key, type, sizeBytes: collectionSizeBytes };
    try {
      return { key, type, sizeBytes: await this.#redis.command<number>("STRLEN", key) };
    } catch (error) {
      if (!isWrongType(error)) throw error;
      return { key, type, sizeBytes: 0 };
    }
  }

  /** Returns no record for an unsupported type, or a key that has disappeared since the scan. */
  async #recordsOf({ key, type, sizeBytes }: RedisKey): Promise<ImportRecord[]> {
    const sizeBytesMax = this.#context.recordSizeBytesMax;
    const tooLarge = [{ key, reason: `the ${type} is larger than ${sizeBytesMax} bytes` }];
    let content: { value: string | Uint8Array; contentType?: string };
    if (type === "string") {
      if (sizeBytes > sizeBytesMax) return tooLarge;
      const value = await this.#redis.command<Buffer | null>("GET", key);
      if (value === null) return [];
      content = { value };
    } else if (collectionTypes.includes(type)) {
      const collection = await readCollection(this.#redis, { key, type, sizeBytesMax });
      if (collection === undefined) return tooLarge;
      if (collection.isEmpty) return [];
      if (collection.hasBinary) this.#context.note("collections with binary elements in base64");
      if (type === "zset") {
        this.#context.note("sorted sets imported as arrays of members and scores");
      }
      content = { value: collection.json, contentType: "application/json" };
    } else {
      if (type !== "none") this.#skip({ key, type }, this.#context.omit);
      return [];
    }
    // -1 means no expiry, and -2 no key.
    const ttlMs = await this.#redis.command<number>("PTTL", key);
    return ttlMs === -2
      ? []
      : [{ key, ...content, expiresAtMs: ttlMs < 0 ? undefined : Date.now() + ttlMs }];
  }

  #skip({ key, type }: Pick<RedisKey, "key" | "type">, omit: SourceContext["omit"]): void {
    omit(type, `keys of the unsupported type ${type}`);
    const count = (this.#skippedCounts.get(type) ?? 0) + 1;
    this.#skippedCounts.set(type, count);
    if (count <= namedKeyCountMax) {
      this.#context.log(`Cannot import the ${type} ${JSON.stringify(String(key))}`);
    }
  }
}

function isWrongType(error: unknown): boolean {
  return error instanceof CliError && error.message.includes("WRONGTYPE");
}

function retyped(key: Buffer, error: unknown): ImportRecord[] {
  if (!isWrongType(error)) throw error;
  return [{ key, reason: "its type changed during the import" }];
}
