/**
 * Checks at the end of a simulation that every pool, pin, cursor and lock table of the running nodes becomes empty.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import type { Node } from "../../../server/node/mod.ts";
import { heldByRunningNode } from "../../support/held_resources.ts";
import type { Scheduler } from "../time/scheduler.ts";

interface Member {
  readonly name: string;
  readonly node: Node | undefined;
}

/** Outlasts abandoned requests, and then the leases of their cursors and snapshots. */
const releasedMsMax = 200_000;
/** Out of step with periodic jobs. */
const pollMs = 130;

/** Rejects unless each node holds nothing at some moment. The clients have ended, and the caller runs the scheduler. */
export async function judgeLeaks(members: readonly Member[], scheduler: Scheduler): Promise<void> {
  const endMs = scheduler.nowMs + releasedMsMax;
  const isBusy = (member: Member): boolean => heldBy(member).length > 0;
  let busy = members.filter(isBusy);
  while (busy.length > 0 && scheduler.nowMs < endMs) {
    await new Promise<void>((resolve) => scheduler.after(pollMs, resolve));
    busy = busy.filter(isBusy);
  }
  deepEqual(busy.flatMap(heldBy), [], `Resources were not released: ${busy.flatMap(heldBy)}`);
}

function heldBy({ name, node }: Member): string[] {
  return node === undefined ? [] : heldByRunningNode(node).map((held) => `${name} has ${held}`);
}
