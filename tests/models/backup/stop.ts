/**
 * An exhaustive model of the clean stop (`server/backup/archiving/clean_stop.ts`), with the real outlook rule. Three voters
 * stop at any times while clients write through those that run.
 *
 * Property: once all nodes are gone, the archive has every acknowledged write.
 *
 * Assumed: writes and uploads need a majority; no node crashes; the store responds before the timeout.
 *
 * @module
 */
import { quorumImpactOf } from "../../../server/backup/archiving/quorum_impact.ts";

/** Deliberate faults, each of which loses a write. */
export const stopMistakes = {
  marked_late: "a node asks the others before it marks itself as stopping",
  no_hold: "the other nodes keep writing during the last flush",
  writes_not_awaited: "the last flush does not wait for the writes in progress",
  hold_ends_with_owner: "a hold ends while another stopping node still votes",
} as const;

/** One of {@linkcode stopMistakes}. */
export type StopMistake = keyof typeof stopMistakes;

interface ModelNode {
  readonly phase: "running" | "asking" | "holding" | "flushing" | "closing" | "gone";
  /** The next node to ask or to hold. */
  readonly next: number;
  readonly presentIds: readonly number[];
  readonly stayingIds: readonly number[];
  /** The number of writes that its flush covers. */
  readonly version: number;
  readonly isWriting: boolean;
  /** It starts no write while any of these is present. */
  readonly heldFor: readonly number[];
}

interface State {
  readonly nodes: readonly ModelNode[];
  readonly acknowledged: number;
  readonly archived: number;
}

const ids = [0, 1, 2];
const groups = [{ voters: ids, votersOutgoing: [] }];
const writeCountMax = 1;
const blank = { next: 0, presentIds: [], stayingIds: [], version: 0 };

/** Visits every reachable state. Returns one that has lost a write, as JSON; undefined if there is none. */
export function findLoss(mistake?: StopMistake): string | undefined {
  const node: ModelNode = { ...blank, phase: "running", isWriting: false, heldFor: [] };
  const open: State[] = [{ nodes: ids.map(() => node), acknowledged: 0, archived: 0 }];
  const seen = new Set<string>();
  for (let state = open.pop(); state !== undefined; state = open.pop()) {
    const text = JSON.stringify(state);
    if (seen.has(text)) continue;
    seen.add(text);
    const isOver = state.nodes.every(({ phase }) => phase === "gone");
    if (isOver && state.archived < state.acknowledged) return text;
    for (const id of ids) {
      const steps = [writeStep(state, id), stopStep(state, { id, mistake })];
      open.push(...steps.filter((step) => step !== undefined));
    }
  }
  return undefined;
}

function writeStep(state: State, id: number): State | undefined {
  const { nodes, acknowledged } = state;
  const { phase, isWriting, heldFor } = nodes[id];
  if (isWriting) {
    const done = changed(state, id, { isWriting: false });
    return hasMajority(state) ? { ...done, acknowledged: acknowledged + 1 } : done;
  }
  const isHeld = heldFor.some((other) => nodes[other].phase !== "gone");
  const count = acknowledged + nodes.filter((node) => node.isWriting).length;
  if (phase !== "running" || isHeld || count >= writeCountMax) return undefined;
  return changed(state, id, { isWriting: true });
}

function stopStep(
  state: State,
  { id, mistake }: { readonly id: number; readonly mistake: StopMistake | undefined },
): State | undefined {
  const node = state.nodes[id];
  const { next, presentIds, stayingIds } = node;
  const other = state.nodes.at(next);
  switch (node.phase) {
    case "running":
      return node.isWriting ? undefined : changed(state, id, { phase: "asking" });
    case "asking": {
      if (other === undefined) {
        const isLast = quorumImpactOf(groups, node) === "ends";
        return changed(state, id, isLast ? { phase: "holding", next: 0 } : closing);
      }
      const isUnmarked = other.phase === "running" ||
        (mistake === "marked_late" && other.phase === "asking" && next !== id);
      return changed(state, id, {
        next: next + 1,
        presentIds: other.phase === "gone" ? presentIds : [...presentIds, next],
        stayingIds: isUnmarked ? [...stayingIds, next] : stayingIds,
      });
    }
    case "holding": {
      if (other === undefined) {
        const isWriting = state.nodes.some((one) => one.isWriting);
        if (isWriting && mistake !== "writes_not_awaited") return undefined;
        return changed(state, id, { ...blank, phase: "flushing", version: state.acknowledged });
      }
      const stoppingIds = mistake === "hold_ends_with_owner"
        ? [id]
        : presentIds.filter((one) => !stayingIds.includes(one));
      const heldFor = mistake === "no_hold" || other.phase !== "running"
        ? other.heldFor
        : ids.filter((one) => other.heldFor.includes(one) || stoppingIds.includes(one));
      return changed(changed(state, next, { heldFor }), id, { next: next + 1 });
    }
    case "flushing": {
      const archived = Math.max(state.archived, hasMajority(state) ? node.version : 0);
      return changed({ ...state, archived }, id, closing);
    }
    case "closing":
      return changed(state, id, { phase: "gone", heldFor: [] });
    case "gone":
      return undefined;
  }
}

const closing: Partial<ModelNode> = { ...blank, phase: "closing" };

function hasMajority({ nodes }: State): boolean {
  return 2 * nodes.filter(({ phase }) => phase !== "gone").length > nodes.length;
}

function changed(state: State, id: number, change: Partial<ModelNode>): State {
  return { ...state, nodes: state.nodes.with(id, { ...state.nodes[id], ...change }) };
}
