/**
 * Writes the data folder of a node that has done a little of everything, packed in one file:
 *
 * ```
 * deno run -A tests/compat/write_folder.ts NAME [SHARDS] [links] [encrypted] [split|placed] [token]
 * ```
 *
 * The file is JSON under gzip: each file of the folder in base64, and what a later version has to find in it. Half of
 * the data is in tables, the other half in the log alone. Without `links` this file uses only what all versions with
 * encryption have, so that it runs in their trees.
 *
 * @module
 */
import { encodeHead } from "../../sharding/shard/model/value.ts";
import { ByteWriter, type Disk, KeyRing, SeededRandom } from "../../storage/env/mod.ts";
import { identity, putText, transaction } from "../support/sharding/entry_building.ts";
import { dataDirectory, TestNode } from "../support/sharding/test_node.ts";
import { MemoryDisk } from "../support/storage/memory_disk.ts";

/** One version of a key. */
export interface ToldVersion {
  readonly version: number;
  /** Undefined after a delete. */
  readonly text: string | undefined;
}

/** A folder, and what is in it. */
export interface KeptFolder {
  /** By path, in base64. */
  readonly files: Readonly<Record<string, string>>;
  /** Of an encrypted folder: its key `k1`, in hex. */
  readonly key?: string;
  /** Wall clock at the end. */
  readonly writtenAtMicros: number;
  /** By key, newest first. */
  readonly histories: Readonly<Record<string, readonly ToldVersion[]>>;
  /** Version of the put of `request` to the key `once`. */
  readonly requestVersion: number;
  /** Of a folder with links: the versions of their settings and of the state `known`. */
  readonly links?: { readonly settingsVersion: number; readonly stateVersion: number };
}

/** Time to live of the key `brief`, which has expired, and of `hour`, which has not. */
export const briefMicros = 1_000_000;
export const hourMicros = 3_600_000_000;

/** The request that was answered, and its command. */
export const request = identity(7, 8);
export const requested = putText("once", "1");

/** Keys that one transaction writes. With four shards they lie in several. */
export const togetherKeys = Array.from({ length: 8 }, (_, at) => `together/${at}`);

/** An API-issued token, which raises `STATE` to format 2. */
export const token = {
  id: "t_0123456789ab",
  name: "shop",
  rights: [{ prefix: "key/", can: "read" }],
  digest: "ab".repeat(32),
  makers: [],
  tenant: "shop",
  createdAtMicros: 1,
} as const;

const settings = JSON.stringify({
  ...{ name: "east", pasts: [{ identity: 5, after: 0 }], correctionMicros: 0 },
  ...{ prefixes: ["linked/"], formerPrefixes: [], policies: [] },
});
const setLinks = {
  kind: "declare",
  declaration: { action: "set_links", prefix: "", before: 0, settings },
} as const;

const options = { log: { segmentSizeBytes: 65_536, logSizeBytesMax: 1_048_576 } };

/** Returns an empty disk, with the key of a folder if that has one. */
export function diskWith(key: string | undefined): MemoryDisk {
  const disk = new MemoryDisk();
  if (key === undefined) return disk;
  disk.keys = new KeyRing([{ id: "k1", bytes: Uint8Array.fromHex(key) }], {
    random: new SeededRandom(1),
  });
  return disk;
}

