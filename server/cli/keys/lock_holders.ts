/**
 * `ankylo locks`, and the names of lock holders. A lock's value is `held by NAME`, or `held` without a name.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { historyPath } from "./history_verb.ts";
import { keyBytes, queryOf } from "../support/key_argument.ts";
import { printJson, printTable, writerText } from "../support/output.ts";
import { rangeClientOf, type ServerVerbOptions, withServer } from "../support/verb_options.ts";

interface LocksOptions extends ServerVerbOptions {
  readonly prefix: string;
}

/** Adds `locks`. */
export function addLocks(program: Command, io: CliIo): void {
  const command = program
    .command("locks")
    .description("list locks and elections with their holders")
    .option("--prefix <prefix>", "key prefix under which locks are stored", "lock/");
  withServer(command, ["locks", "locks --output json"])
    .action((options: LocksOptions) => runLocks(io, options));
}

/** Returns the default name of this process, such as `ada@web1 (pid 4711)`. */
export function ownHolderName(io: CliIo): string {
  const user = io.environment("USER") ?? io.environment("USERNAME");
  const { state } = Deno.permissions.querySync({ name: "sys", kind: "hostname" });
  const host = state === "granted" ? Deno.hostname() : undefined;
  return `${[user, host].filter(Boolean).join("@")} (pid ${Deno.pid})`.trim();
}

/** Returns the name in a lock's value, if it has one. */
export function holderOf(value: unknown): string | undefined {
  return typeof value === "string" ? /^held by (.+)/s.exec(value)?.[1] : undefined;
}

async function runLocks(io: CliIo, options: LocksOptions): Promise<void> {
  const { prefix } = options;
  const client = rangeClientOf(io, options);
  const locks: { name: string; holder: string | null; by: string; expiresAt: string }[] = [];
  for await (const line of client.lines(`/v1/kv${queryOf({ prefix })}`)) {
    const { key, value, expiresAt } = JSON.parse(line);
    if (key === undefined || expiresAt === null) continue;
    // The access token identifies a holder that gave no name.
    const path = `${historyPath(keyBytes(key, false))}?values=false&limit=1`;
    const { versions = [] } = await client.json(path, { accepted: [404] });
    const by = writerText((versions as object[])[0] ?? {});
    locks.push({ name: key.slice(prefix.length), holder: holderOf(value) ?? null, by, expiresAt });
  }
  if (options.output === "json") return await printJson(io, { locks });
  const rows = locks.map((
    { name, holder, by, expiresAt },
  ) => [name, holder ?? "(unnamed)", by, expiresAt]);
  await printTable(io, ["lock", "holder", "node/token", "expires"], rows);
}
