/**
 * `ankylo lease`: grants, renews, shows and revokes leases, and runs a command while it holds one.
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { AnkyloError, type Duration, type Holding, type Lease } from "../../../client/mod.ts";
import { parseExactJson } from "../../formats/exact_json.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError, exitCodes, usageError } from "../support/cli_error.ts";
import { withQuery } from "../support/key_argument.ts";
import { ageText, printJson, printPairs, printTable } from "../support/output.ts";
import {
  clientOf,
  duration,
  type ServerVerbOptions,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import {
  beginAcquisition,
  endWith,
  lossOf,
  reportSlowShutdown,
  type StopOptions,
  withClient,
  withStopTimeout,
} from "./holding.ts";
import { graceOf, runSupervised } from "./supervised_command.ts";
import { type Segment, segment } from "../support/api_paths.ts";
import { requires } from "../support/argument_checks.ts";
import { type StalenessOptions, stalenessQuery, withStaleness } from "./staleness.ts";

type Pair = readonly [key: string, value: string];

interface RunOptions extends ServerVerbOptions, StopOptions {
  readonly ttl: Duration;
  readonly put?: readonly Pair[];
  readonly json?: boolean;
  readonly outlastOutages?: boolean;
}

/** A lease as the API lists it. */
interface ListedLease {
  readonly id: string;
  readonly ttlMs: number;
  readonly token: string;
  readonly grantedAt?: string;
  readonly etcdId?: string;
}

const leasesPath = "/v1/leases";
const idHelp = "ID of the lease";

/** Adds `lease` and its subcommands. */
export function defineLease(group: Command, io: CliIo): void {
  withExamples(group, [
    "lease",
    "lease grant 30s",
    "lease run --put service/web/1=10.0.0.7 -- ./web.sh",
  ]);
  const subcommand = (name: string, example: string, description: string) =>
    withServer(group.command(name, { isDefault: name === "list" }), [
      `lease ${name} ${example}`.trim(),
    ]).description(description);

  subcommand("grant", "30s", "create a lease and print its ID")
    .argument("<ttl>", "time for which it lasts without a renewal", duration)
    .action(async (ttl: string, options: ServerVerbOptions) => {
      const lease = await clientOf(io, options).json(leasesPath, { method: "POST", json: { ttl } });
      await (options.output === "json" ? printJson(io, lease) : io.write(`${lease.id}\n`));
    });
  subcommand("renew", "ID", "renew a lease once").argument("<id>", idHelp)
    .action(async (id: string, options: ServerVerbOptions) => {
      const lease = await clientOf(io, options).json(pathOf(id), { method: "PUT" });
      if (options.output === "json") return await printJson(io, lease);
      await io.write(`renewed for ${ageText(Number(lease.ttlMs))}\n`);
    });
  subcommand("keep-alive", "ID", "renew a lease until interrupted, or fail with lease_lost")
    .argument("<id>", idHelp)
    .action((id: string, options: ServerVerbOptions) => runKeepAlive(io, id, options));
  subcommand("show", "ID", "print a lease with its remaining time and keys").argument(
    "<id>",
    idHelp,
  )
    .action((id: string, options: ServerVerbOptions) => runShow(io, id, options));
  withStaleness(subcommand("list", "", "list the token's leases, or all for an administrator"))
    .action((options: ServerVerbOptions) => runList(io, options));
  subcommand("revoke", "ID", "end a lease and delete its keys").argument("<id>", idHelp)
    .action(async (id: string, options: ServerVerbOptions) => {
      const lease = await clientOf(io, options).json(pathOf(id), { method: "DELETE" });
      await (options.output === "json" ? printJson(io, lease) : io.write("revoked\n"));
    });
  const run = withStopTimeout(subcommand(
    "run",
    "--put service/web/1=10.0.0.7:80 -- ./web.sh",
    "run a command while holding a lease, and revoke it afterwards. Exits with the command's " +
      "exit code, and terminates the command and its children if the lease is lost",
  ))
    .argument("<command...>", "command to run, after --; it receives the ID in ANKYLO_LEASE")
    .option(
      "--ttl <duration>",
      "time for which the lease lasts without a renewal",
      duration,
      "10s",
    )
    .option("--put <key=value>", "register this key under the lease; may be repeated", addPair)
    .option("--json", "store the values as JSON instead of text")
    .option(
      "--outlast-outages",
      "keep the command running while renewals fail, until the server reports that the lease has ended",
    )
    .action((command: string[], options: RunOptions) => runCommand(io, command, options));
  requires(run, ["--json"], ["--put"]);
}

