/**
 * Clients of KV Connect for tests: Deno's own, and calls with messages made by hand.
 *
 * @module
 */
import { loadCodec } from "../../../../server/api/kv_connect/message_body.ts";
import type { Server } from "../../../../server/mod.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { ways } from "../../../support/server/application.ts";
import { withNode } from "../../cli/harness.ts";
import { withApp } from "../../../support/server/real_node.ts";

// A test in virtual time cannot wait for the loading of a module.
await loadCodec();

/** The token that all clients of the tests name. */
export const accessToken = "kv-test-token";

/** Runs a test with a database that `Deno.openKv(url)` has opened on a node of its own. */
export async function withKv(
  test: (kv: Deno.Kv, server: Pick<Server, "url">) => Promise<void>,
  { path = "", flags }: { readonly path?: string; readonly flags?: { readonly shards: number } } =
    {},
): Promise<void> {
  const use = async (url: string) => {
    const kv = await openKv(url + path);
    try {
      await test(kv, { url });
    } finally {
      kv.close();
    }
  };
  if (ways.frontCount === 0) return await withNode((_run, { url }) => use(url), flags);
  // Fronts in this thread: each Worker would take longer to start than the test takes.
  let listener: Deno.HttpServer<Deno.NetAddr> | undefined;
  await withApp(new MemoryDisk(), (app) => {
    listener = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, app.fetch);
    return use(`http://127.0.0.1:${listener.addr.port}`);
  }, flags?.shards).finally(() => listener?.shutdown());
}

/** Opens a database. Deno takes the token from the environment. */
export function openKv(url: string): Promise<Deno.Kv> {
  Deno.env.set("DENO_KV_ACCESS_TOKEN", accessToken);
  return Deno.openKv(url);
}

type Field = readonly [number: number, value: number | string | Uint8Array];

/** Returns a message in protobuf. Texts have one character a byte. */
export function message(...fields: readonly Field[]): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(fields.flatMap(([number, value]) => {
    if (typeof value === "number") return [number * 8, ...varint(value)];
    const bytes = typeof value === "string"
      ? Uint8Array.from(value, (character) => character.charCodeAt(0))
      : value;
    return [number * 8 + 2, ...varint(bytes.length), ...bytes];
  }));
}

function varint(value: number): number[] {
  return value < 128 ? [value] : [value % 128 + 128, ...varint(Math.floor(value / 128))];
}

/** Returns a key of one text, as Deno writes it. */
export function textKey(text: string): string {
  return `\x02${text}\0`;
}

/** Calls a node. Returns the status, and the text or the bytes in hex. */
export async function call(
  url: string,
  name: string,
  body: Uint8Array<ArrayBuffer>,
): Promise<string> {
  const headers = { authorization: `Bearer ${accessToken}` };
  const response = await fetch(`${url}/v2/${name}`, { method: "POST", body, headers });
  const isText = response.headers.get("content-type") === "text/plain";
  const answer = isText ? await response.text() : (await response.bytes()).toHex();
  return `${response.status} ${answer}`;
}

/** Returns all entries of a database as keys and values. */
export async function entriesOf(kv: Deno.Kv, options?: Deno.KvListOptions): Promise<unknown[]> {
  const entries: unknown[] = [];
  for await (const { key, value } of kv.list({ prefix: [] }, options)) entries.push([key, value]);
  return entries;
}
