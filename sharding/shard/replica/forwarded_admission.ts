/**
 * Decides which forwarded commands wait for the memory of the leader (`rpc/peer_budget.ts`), and in which pool.
 *
 * @module
 */
import { latin1Decode, type Reservation } from "../../../storage/env/mod.ts";
import { commandPolicyOf, decodeCommand } from "../commands/command.ts";
import { type AppliedResult, readSizeOf } from "../model/command_result.ts";
import type { GroupCallHandler, GroupView } from "../rpc/group_calls.ts";
import type { Demand, PeerBudget } from "../rpc/peer_budget.ts";

/** Such a command takes no more memory than its place in a queue would. */
const exemptSizeBytesMax = 1_024;
const smallSizeBytesMax = 16_384;
/** Covers the request ID and the start of the key. Calls that agree in it merely take each other's turn. */
const idSizeBytes = 256;

/** Returns a handler of one command, or of a sequence, that stays within a budget. */
export function withinBudget<
  Commands extends Uint8Array | readonly Uint8Array[],
  Answer extends AppliedResult | readonly unknown[],
>(
  budget: PeerBudget | undefined,
  group: GroupView,
  serve: GroupCallHandler<Commands, Answer>,
): GroupCallHandler<Commands, Answer> {
  if (budget === undefined) return serve;
  // An async function, or a closure in this one, would keep the commands in memory while they wait.
  return (question, options, source) => {
    const commands = question instanceof Uint8Array
      ? [question]
      : question as readonly Uint8Array[];
    const need = needOf(commands);
    if (need === undefined || source === undefined) return serve(question, options);
    const [first] = commands;
    const start = latin1Decode(first, 0, Math.min(first.length, idSizeBytes));
    const grant = budget.acquireOrDefer(
      { ...need, source, group, deadlineMs: options.deadlineMs },
      `${source}/${group.groupId}/${first.length}/${start}`,
    );
    return grant instanceof Promise ? grant : releaseAfter(serve(question, options), budget, grant);
  };
}

/** Returns undefined for commands that never wait. */
function needOf(
  commands: readonly Uint8Array[],
): Pick<Demand, "pool" | "sizeBytes" | "returnsValues" | "holdsLocks"> | undefined {
  const [first] = commands;
  if (first === undefined) return undefined;
  const { command } = decodeCommand(first, 0, first.length);
  const returnsValues = (command.kind === "batch" ? command.operations : [{ command }])
    .some(({ command }) => command.kind === "transaction" && command.reads.length > 0);
  if (!returnsValues && commands.every(({ length }) => length <= exemptSizeBytesMax)) {
    return undefined;
  }
  let work = returnsValues ? "write with reads" : "write";
  // A write may wait for its prepares, and a patient prepare for the locks of an impatient one.
  if (command.kind === "prepare") work = command.isPatient ? "patient prepare" : "prepare";
  else if (commandPolicyOf(command).commitPhase !== "none") return undefined;
  const sizeBytes = commands.reduce((sum, { length }) => sum + length, 0);
  const pool = sizeBytes > smallSizeBytesMax ? `large ${work}` : work;
  return { pool, sizeBytes, returnsValues, holdsLocks: work === "patient prepare" };
}

async function releaseAfter<Answer extends AppliedResult | readonly unknown[]>(
  running: Promise<Answer>,
  budget: PeerBudget,
  grant: Reservation,
): Promise<Answer> {
  try {
    const answer = await running;
    budget.noteResponse(grant, readBytesOf(answer));
    return answer;
  } finally {
    budget.release(grant);
  }
}

function readBytesOf(answer: AppliedResult | readonly unknown[]): number {
  return "outcome" in answer ? readSizeOf(answer) : 0;
}