function addPair(text: string, pairs: readonly Pair[] = []): readonly Pair[] {
  const at = text.indexOf("=");
  if (at < 1) throw new InvalidArgumentError("Use KEY=VALUE");
  return [...pairs, [text.slice(0, at), text.slice(at + 1)]];
}

function pathOf(id: string): `/v1/leases/${Segment}` {
  return `${leasesPath}/${segment(id)}`;
}

async function runShow(io: CliIo, id: string, options: ServerVerbOptions): Promise<void> {
  const lease = await clientOf(io, options).json(pathOf(id));
  if (options.output === "json") return await printJson(io, lease);
  const { keys = [], keysBase64 = [] } = lease as { keys?: string[]; keysBase64?: string[] };
  await printPairs(io, [
    ["id", lease.id],
    ["ttl", ageText(Number(lease.ttlMs))],
    ["remaining", ageText(Number(lease.remainingMs))],
    ["token", lease.token],
    lease.etcdId === undefined ? ["granted", lease.grantedAt ?? ""] : ["etcd ID", lease.etcdId],
    ...[...keys, ...keysBase64.map((key) => `base64:${key}`)].map((key) => ["key", key] as const),
  ]);
}

async function runList(io: CliIo, options: ServerVerbOptions & StalenessOptions): Promise<void> {
  const client = clientOf(io, options);
  const leases: ListedLease[] = [];
  let cursor: string | undefined;
  do {
    const page = await client.json(
      withQuery(leasesPath, { limit: "1000", cursor, ...stalenessQuery(options) }),
    );
    leases.push(...page.leases as ListedLease[]);
    cursor = page.cursor as string | null ?? undefined;
  } while (cursor);
  if (options.output === "json") return await printJson(io, { leases });
  const rows = leases.map((one) => [one.id, ageText(one.ttlMs), one.token, one.grantedAt ?? "-"]);
  await printTable(io, ["lease", "ttl", "token", "granted"], rows);
}

async function runKeepAlive(io: CliIo, id: string, options: ServerVerbOptions): Promise<void> {
  await withClient(io, options, async (db, { signal }) => {
    const lease = await db.lease({ id }, { signal });
    await lossOf(untilEnded(lease, signal));
    if (signal.aborted) return exitCodes.done;
    throw new CliError("lease_lost", lossText(lease.id, await lease.ended));
  }).catch(rethrow);
}

async function runCommand(io: CliIo, command: string[], options: RunOptions): Promise<void> {
  const { ttl, put = [] } = options;
  const entries = put.map((pair) => [pair[0], options.json ? jsonOf(pair) : pair[1]] as const);
  const exitCode = await withClient(io, options, async (db, interruption) => {
    using acquisition = beginAcquisition(interruption);
    const { signal } = acquisition;
    await using lease = await db.lease(ttl, { grace: graceOf(ttl), signal });
    const registration = db.atomic();
    for (const [key, value] of entries) registration.set(key, value, { lease });
    if (entries.length > 0) await registration.commit({ signal: lease.signal });
    acquisition.detach();
    const held = options.outlastOutages ? untilEnded(lease, signal) : lease;
    const { code, wasStopped } = await runSupervised(command, held, {
      ttl,
      env: { ANKYLO_LEASE: lease.id },
      interruption,
      stopTimeout: options.stopTimeout,
      onSlowShutdown: () => reportSlowShutdown(io, command),
    });
    if (!wasStopped) return code;
    throw new CliError(
      "lease_lost",
      `Terminated ${command[0]}: ${lossText(lease.id, held.signal.reason)}`,
    );
  }).catch(rethrow);
  endWith(exitCode);
}

function jsonOf([key, text]: Pair): unknown {
  try {
    return parseExactJson(text);
  } catch {
    throw usageError(`The value of ${key} is not valid JSON`);
  }
}

/** Returns a view of a lease that is lost only once the server says so, or on an interruption. */
function untilEnded(lease: Lease, interruption: AbortSignal): Holding {
  const ending = new AbortController();
  const end = (reason: unknown) => ending.abort(reason);
  lease.ended.then(end).catch(end);
  return { signal: AbortSignal.any([ending.signal, interruption]), remainingMs: Infinity };
}

function lossText(id: string, reason: unknown): string {
  return `Lease ${id} was lost` + (reason instanceof Error ? ` (${reason.message})` : "");
}

/** Reports a refusal with the server's code, as the other subcommands do. */
function rethrow(error: unknown): never {
  if (!(error instanceof AnkyloError) || !error.problem?.code) throw error;
  throw new CliError(error.problem.code, error.message, { cause: error });
}
