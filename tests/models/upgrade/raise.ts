/**
 * A model of one member's directory while the cluster version is raised (`sharding/cluster/version_mark.ts`).
 *
 * The member applies the committed entry, marks its directory, and then uses the new version. It may crash at any
 * time, lose what is not synced, and restart with either release. The old release reads the mark before anything else.
 *
 * Properties:
 * - The old release never opens a directory on which the new version was used, or reported as final.
 * - Until the entry is committed, the old release can start.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

export type RaiseMistake = "used_when_applied" | "used_before_sync" | "marked_when_offered";

interface State {
  readonly isCommitted: boolean;
  readonly isApplied: boolean;
  readonly mark: "absent" | "written" | "synced";
  readonly wasUsed: boolean;
  readonly process: "old" | "new" | "refused";
  readonly restartCount: number;
}

const restartCountMax = 3;

export function raise(mistake?: RaiseMistake): Model<State> {
  return {
    initial: {
      isCommitted: false,
      isApplied: false,
      mark: "absent",
      wasUsed: false,
      process: "new",
      restartCount: 0,
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => stepsOf(state, mistake),
    isFinished: ({ wasUsed, process }) => wasUsed || process !== "new",
    judge: () => undefined,
  };
}

function stepsOf(before: State, mistake: RaiseMistake | undefined): Step<State>[] {
  const steps: Step<State>[] = [];
  const add = (label: string, change: Partial<State>, isChance = false): void => {
    const state = { ...before, ...change };
    steps.push({ label, state, isChance, violation: violationOf(state) });
  };
  const { isCommitted, isApplied, mark, wasUsed, process } = before;
  if (process === "new") {
    if (!isCommitted) add("commit", { isCommitted: true });
    if (isCommitted && !isApplied) add("apply", { isApplied: true });
    const mayMark = isApplied || mistake === "marked_when_offered";
    if (mayMark && mark === "absent") add("write the mark", { mark: "written" });
    if (mark === "written") add("sync the mark", { mark: "synced" });
    const mayUse = mark === "synced" || (mistake === "used_when_applied" && isApplied) ||
      (mistake === "used_before_sync" && mark === "written");
    if (mayUse && isCommitted && !wasUsed) add("use the new version", { wasUsed: true });
  }
  if (before.restartCount === restartCountMax) return steps;
  const restartCount = before.restartCount + 1;
  const crashed = {
    restartCount,
    isApplied: false,
    mark: mark === "synced" ? mark : "absent",
  } as const;
  add("restart with the new release", { ...crashed, process: "new" }, true);
  const old = mark === "synced" ? "refused" : "old";
  add("restart with the old release", { ...crashed, process: old }, true);
  return steps;
}

function violationOf({ isCommitted, wasUsed, process }: State): string | undefined {
  if (process === "old" && wasUsed) return "the old release opens a newer directory";
  return process === "refused" && !isCommitted ? "a rollback is refused too early" : undefined;
}