/** Writes a folder with this version. */
export async function writeFolder(
  shardCount: number,
  hasLinks = false,
  { key, reshard, hasToken }: {
    readonly hasToken?: boolean;
    readonly key?: string;
    readonly reshard?: string;
  } = {},
): Promise<KeptFolder> {
  const test = await TestNode.openOn(diskWith(key), { options, layout: { shardCount } });
  const histories: Record<string, ToldVersion[]> = {};
  const note = (key: string, version: number, text?: string) => {
    (histories[key] ??= []).unshift({ version, text });
  };
  const put = async (key: string, text: string) =>
    note(key, await test.commit(putText(key, text)), text);
  const putForTime = async (key: string, ttlMicros: number) => {
    const value = { bytes: new TextEncoder().encode("x"), contentType: "x/of-its-own", ttlMicros };
    note(key, await test.commit({ kind: "put", key, value }), "x");
  };
  const putTogether = async (text: string) => {
    const bytes = new TextEncoder().encode(text);
    const value = { bytes, contentType: "text/plain" };
    const mutations = togetherKeys.map((key) => ({ op: "set", key, value }) as const);
    const version = await test.commit(transaction({ mutations }));
    for (const key of togetherKeys) note(key, version, text);
  };

  for (let at = 0; at < 12; at++) await put(`key/${at}`, `first ${at}`);
  await putTogether("one");
  await putForTime("brief", briefMicros);
  const { outcome, ...first } = await test.run(requested, request);
  if (outcome !== "committed" || !("version" in first)) throw new Error(`It came to ${outcome}`);
  note("once", first.version, "1");
  const settingsVersion = hasLinks ? await test.commit(setLinks) : 0;
  const stateVersion = hasLinks
    ? await joinLinked(test, { settingsVersion, version: 1, before: 0 })
    : 0;
  if (hasToken) {
    await test.node.cluster.run({ kind: "access", change: { step: "create", token } }, test.soon);
  }
  if (reshard !== undefined) await changeShards(test, reshard);
  await test.node.flush();
  for (let at = 0; at < 12; at += 2) await put(`key/${at}`, `second ${at}`);
  for (const key of ["key/0", "key/1"]) note(key, await test.commit({ kind: "delete", key }));
  await putTogether("two");
  test.clock.pass(2 * briefMicros);
  await putForTime("hour", hourMicros);
  const links = hasLinks && {
    links: {
      settingsVersion,
      stateVersion: await joinLinked(test, { settingsVersion, version: 2, before: stateVersion }),
    },
  };
  await test[Symbol.asyncDispose]();
  return {
    files: filesOf(test.disk, dataDirectory),
    key,
    writtenAtMicros: test.clock.wallMicros(),
    histories,
    requestVersion: first.version,
    ...links,
  };
}

/** Splits a shard or places all shards, and waits until `NODE` records it. */
async function changeShards(test: TestNode, change: string): Promise<void> {
  const outcome = await test.node.cluster.run(
    change === "split" ? { kind: "split", shard: 1 } : { kind: "rebalance", replicaCount: 1 },
    test.soon,
  );
  if (!outcome.isDone) throw new Error(outcome.reason);
  const identity = () =>
    JSON.parse(atob(filesOf(test.disk, dataDirectory)[`${dataDirectory}/NODE`]));
  while (identity().shards?.coming.length !== 0) await test.clock.sleep(50);
}

/** Adds 1 to `linked/sum`, and joins the amount of another cluster, which is 10 times its version. */
export async function joinLinked(
  test: TestNode,
  { settingsVersion, version, before }: {
    settingsVersion: number;
    version: number;
    before: number;
  },
): Promise<number> {
  const key = "linked/sum";
  await test.commit(transaction({ mutations: [{ op: "add", key, operand: 1 }] }));
  const out = new ByteWriter();
  encodeHead(out, { contentType: "application/json" });
  out.latin1(`${10 * version}`);
  const name = { identity: 9, version, isAmount: true };
  const amount = {
    ...name,
    kind: "add",
    rank: version,
    birth: "9+1",
    envelope: out.copy(),
  } as const;
  const offer = { known: [], fresh: [amount], seen: new Map([[9, version]]), isTold: false };
  const states = [{ name: "known", before, bytes: Uint8Array.of(version) }];
  return await test.commit({ kind: "link", settingsVersion, states, changes: [[key, offer]] });
}

/** Returns the files under a folder in base64. */
export function filesOf(disk: Disk, directory: string): Record<string, string> {
  const files: Record<string, string> = {};
  for (const { name, isDirectory } of disk.list(directory)) {
    const path = `${directory}/${name}`;
    if (isDirectory) Object.assign(files, filesOf(disk, path));
    else {
      const file = disk.open(path, "read");
      const bytes = new Uint8Array(file.sizeBytes());
      file.readSync(bytes, 0);
      file.close();
      files[path] = bytes.toBase64();
    }
  }
  return files;
}

if (import.meta.main) {
  const [name, shards = "1", ...words] = Deno.args;
  const key = words.includes("encrypted") ? "1a".repeat(32) : undefined;
  const reshard = words.find((word) => word === "split" || word === "placed");
  const text = JSON.stringify(
    await writeFolder(Number(shards), words.includes("links"), {
      key,
      reshard,
      hasToken: words.includes("token"),
    }),
  );
  const packed = new Blob([text]).stream().pipeThrough(new CompressionStream("gzip"));
  await Deno.writeFile(new URL(`folders/${name}.json.gz`, import.meta.url), packed);
}
