/**
 * `recover-quorum` and `restore --data-dir` for simulated clusters. Each starts a new cluster of one node.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { readConfiguration } from "../../../server/backup/restore/archived_configuration.ts";
import { RecoveryTargets } from "../../../server/backup/restore/recovery_target.ts";
import { restoreFolder, traceRestore } from "../../../server/backup/restore/restored_folder.ts";
import { recoverQuorum } from "../../../sharding/cluster/bootstrap/recover_quorum.ts";
import { readIdentity, writeIdentity } from "../../../sharding/cluster/directory/identity.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  type ObjectStore,
  withSelectedLogs,
  wrapStore,
} from "../../../storage/mod.ts";
import { DiskImage } from "../disk/disk_image.ts";
import { SimDisk } from "../disk/sim_disk.ts";
import { dataDirectory } from "../node/single_node.ts";
import type { Site, SiteOptions, Sites } from "./sites.ts";

/** Cuts the power of all nodes. */
export function stop(site: Site): void {
  for (const name of site.names) site.kill(name);
}

/** A hook that fails all uploads of a cluster except for promotion records, so that it gets no timeline. */
export function onlyRecords(method: string, name: string): Promise<void> {
  return method === "put" && !/^(promoted|standby)\//.test(name)
    ? Promise.reject(new ArchiveError("store_unavailable", "Cut"))
    : Promise.resolve();
}

/** Stops a cluster, and recovers a copy of one node's disk. The old cluster can therefore return. */
export async function recover(
  sites: Sites,
  lost: Site,
  { survivor = lost.names[0], beforeStart, mustFence, ...options }: SiteOptions & {
    readonly survivor?: string;
    readonly mustFence?: boolean;
    readonly beforeStart?: () => Promise<unknown>;
  } = {},
): Promise<Site> {
  stop(lost);
  const host = hostOf(sites, lost.diskOf(survivor));
  await sites.clock.sleep(1_000);
  await recoverQuorum({ ...host, isConfirmed: true, mustFence });
  await beforeStart?.();
  const lone = { name: survivor, image: host.disk.image };
  return await sites.open(`recovered${sites.all.length}`, { backupFlags: {}, ...options, lone });
}

/** Tells whether a disk has all shards. */
export async function canRecover(sites: Sites, image: DiskImage): Promise<boolean> {
  const report = await recoverQuorum({ ...hostOf(sites, image), isConfirmed: false });
  return report.lackingGroupIds.length + report.newGroupIds.length === 0;
}

/**
 * Restores a timeline, by default to its end.
 *
 * @param options.beforeStart Runs between the restore and the first start.
 * @param options.isUncounted It can neither read the records of takeovers nor leave a trace.
 * @param options.from A copy of the archive, which is read instead.
 */
export async function restore(
  sites: Sites,
  past: string,
  { beforeStart, isUncounted, from = sites.store, version, ...options }: SiteOptions & {
    readonly version?: number;
    readonly beforeStart?: () => Promise<unknown>;
    readonly isUncounted?: boolean;
    readonly from?: ObjectStore;
  } = {},
): Promise<Site> {
  const store = await withSelectedLogs(from);
  const to = version ?? (await (await RecoveryTargets.read({ store, past })).latest()).version;
  const target = { store, folder: `${past}/`, to };
  const configuration = await readConfiguration({ ...target, nowMicros: sites.clock.wallMicros() });
  const [host, name] = [hostOf(sites, new DiskImage()), `restored${sites.all.length}`];
  const refuse = (): Promise<never> => Promise.reject(new ArchiveError("store_refused", "Denied"));
  const recordStore = isUncounted ? wrapStore(store, refuse) : undefined;
  const report = await restoreFolder({
    ...{ ...host, ...target, configuration, recordStore },
    nodeName: name,
  });
  if (!isUncounted) await traceRestore(from, target.folder, report);
  if (options.protocolVersion !== undefined) {
    // An earlier release records its own protocol.
    const identity = await readIdentity(host.disk, dataDirectory);
    ok(identity !== undefined);
    await writeIdentity(host.disk, dataDirectory, {
      ...identity,
      protocol: options.protocolVersion,
    });
  }
  if (beforeStart !== undefined) await beforeStart();
  return await sites.open(name, {
    backupFlags: {},
    ...options,
    lone: { name, image: host.disk.image },
  });
}

/** Copies the archive as it is now. Later changes do not reach the copy. */
export async function copyArchive(sites: Sites): Promise<ObjectStore> {
  const copy = sites.storeOf(`s3://copy${sites.all.length}`);
  for (const { name } of await sites.store.list("")) {
    const bytes = await sites.store.get(name);
    if (bytes !== undefined) await copy.put(name, bytes);
  }
  return copy;
}

/** Waits until a cluster ships its log into a timeline that can be restored, and returns that timeline. */
export async function settledTimeline(sites: Sites, site: Site): Promise<string> {
  await sites.until(() =>
    site.archiveStatus?.phase === "shipping" && site.archiveStatus.isProtected
  );
  return site.archiveStatus?.state.past ?? "";
}

function hostOf({ clock, random, all }: Sites, image: DiskImage) {
  const disk = new SimDisk(image, { clock, latencyMs: () => 0.2 });
  return {
    disk,
    clock,
    dataDirectory,
    logger: silentLogger,
    random: random.fork(`tool ${all.length}`),
  };
}
