/**
 * A CouchDB of its own on loopback, which is found by the PATH.
 *
 * It syncs each write, as always. Its settings favour it: one range a database and no compression, logs or compaction;
 * no delay before a replication starts or a packet leaves; cheap passwords, as the replicator has to send one.
 *
 * @module
 */
import { spawn } from "node:child_process";
import { resolve } from "node:path";
import { freePorts } from "../support/free_ports.ts";
import { Api } from "../datasets/api.ts";
import { until } from "./ankylo_node.ts";
import { type Peer, peerOf, programPath } from "./peers.ts";

/** A running server. */
export interface CouchDb extends Peer {
  /** Asks as its admin. */
  readonly api: Api;
}

/** The header of the admin. */
export const couchAuthorization = `Basic ${btoa("bench:bench")}`;

/** Starts a server in an empty folder. `kill` removes that. */
export async function startCouchDb(directory: string): Promise<CouchDb> {
  const program = Deno.realPathSync(programPath("couchdb") ?? "couchdb");
  const [port] = freePorts(1);
  const settings = {
    couchdb: {
      ...{ database_dir: directory, view_index_dir: directory },
      ...{ single_node: true, file_compression: "none" },
    },
    cluster: { n: 1, q: 1 },
    chttpd: { port, bind_address: "127.0.0.1" },
    chttpd_auth: { iterations: 1 },
    admins: { bench: "bench" },
    log: { level: "error" },
    smoosh: { db_channels: ",", view_channels: "," },
    replicator: { startup_jitter: 1, socket_options: "[{keepalive, true}, {nodelay, true}]" },
  };
  const lines = Object.entries(settings).flatMap(([section, values]) => [
    `[${section}]`,
    ...Object.entries(values).map(([name, value]) => `${name} = ${value}`),
  ]);
  Deno.mkdirSync(directory, { recursive: true });
  Deno.writeTextFileSync(`${directory}/local.ini`, `${lines.join("\n")}\n`);
  // Without a name it starts no epmd. Schedulers that spin would take the cores from the other server.
  Deno.writeTextFileSync(
    `${directory}/vm.args`,
    "+SDio 16 +Bd -noinput +sbwt none +sbwtdcpu none +sbwtdio none\n",
  );
  const env = {
    ...Deno.env.toObject(),
    COUCHDB_ARGS_FILE: `${directory}/vm.args`,
    COUCHDB_INI_FILES: `${resolve(program, "../../etc/default.ini")} ${directory}/local.ini`,
  };
  const peer = await peerOf(spawn(program, { env, stdio: "ignore" }), { name: "couchdb", port });
  const api = new Api({ url: `http://127.0.0.1:${port}`, authorization: couchAuthorization });
  await until("CouchDB", async () => (await api.send("GET", "/_replicator")).status === 200);
  return {
    ...peer,
    api,
    async kill() {
      await peer.kill();
      Deno.removeSync(directory, { recursive: true });
    },
  };
}
