/**
 * The first start on a data directory that a release before 0.6.0 may have written.
 *
 * This release uses the commands of peer protocol 19 from its first write on. Older releases cannot run beside it, and
 * must not return to the directory. Release 0.6.0 must still be able to, so the barrier is the format of the meta
 * group's file, and not that of `NODE`.
 *
 * @module
 */
import { ConsensusError, protocolVersionMin, versionRefusal } from "../../consensus/mod.ts";
import { ignoring } from "../../storage/env/mod.ts";
import { StorageError } from "../../storage/mod.ts";
import { askWho, type PeerCheckConfig } from "../cluster/bootstrap/peer_checks.ts";
import {
  type DataFolder,
  groupDirectory,
  type HostedFolder,
  metaGroupId,
} from "../cluster/directory/data_folder.ts";
import { type NodeIdentity, readIdentity } from "../cluster/directory/identity.ts";
import { type MetaFile, MetaMachine, readMetaFile } from "../cluster/directory/meta_machine.ts";
import { emptyMetaState } from "../cluster/state/meta_state.ts";

/**
 * Refuses to convert a directory while a member uses a protocol that this release does not support. Must be called
 * before the first write to the directory.
 *
 * @throws {ConsensusError} `refused`.
 */
export async function checkRollingUpgrade(config: PeerCheckConfig): Promise<void> {
  const { disk, dataDirectory } = config;
  // Opening the directory reports a failure.
  const identity = ignoring(StorageError, () => readIdentity(disk, dataDirectory));
  if (identity === undefined || identity.protocol !== undefined) return;
  const file = ignoring(StorageError, () => metaFileOf(config));
  if (file !== undefined && !file.isOlder) return;
  const members = file?.state.members.length ? file.state.members : identity.founders;
  const others = members.filter(({ nodeId }) => nodeId !== identity.nodeId);
  const addresses = [...others.map(({ peerAddress }) => peerAddress), ...config.addresses];
  const older = (await askWho({ ...config, addresses }))
    .filter(({ failure = "" }) => versionRefusal.test(failure)).map(({ address }) => address);
  if (older.length === 0) return;
  throw new ConsensusError(
    "refused",
    `Cannot upgrade ${dataDirectory}: there is no rolling upgrade from the release that runs at ` +
      `${older.join(", ")}, which uses a peer protocol below ${protocolVersionMin}. The ` +
      "directory is unchanged, and the old release can still use it. Upgrade all nodes to 0.6.0 " +
      "and run `ankylo upgrade finalize` first, or stop all nodes, then start them with this " +
      "release: see docs/runbooks/upgrade.md",
  );
}

/**
 * Makes releases before 0.6.0 refuse a directory. Must be called before its groups are opened, and after the
 * checks that may refuse it: the operator then still has the old release.
 *
 * @throws {StorageError}
 */
export async function excludeOlderReleases(
  folder: HostedFolder,
  { protocol, lastSegment }: NodeIdentity,
): Promise<void> {
  if (protocol !== undefined) return;
  const { dataDirectory, logger } = folder;
  const file = metaFileOf(folder);
  if (file !== undefined && !file.isOlder) return;
  await MetaMachine.store(
    { ...folder, directory: groupDirectory(dataDirectory, metaGroupId) },
    file ?? { index: 0, term: 0, state: emptyMetaState },
  );
  if (file === undefined && lastSegment === 0) return;
  logger.log("info", "data_directory_upgraded", {
    directory: dataDirectory,
    protocol: protocolVersionMin,
    reason: "releases before 0.6.0 can no longer open it, and this cannot be undone",
  });
}

/**
 * Tells whether a directory records that its cluster has reached protocol 19. If it cannot be read, the result is true,
 * because opening it reports the cause.
 */
export function isFinalizedDirectory(folder: DataFolder): boolean {
  return ignoring(StorageError, () => {
    const { protocol } = readIdentity(folder.disk, folder.dataDirectory) ?? {};
    return (protocol ?? metaFileOf(folder)?.state.finalizedProtocol ?? 0) >= protocolVersionMin;
  }) ?? true;
}

function metaFileOf({ disk, dataDirectory }: DataFolder): MetaFile | undefined {
  return readMetaFile(disk, groupDirectory(dataDirectory, metaGroupId));
}
