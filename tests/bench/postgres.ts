/**
 * A PostgreSQL of its own, from Debian, on loopback.
 *
 * @module
 */
import { execFileSync, spawn } from "node:child_process";
import { freePorts } from "../support/free_ports.ts";
import { until } from "./ankylo_node.ts";
import { type Credentials, userName } from "./credentials.ts";
import { type Peer, peerOf, postgresProgram } from "./peers.ts";

/** A running server. */
export interface Postgres extends Peer {
  /** Runs a script of `psql`. @returns The rows, with a tab between columns. */
  run(script: string): string;
}

/** PostgreSQL does not run as root. */
const nobody = 65_534;

/**
 * Starts a server. `kill` removes its folder.
 *
 * @param credentials Adds the application's user and database, which require TLS and the password.
 */
export async function startPostgres(credentials?: Credentials): Promise<Postgres> {
  // Another user may not reach the folder of the run. It is only read, from memory.
  const cwd = Deno.makeTempDirSync({ prefix: "ankylo_postgres_" });
  const user = Deno.uid() === 0 ? { uid: nobody, gid: nobody } : undefined;
  if (user !== undefined) Deno.chownSync(cwd, nobody, nobody);
  const options = { ...user, cwd, stdio: "ignore" } as const;
  const made = await new Deno.Command(postgresProgram("initdb"), {
    ...{ ...user, cwd },
    args: ["-D", cwd, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync"],
  }).output();
  if (!made.success) throw new Error(`Cannot run initdb: ${new TextDecoder().decode(made.stderr)}`);
  const [port] = freePorts(1);
  const address = ["-h", "127.0.0.1", "-p", `${port}`];
  const settings = [
    "-D",
    cwd,
    "-k",
    "",
    "-c",
    "shared_buffers=256MB",
    "-c",
    "random_page_cost=1.1",
  ];
  if (credentials !== undefined) {
    const files = {
      "server.crt": Deno.readTextFileSync(credentials.cert),
      "server.key": Deno.readTextFileSync(credentials.key),
      "pg_hba.conf": "host all postgres all trust\nhostssl all all all scram-sha-256\n",
    };
    for (const [name, text] of Object.entries(files)) {
      Deno.writeTextFileSync(`${cwd}/${name}`, text, { mode: 0o600 });
      if (user !== undefined) Deno.chownSync(`${cwd}/${name}`, nobody, nobody);
    }
    settings.push("-c", "ssl=on");
  }
  const child = spawn(postgresProgram("postgres"), [...address, ...settings], options);
  const peer = await peerOf(child, { name: "postgres", port });
  const ask = new Deno.Command(postgresProgram("pg_isready"), { args: address });
  await until("PostgreSQL", async () => (await ask.output()).success);
  const asClient = [...address, "-U", "postgres", "-XqAt", "-F", "\t", "-v", "ON_ERROR_STOP=1"];
  const run = (input: string): string =>
    execFileSync(postgresProgram("psql"), asClient, {
      input,
      encoding: "utf8",
      maxBuffer: 2 ** 26,
    });
  if (credentials !== undefined) {
    run(`create user ${userName} password '${credentials.password}';
      create database ${userName} owner ${userName};`);
  }
  return {
    ...peer,
    run,
    async kill() {
      await peer.kill();
      Deno.removeSync(cwd, { recursive: true });
    },
  };
}
