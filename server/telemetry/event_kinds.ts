/**
 * Descriptions of the cluster events, for OpenAPI and the generated reference.
 *
 * @module
 */
import type { ClusterEvent } from "../node/mod.ts";

/** What each kind of event reports. */
export const eventKinds: Readonly<Record<ClusterEvent["kind"], string>> = {
  created: "The cluster was bootstrapped",
  election: "A Raft group elected a leader",
  transfer: "Leadership was transferred",
  failover: "A leader change was forced",
  join: "A node joined the cluster",
  add: "A member was registered before joining",
  remove: "A member was removed",
  promote: "A learner was promoted to voter",
  drain: "A member began draining",
  undrain: "A member stopped draining",
  replace: "A member was replaced",
  member_lost: "A member has been unreachable for 3 s; without a quorum, recorded after its return",
  member_found: "A lost member is reachable again",
  membership: "The membership of a Raft group changed",
  settings: "Cluster settings or the layout of the leaders changed, or an upgrade was finalized",
  split: "A shard split started, completed or was aborted",
  merge: "A shard merge started, completed or was aborted",
  move: "A replica move started or completed, or a shard's preferred leader changed",
  damage: "Corruption was detected or repaired on `node`; `reason` names any quarantined copy",
  clock: "A node's clock disagrees with the majority",
  recovered: "A group that had lost its quorum was recovered by force",
  reconciled: "A repair after a forced recovery, or its result",
  restored: "The cluster was restored from an archive",
  undo: "`ankylo undo` started, finished or failed",
  standby: "The cluster started or stopped replaying an archive",
  archive_late: "An archive is unreachable",
  archive_back: "Archiving resumed",
  archive_gap: "Part of the log will never be archived",
  archive_cloned: "A clone of this cluster writes to the same archive; a new timeline starts",
  archive_forgotten: "An archive was deregistered and no longer retains old versions",
  commits_lost: "The archive has commits that the cluster lacks; a new timeline starts",
  backup_failed: "An archive job failed or found corruption",
  backups_deleted: "An operator deleted backups that the backup policy keeps",
  drill: "A restore drill passed",
  drill_failed: "A restore drill failed",
  link:
    "A link was added or removed, changed state, dropped a message, stopped retaining the log or failed a check",
  clock_skew: "The clock of a linked cluster is skewed",
  conflicts_dropped: "Conflict records were evicted by newer ones; reported at most once a minute",
};
