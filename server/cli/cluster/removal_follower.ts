/**
 * Follows `ankylo remove` until the member can be stopped. It shows the progress of the copy, and what it waits for.
 *
 * @module
 */
import { ignore } from "../../../storage/env/mod.ts";
import { electionWaitMs } from "../../node/defaults.ts";
import { timeoutMsDefault } from "../../formats/limits.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError } from "../support/cli_error.ts";
import { visible } from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import type { ClusterStatus, Upgrade } from "../support/responses.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { shardsOf } from "./split_verb.ts";

/** The used part of the response to a removal. */
interface RemovalAnswer {
  readonly done?: true;
  readonly nodeId?: number | null;
  readonly changing?: boolean;
}

/** The member to remove, and the cluster before. */
interface Removal {
  readonly name: string;
  readonly cluster: ClusterStatus;
}

const lookMs = 500;
/** Consecutive failures, other than refusals, after which the command gives up. */
const failureCountMax = 10;
const temporaryCodes: readonly string[] = [
  "changing",
  "no_leader",
  "outcome_unknown",
  "unreachable",
];

/** Stops a node of release 0.6.0 from removing a live member without a copy. @throws {CliError} */
export function requireCopying(cluster: ClusterStatus | undefined, name: string): void {
  if (typeof cluster?.replicas !== "number") return;
  const member = cluster.members.flatMap((one) => [one, ...one.threads ?? []])
    .find((one) => one.name === name);
  if (member?.alive !== true || member.role !== "data" || member.shardCount === 0) return;
  throw new CliError(
    "refused",
    `${cluster.node} runs an older release, which would not copy the replicas of ${name} first: ` +
      `run \`ankylo drain ${name} --shards\`, connect to an upgraded node, or use --force`,
  );
}

/** Removes a member. @throws {CliError} */
export async function removeMember(
  io: CliIo,
  client: ServerCalls,
  removal: Removal,
): Promise<RemovalAnswer> {
  const { name, cluster } = removal;
  // With a timeout, the node responds in between with what the removal waits for.
  const headers = { "ankylo-timeout": `${Math.ceil(electionWaitMs(cluster, timeoutMsDefault))}ms` };
  const request = { method: "POST", headers, json: { name, force: false } } as const;
  using _progress = drawProgress(io, client, removal);
  let waitsFor: string | undefined;
  const tell = (text: string): void => {
    if (text !== waitsFor) io.writeError(`waiting: ${visible(text)}\n`);
    waitsFor = text;
  };
  for (let failureCount = 0;;) {
    try {
      const answer = await client.json<RemovalAnswer>("/v1/admin/cluster/remove", request);
      if (answer.changing !== true || !await canConfirm(client, cluster)) return answer;
      tell(`${name} is still in a Raft group, and must keep running`);
      failureCount = 0;
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      const isCopying = Object(error.cause).reason === "copying";
      // The loss of the meta leader may hide the response to the first request.
      if (waitsFor === undefined && !isCopying && error.code !== "outcome_unknown") throw error;
      const isGone = error.code === "not_found" ||
        (error.code === "removed" && client.urls.length === 1 && cluster.node === name);
      if (isGone) return { done: true, nodeId: null };
      failureCount = isCopying ? 0 : failureCount + 1;
      if (!temporaryCodes.includes(error.code)) throw error;
      if (failureCount >= failureCountMax) {
        const advice = `keep ${name} running, and repeat the command`;
        throw new CliError(error.code, `${error.message}; ${advice}`, { cause: error.cause });
      }
      tell(error.message);
      // The node has already waited. During a pause, this command would miss a cancellation.
      if (isCopying) continue;
    }
    await new Promise((resolve) => setTimeout(resolve, lookMs));
  }
}

/** Before version 20, a router never learns when the shards have changed their voters. */
async function canConfirm(client: ServerCalls, { role }: ClusterStatus): Promise<boolean> {
  if (role !== "router") return true;
  const { state, protocol } = await client.json<Upgrade>("/v1/admin/upgrade");
  return state === "finalized" && protocol >= 20;
}

/** Counts the placed shards that have left the member, until it is disposed of. */
function drawProgress(io: CliIo, client: ServerCalls, { name, cluster }: Removal): Disposable {
  const progress = new Progress(io, { unit: "shards", isDeferred: true });
  let total = 0;
  let isLooking = false;
  const look = async (): Promise<void> => {
    if (isLooking || typeof cluster.replicas !== "number") return;
    isLooking = true;
    const left = (await shardsOf(client).catch(ignore(CliError)))?.filter(({ replicas }) =>
      replicas.some(({ node, machine }) => node === name || machine === name)
    );
    isLooking = false;
    if (left === undefined) return;
    total = Math.max(total, left.length);
    progress.update(total - left.length, total);
  };
  const timer = setInterval(look, lookMs);
  return {
    [Symbol.dispose](): void {
      clearInterval(timer);
      progress.stop();
    },
  };
}
