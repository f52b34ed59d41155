/**
 * The node settings that a cluster can store.
 *
 * They are fields of `ClusterSettings`, so archives, restores and standbys carry them like its other fields.
 *
 * @module
 */

/**
 * Values by the name of their setting, in milliseconds, bytes, percent or as a count. `server/config/readers.ts`
 * verifies that these are the stored settings of the declaration. Stored: never rename. Known since version 20.
 */
export interface StoredSettings {
  readonly retention?: number;
  readonly etcdHistoryMax?: number;
  readonly autovacuum?: boolean;
  readonly vacuumDeadRatio?: number;
  readonly vacuumIoMax?: number;
  readonly vacuumInterval?: number;
  readonly valueSizeMax?: number;
  readonly queryEntriesMax?: number;
  readonly streamIdle?: number;
  readonly watchLagMax?: number;
  readonly slowRequest?: number;
  readonly archiveEvery?: number;
  readonly archiveBacklog?: number;
  readonly linkLogMax?: number;
  readonly linkRetention?: number;
}
