/**
 * `ankylo rebalance` and `ankylo move`: which nodes hold which shards.
 *
 * The moves run in the cluster. These verbs start them, and count the shards that have arrived.
 *
 * @module
 */
import type { Command } from "commander";
import { CliError, usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { printJson, printTable, sizeText, visible } from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import { delaysShards, showProblems } from "../support/stall_reasons.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import type { ClusterStatus, MemberRow, ShardRow } from "../support/responses.ts";
import { order, pollShards, shardsOf, withJobOptions } from "./split_verb.ts";
import {
  clientOf,
  type ServerVerbOptions,
  wholeNumber,
  withExamples,
} from "../support/verb_options.ts";
import type { MoveView } from "../../node/mod.ts";
import { settingBounds } from "../../config/settings.ts";
import type { ClusterVerb } from "../support/api_paths.ts";

interface MoveOptions extends ServerVerbOptions {
  readonly replicas?: number;
  readonly from?: string;
  readonly to?: string;
  readonly dryRun?: boolean;
  readonly wait: boolean;
  readonly cancel?: boolean;
  readonly yes?: boolean;
}

const lookMs = 200;
/** Looks after which a node that has not heard of the moves surely has. */
const lookCountMin = 10;
/** Looks after which the cluster has surely begun its own moves. It waits up to 11 s for threads that arrive. */
const idleLookCountMax = 60;
const safeReplicaCount = 3;

export function defineRebalance(rebalance: Command, io: CliIo): void {
  rebalance
    .option(
      "--replicas <n>",
      "set the replication factor: the number of data nodes that store each shard",
      wholeNumber(...settingBounds("replicas")),
    )
    .option("-y, --yes", "allow fewer than three replicas without confirmation");
  withExamples(withJobOptions(rebalance), [
    "rebalance --replicas 3",
    "rebalance --dry-run",
    "rebalance --cancel",
  ]);
  rebalance.action((options: MoveOptions) => {
    const { replicas, yes, dryRun } = options;
    if (replicas !== undefined && replicas < safeReplicaCount && !yes && !dryRun) confirmFew(io);
    return run(io, { verb: "rebalance", body: { replicas } }, options);
  });
}

export function defineMove(move: Command, io: CliIo): void {
  move
    .argument(
      "[shard]",
      "shard ID, as shown by `ankylo shards`",
      wholeNumber(1, Number.MAX_SAFE_INTEGER),
    )
    .option("--from <node>", "source node")
    .option("--to <node>", "destination node");
  withExamples(withJobOptions(move), ["move 3 --from n1 --to n4", "move --cancel"]);
  move.action((shard: number | undefined, options: MoveOptions) => {
    const body = { shard, from: options.from, to: options.to };
    if (options.cancel !== true && Object.values(body).includes(undefined)) {
      throw usageError("Specify a shard, --from and --to; `ankylo shards` lists them");
    }
    return run(io, { verb: "move", body }, options);
  });
}

/** Waits until a node that drains has no shard. @throws {CliError} if they stay. */
export async function untilEmptied(io: CliIo, client: ServerCalls, name: string): Promise<void> {
  const held = async () =>
    (await pollShards(io, client)).filter(({ replicas }) =>
      replicas.some(({ node, machine }) => node === name || machine === name)
    );
  let left = await held();
  const total = left.length;
  using progress = new Progress(io, { unit: "shards", total });
  using _reasons = showProblems(progress, client, delaysShards);
  const tellWaiting = waitingTeller(io);
  for (let idleCount = 0; left.length > 0; left = await held()) {
    progress.update(Math.max(0, total - left.length), total);
    tellWaiting(left);
    const isBusy = left.some(({ job, replicas }) => job || replicas.some(({ move }) => move));
    idleCount = isBusy ? 0 : idleCount + 1;
    if (idleCount >= idleLookCountMax) {
      const ids = left.map(({ id }) => id).join(", ");
      const why = "no other node can take them, or every data node stores all shards";
      throw new CliError(
        "move_failed",
        `Cannot drain ${name}: shards ${ids} remain because ${why}`,
      );
    }
    await new Promise((resolve) => setTimeout(resolve, lookMs));
  }
}

/** Returns a function that tells once of each shard that has had no leader for a while. */
function waitingTeller(io: CliIo): (shards: readonly ShardRow[]) => void {
  const counts = new Map<number, number>();
  return (shards) => {
    for (const { id } of shards.filter(({ leader }) => leader === null)) {
      counts.set(id, (counts.get(id) ?? 0) + 1);
      if (counts.get(id) === lookCountMin) {
        io.writeError(`waiting for shard ${id}: it has no leader\n`);
      }
    }
  };
}

function confirmFew(io: CliIo): void {
  const risk = "With fewer than three replicas, one node failure can make a shard unavailable " +
    "or lose its data";
  if (!io.isInputTerminal) throw usageError(`${risk}: use --yes to confirm`);
  if (!io.confirm(`${risk}. Continue?`)) {
    throw new CliError("cancelled", "Rebalance cancelled");
  }
}

async function run(
  io: CliIo,
  { verb, body }: { readonly verb: ClusterVerb; readonly body: object },
  options: MoveOptions,
): Promise<void> {
  const { dryRun, wait, cancel, output } = options;
  const client = clientOf(io, options);
  if (cancel === true && (dryRun === true || Object.values(body).some(Boolean))) {
    throw usageError(
      "--cancel cannot be combined with a shard, --from, --to, --replicas or --dry-run",
    );
  }
  const answer =
    await (cancel === true
      ? order(client, "cancel", { only: "moves" })
      : order(client, verb, { ...body, dryRun }));
  const moves = (answer.moves ?? []) as readonly MoveView[];
  for (const warning of (answer.warnings ?? []) as readonly string[]) {
    io.writeError(`warning: ${visible(warning)}\n`);
  }
  const isAwaited = wait && dryRun !== true && cancel !== true;
  if (output !== "json" && moves.length > 0) await printMoves(io, client, moves);
  if (isAwaited) await follow(io, client, moves);
  if (output === "json") return await printJson(io, answer);
  const count = `${moves.length} ${moves.length === 1 ? "shard" : "shards"}`;
  const text = cancel === true
    ? "cancelled"
    : moves.length === 0
    ? "no shards need to move"
    : dryRun === true
    ? `would move ${count}`
    : wait
    ? `done: moved ${count}`
    : `moving ${count}`;
  await io.write(`${text}\n`);
}

async function printMoves(
  io: CliIo,
  client: ServerCalls,
  moves: readonly MoveView[],
): Promise<void> {
  const shards = await shardsOf(client);
  await printTable(
    io,
    ["shard", "size", "from", "to"],
    moves.map(({ shard, from, to }) => {
      const sizeBytes = shards.find(({ id }) => id === shard)?.sizeBytes ?? null;
      const size = sizeBytes === null ? "" : sizeText(sizeBytes);
      return [String(shard), size, from.join(", "), to.join(", ")];
    }),
  );
  if (!shards.some(({ replicas }) => replicas.some(({ zone }) => zone))) return;
  const machines = (await client.json<ClusterStatus>("/v1/cluster")).members;
  const members = machines.flatMap((member): readonly MemberRow[] => member.threads ?? [member]);
  const zoneCountOf = (names: readonly string[]) =>
    new Set(names.map((name) => members.find((member) => member.name === name)?.zone || name)).size;
  for (const { shard, from, to } of moves.filter(({ from, to }) => from.length === to.length)) {
    const staying = (shards.find(({ id }) => id === shard)?.replicas ?? []).map(({ node }) => node)
      .filter((node) => !from.includes(node) && !to.includes(node));
    if (zoneCountOf([...staying, ...to]) >= zoneCountOf([...staying, ...from])) continue;
    io.writeError(`warning: shard ${shard} will span fewer zones\n`);
  }
}

/** Draws the progress until no shard moves any more. @throws {CliError} if one has gone elsewhere. */
async function follow(io: CliIo, client: ServerCalls, moves: readonly MoveView[]): Promise<void> {
  using progress = new Progress(io, { unit: "shards", total: moves.length });
  using _reasons = showProblems(progress, client, delaysShards);
  const tellWaiting = waitingTeller(io);
  for (let lookCount = 1;; lookCount++) {
    const shards = await pollShards(io, client);
    const left = moves.flatMap((move) => {
      // It may have been split or merged since.
      const { replicas } = shards.find(({ id }) => id === move.shard) ?? {};
      if (replicas === undefined) return [];
      const has = (name: string) => replicas.some(({ node }) => node === name);
      const isMoving = replicas.some((replica) => replica.move !== undefined);
      const isThere = !isMoving && move.to.every(has) && !move.from.some(has);
      return isThere ? [] : [{ shard: move.shard, isMoving }];
    });
    progress.update(moves.length - left.length, moves.length);
    if (left.length === 0) return;
    tellWaiting(shards.filter(({ id }) => left.some(({ shard }) => shard === id)));
    if (lookCount >= lookCountMin && left.every(({ isMoving }) => !isMoving)) {
      const found = `shard ${
        left.map(({ shard }) => shard).join(", ")
      } did not reach its destination`;
      throw new CliError("move_failed", `Move failed: ${found}; see \`ankylo events\``);
    }
    await new Promise((resolve) => setTimeout(resolve, lookMs));
  }
}
