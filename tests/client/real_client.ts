/**
 * A client of a real node with two shards, without a socket.
 *
 * @module
 */
import { type Client, connect, type Warning } from "../../client/mod.ts";
import { withApp } from "../support/server/real_node.ts";
import { MemoryDisk } from "../support/storage/memory_disk.ts";
import { patient } from "./stand_ins.ts";

/** Opens the node, calls `use`, and closes it. */
export function withClient(
  use: (db: Client) => Promise<void>,
  onWarning: (warning: Warning) => void = () => {},
  { bigint = false }: { readonly bigint?: boolean } = {},
): Promise<void> {
  return withApp(new MemoryDisk(), async (app) => {
    const fetch: typeof globalThis.fetch = async (url, init) =>
      await app.fetch(new Request(url, init));
    await using db = connect("http://127.0.0.1", {
      ...patient,
      fetch,
      routing: false,
      onWarning,
      bigint,
    });
    await use(db);
  }, 2);
}
