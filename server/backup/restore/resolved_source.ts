/**
 * The first step of every restore and of a drill: from an opened archive to a timeline, a version and a pending log.
 *
 * @module
 */
import {
  type ObjectStore,
  type PendingLog,
  readingCopies,
  selectPendingLogs,
  withPendingLog,
} from "../../../storage/mod.ts";
import { type RecoveryTarget, RecoveryTargets, type TargetScope } from "./recovery_target.ts";

/** What a restore reads. */
export interface ResolvedSource<Target = RecoveryTarget> {
  /** The archive, with the selected pending logs in place. */
  readonly store: ObjectStore;
  readonly target: Target;
  /** Set if the target lies in a pending log. */
  readonly pendingLog: PendingLog | undefined;
  /** True if a pending log that only an operator can select goes beyond the target. */
  readonly hasLaterRival: boolean;
}

/** How a pending log is chosen. */
export interface PendingLogChoice {
  /** The name of a pending log, or `none`; by default the one that continues its timeline. */
  readonly pendingLog?: string;
  /** Receives each pending log that may belong to a clone. */
  onAmbiguous?(log: PendingLog): void;
}

/** How a target is chosen. */
export interface SourceChoice<Target> extends PendingLogChoice {
  /** Interprets the operator's target. It may be called twice. */
  pick(targets: RecoveryTargets, scope: TargetScope): Promise<Target>;
}

/** Resolves a recovery target. @throws {ArchiveError} */
export async function resolveSource<Target extends Pick<RecoveryTarget, "timeline" | "version">>(
  archive: TargetScope,
  { pendingLog: named, pick, onAmbiguous }: SourceChoice<Target>,
): Promise<ResolvedSource<Target>> {
  const { own } = archive;
  const complete = readingCopies(archive.store);
  // A running cluster means its own history, and a pending log may be that of its clone.
  const choice = named ?? (own === undefined ? undefined : "none");
  const { selected, ambiguous } = await selectPendingLogs(complete, {
    timeline: archive.past,
    choice,
  });
  for (const log of ambiguous) onAmbiguous?.(log);
  const store = selected.reduce(withPendingLog, complete);
  // Naming a pending log also names its timeline.
  const past = archive.past ?? (named && selected.at(0)?.timeline);
  const scope = { store, past, own };
  const target = await RecoveryTargets.find(scope, (targets) => pick(targets, scope));
  const { timeline: { folder }, version } = target;
  return {
    store,
    target,
    pendingLog: selected.find(({ timeline, base }) => `${timeline}/` === folder && base < version),
    hasLaterRival: ambiguous.some(({ end }) => end > version),
  };
}
