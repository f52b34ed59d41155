/** Mistakes that can be planted, and whether they are. @module */

/** Says of each mistake what it does. */
export const mistakes = {
  cut_below: "a restore to T leaves out T itself",
  newest_read: "a piece ends at the newest version, not at a closed one",
  one_shard_asked: "a version counts as closed once one shard has closed it",
  horizon_unread: "the archiver does not look whether VACUUM has passed what it reads",
  horizon_read_once: "the archiver looks at the horizons before a read, and not behind it",
  vacuum_runs_ahead: "VACUUM does not wait for what is not archived",
  unheard_is_none: "a new process that has not heard of an archive yet takes it that there is none",
  position_first: "the position moves before the store has the piece",
  gap_hidden: "the archiver goes on behind a gap as if there were none",
  gap_gathered: "pieces with a gap between them are gathered into one",
  gathered_newest: "gathering keeps the newest write of each key only",
  gathered_early: "gathering deletes pieces before the large one is there",
  deletes_left_out: "an incremental backup leaves deletes out",
  manifest_first: "a backup's manifest is written before its tables",
  full_uncut: "a restore takes what a full backup's tables have beyond its version",
  full_unheld: "a full backup does not look whether its hold has ended",
  full_beyond: "a full backup counts before the log has passed it",
  older_wins: "a restore lets an older piece win over a newer one",
  expire_by_start: "expire deletes what begins before the full backup, not what ends before",
  expire_to_window: "expire deletes the log up to the window, not up to a backup before it",
  expire_unread: "expire trusts a full backup that nobody has read",
  expire_newest: "expire keeps the newest full backup only, whatever the window says",
  old_state_trusted:
    "a process takes itself for the archiver because the state of its disk says so",
  uncompared: "a cluster that lost commits goes on in the same archive",
  let_go_uncompared: "a gap is declared before archive and cluster were compared",
  names_shared: "two backups of one version write under the same names",
  unwatched: "cloned disks go on in the archive of the original",
  unlooked: "an archiver that was silent for long goes on without a look at the log",
  pending_shared: "two archivers write to the same pending log",
  pending_uncompared: "a pending log starts at the end of the timeline without a comparison",
  pending_uncut: "a restore from a pending log also reads the timeline after the log's base",
  pending_joined_late: "a standby that has passed the base of a pending log applies it",
} as const;

/** One of them. */
export type Mistake = keyof typeof mistakes;

/** The one that is planted now. */
export const planted: { mistake: Mistake | undefined } = { mistake: undefined };

/** Tells whether a mistake is planted. */
export function has(mistake: Mistake): boolean {
  return planted.mistake === mistake;
}

/** The history that shows each: `main.ts mistakes` finds it again where the model has changed. */
export const shownBy: Readonly<Record<Mistake, number>> = {
  cut_below: 2,
  newest_read: 1,
  one_shard_asked: 1,
  horizon_unread: 4,
  horizon_read_once: 1_136,
  vacuum_runs_ahead: 2,
  unheard_is_none: 2,
  position_first: 14,
  gap_hidden: 1,
  gap_gathered: 79,
  gathered_newest: 72,
  gathered_early: 72,
  deletes_left_out: 200,
  manifest_first: 40,
  full_uncut: 22_582,
  full_unheld: 863,
  full_beyond: 537,
  older_wins: 2,
  expire_by_start: 1_027,
  expire_to_window: 1_027,
  expire_unread: 333,
  expire_newest: 452,
  old_state_trusted: 531,
  uncompared: 31,
  let_go_uncompared: 104_032,
  names_shared: 13_566,
  unwatched: 45_138,
  unlooked: 216,
  pending_shared: 32,
  pending_uncompared: 227,
  pending_uncut: 32,
  pending_joined_late: 32,
};
