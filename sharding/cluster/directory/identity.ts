/**
 * The identity of a data folder: the file `NODE`, written before anything else.
 *
 * ```
 * {"format":3,"clusterId":"<32 hex digits>","nodeName":"<name>","nodeId":1,"nonce":"<32 hex digits>",
 *  "role":"data","founders":[…],"isFounder":true,"lastSegment":1,"checksum":"<8 hex digits>"}
 * ```
 *
 * The file is written under another name, synced and renamed, and then the folder is synced. So it is
 * either missing or whole. The checksum is the CRC-32 of the JSON array of the other values. Nothing else
 * is created before `NODE` is durable, so a folder with data and without `NODE` has lost it. The other way
 * round, `lastSegment` tells of a log that has lost its newest segments, or all of them: the node must not
 * vote with what is left.
 *
 * Format 4 has two more fields before the checksum, `"shardCount":4,"partition":{"kind":"tag"}`. It is written
 * only if the cluster has several shards or another partition rule, so that older versions open all other
 * folders. Format 2 has no `lastSegment`. Format 1 belongs to a lone node and has neither id, nonce, role nor
 * founders. They are read, and written anew. Format 5 is format 4 and `"shards"`, once one was split or merged.
 * Format 6 is the same for a folder that need not hold all shards: older versions would take it for the whole.
 * Format 7 is that of a folder with encryption, with or without `"shards"`: older versions would see damage in it.
 *
 * From cluster version 20 on, the format is `"peer protocol N"`: the fields of format 7, and `"isEncrypted"`. Every
 * release reads this file first, so an older one refuses the directory unchanged, and quotes the format in its error.
 *
 * `CLAIM` holds the nonce of a node that is not in a cluster yet: see `founding.ts`. It goes once `NODE` is
 * there, because a nonce counts once.
 *
 * `REMOVED` says that the node was removed from its cluster: `{"clusterId","nodeId","reason"}`. It counts
 * only for the identity that it names: `recover_quorum.ts` may turn the folder into a new cluster.
 *
 * Invariant: everything returned here is durable, with its file name. Other nodes learn the
 * contents, and a killed process may have left a name that a power cut would still remove.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { type NewestSegment, type NodeId, protocolVersionMax } from "../../../consensus/mod.ts";
import { type Disk, type Logger, type Random, withFile } from "../../../storage/env/mod.ts";
import { DiskError, Semaphore, tryParseJson } from "../../../storage/env/mod.ts";
import { folderLayouts, ownEntries, StorageError } from "../../../storage/mod.ts";
import type { Member, MemberRole } from "../state/member.ts";
import { layoutFrom, layoutText, plainLayout, type ShardLayout } from "../state/shard_layout.ts";
import { firstShards, type ShardRecord } from "../state/shards_state.ts";

/** Formats of a folder with encryption, with some shards, with all, with the first ones, and with the plain layout. */
const identityFormat = 7;
const placedFormat = 6;
const shardsFormat = 5;
const layoutFormat = 4;
const plainFormat = 3;
const versionedFormat = /^peer protocol (\d+)$/;
/** Release 0.6.0 cannot read the versioned format, so its version is not stored here. */
const versionedProtocolMin = 20;
/** The name of the file with the identity. */
export const identityName = "NODE";
/** Tells what is being restored into a folder; gone once `NODE` is there. See `backup/restore/restored_folder.ts`. */
export const restoreMarkName = "RESTORE";
const claimName = "CLAIM";
const removalName = "REMOVED";
const identitySizeBytesMax = 1_048_576;
const clusterIdSizeBytes = 16;

/** The contents of `NODE`. */
export interface NodeIdentity extends ShardLayout {
  /** A random id of the cluster; 32 hex digits. */
  readonly clusterId: string;
  /** The node's name at its last start. */
  readonly nodeName: string;
  /** From 1. Never used for another node. */
  readonly nodeId: NodeId;
  /** A random number of this folder; 32 hex digits. */
  readonly nonce: string;
  readonly role: MemberRole;
  /** The first members of the cluster, or the members at the time when this node joined. */
  readonly founders: readonly Member[];
  /** Set if this node is one of the first members. */
  readonly isFounder: boolean;
  /** The newest segment of the log; 0 before the log has begun. */
  readonly lastSegment: number;
  /** Absent while the folder has the shards with which the cluster was made. */
  readonly shards?: HeldShards;
  /** The cluster version that this directory requires. It is stored from version 20 on. */
  readonly protocol?: number;
}

/** The shards of a folder (`node/shard_set.ts`). */
export interface HeldShards {
  /** The step of the meta group's list (`stepOf`), when they were noted. */
  readonly epoch: number;
  /** In order. They cover all hashes, unless shards are placed. */
  readonly serving: readonly ShardRecord[];
  readonly coming: readonly ShardRecord[];
  /** All shards of the cluster, once each is on some nodes only. */
  readonly placed?: readonly ShardRecord[];
}

/** Returns the shards of a folder. */
export function heldShards(identity: ShardLayout & Pick<NodeIdentity, "shards">): HeldShards {
  return identity.shards ?? { epoch: 0, serving: firstShards(identity).current, coming: [] };
}

/** Returns the machine if a folder is that of a further thread. */
export function machineIn({ founders, nodeId }: NodeIdentity): string | undefined {
  return founders.find((member) => member.nodeId === nodeId)?.machine;
}

/** Dependencies of an identity, and the name for a new one. */
export interface IdentityConfig {
  readonly disk: Disk;
  readonly random: Random;
  readonly logger: Logger;
  readonly directory: string;
  readonly nodeName: string;
  /** The layout of a new cluster, as far as it is given. */
  readonly layout?: Partial<ShardLayout>;
  /** The version of a new cluster. */
  readonly protocol?: number;
}

/**
 * Reads the identity of a data folder. A new folder becomes that of a lone node.
 *
 * @throws {StorageError} `corruption`, `unsupported_format`.
 */
export async function openIdentity(config: IdentityConfig): Promise<NodeIdentity> {
  const { disk, directory, nodeName, logger } = config;
  const found = readIdentity(disk, directory);
  if (found === undefined) {
    const identity = loneIdentity(nodeName, {
      clusterId: config.random.bytes(clusterIdSizeBytes).toHex(),
      nonce: config.random.bytes(clusterIdSizeBytes).toHex(),
      layout: layoutFrom(config.layout),
      protocol: config.protocol,
    });
    await writeIdentity(disk, directory, identity);
    logger.log("info", "node_created", { clusterId: identity.clusterId, nodeName });
    return identity;
  }
  // A killed process may have left a name that is not durable.
  await disk.syncDirectory(directory);
  if (found.nodeName === nodeName) return found;
  if (found.founders.length > 1 || !found.isFounder) {
    throw new StorageError(
      "io",
      `Cannot open ${directory}: it belongs to ${found.nodeName}, and this is ${nodeName}`,
    );
  }
  const founders = found.founders.map((founder) => ({ ...founder, name: nodeName }));
  const renamed = { ...found, nodeName, founders };
  await writeIdentity(disk, directory, renamed);
  logger.log("warn", "node_renamed", { before: found.nodeName, nodeName });
  return renamed;
}

/** Returns the nonce with which a new folder asks for its place in a cluster. Draws and stores it first. */
export async function openClaim(config: IdentityConfig): Promise<string> {
  const { disk, directory, random } = config;
  const path = `${directory}/${claimName}`;
  if (disk.exists(path)) {
    const nonce = readText(disk, path).trim();
    if (/^[0-9a-f]{32}$/.test(nonce)) {
      await disk.syncDirectory(directory);
      return nonce;
    }
  }
  const nonce = random.bytes(clusterIdSizeBytes).toHex();
  await writeText(disk, { directory, name: claimName, text: `${nonce}\n` });
  return nonce;
}

/** Removes the nonce of a claim, durably. Does nothing if there is none. */
export async function dropClaim(disk: Disk, directory: string): Promise<void> {
  if (!disk.exists(`${directory}/${claimName}`)) return;
  disk.remove(`${directory}/${claimName}`);
  await disk.syncDirectory(directory);
}

/** The file `NODE` of an open folder. */
export class IdentityFile {
  readonly #disk: Disk;
  readonly #directory: string;
  #identity: NodeIdentity;
  readonly #writes = new Semaphore(1);

  constructor(disk: Disk, directory: string, identity: NodeIdentity) {
    this.#disk = disk;
    this.#directory = directory;
    this.#identity = identity;
  }

  /** The place for the number of the log's newest segment. */
  get newestSegment(): NewestSegment {
    const { lastSegment: number } = this.#identity;
    return { number, keep: (lastSegment) => this.change({ lastSegment }) };
  }

  /** Stores other values, durably, after those of earlier calls. @throws {DiskError} */
  change(fields: Partial<NodeIdentity>): Promise<void> {
    return this.#writes.run(() => {
      this.#identity = { ...this.#identity, ...fields };
      return writeIdentity(this.#disk, this.#directory, this.#identity);
    });
  }
}

/** Returns the reason if the folder's node was removed from its cluster, as far as it knows. */
export function readRemoval(
  disk: Disk,
  directory: string,
  { clusterId, nodeId }: NodeIdentity,
): string | undefined {
  const path = `${directory}/${removalName}`;
  if (!disk.exists(path)) return undefined;
  const fields = parseFields(readText(disk, path), path);
  const isOwn = fields.clusterId === clusterId && fields.nodeId === nodeId;
  return isOwn ? String(fields.reason) : undefined;
}

/** Stores in the folder, durably, that its node was removed. @throws {DiskError} */
export async function writeRemoval(
  { disk, directory }: Pick<IdentityConfig, "disk" | "directory">,
  { clusterId, nodeId }: NodeIdentity,
  reason: string,
): Promise<void> {
  const text = `${JSON.stringify({ clusterId, nodeId, reason })}\n`;
  await writeText(disk, { directory, name: removalName, text });
}

/** Returns the identity of a cluster with one node. */
export function loneIdentity(
  nodeName: string,
  { clusterId, nonce, layout, protocol }: {
    readonly clusterId: string;
    readonly nonce: string;
    readonly layout: ShardLayout;
    readonly protocol?: number;
  },
): NodeIdentity {
  const founder: Member = {
    nodeId: 1,
    name: nodeName,
    role: "data",
    zone: "",
    peerAddress: "",
    apiUrl: "",
    nonce,
    isExpected: false,
    isDraining: false,
  };
  return {
    clusterId,
    nodeName,
    nodeId: 1,
    nonce,
    role: "data",
    founders: [founder],
    isFounder: true,
    lastSegment: 0,
    ...layout,
    ...protocolField(protocol),
  };
}

/** Returns the field of an identity for a cluster version, if that version is stored. */
export function protocolField(protocol = 0): Pick<NodeIdentity, "protocol"> {
  return protocol >= versionedProtocolMin ? { protocol } : {};
}

/**
 * Reads the identity of a data folder. Returns `undefined` for a new folder.
 *
 * @throws {StorageError} `corruption`, `unsupported_format`.
 */
export function readIdentity(disk: Disk, directory: string): NodeIdentity | undefined {
  const path = `${directory}/${identityName}`;
  if (!disk.exists(path)) {
    if (disk.exists(`${directory}/${restoreMarkName}`)) {
      const message =
        `Cannot open ${directory}: a restore into it was interrupted; run it again, or remove the directory`;
      throw new StorageError("io", message);
    }
    if (hasLogOrGroups(disk, directory)) {
      throw new StorageError(
        "corruption",
        `Cannot open ${directory}: it has data but no NODE file`,
      );
    }
    return undefined;
  }
  return readIdentityFile(disk, path);
}

/** Tells whether a folder has held data. A `log` or `groups` with only foreign files, as on a new volume, has not. */
export function hasLogOrGroups(disk: Disk, directory: string): boolean {
  return (["log", "groups"] as const).some((name) => {
    const path = `${directory}/${name}`;
    if (!disk.exists(path)) return false;
    return disk.list(path).length === 0 ||
      ownEntries({ disk, directory: path, layout: folderLayouts[name] }).length > 0;
  });
}

/** Tells whether a folder has an identity without encryption. @throws {StorageError} `corruption` */
export function isPlainFolder(disk: Disk, directory: string): boolean {
  const path = `${directory}/${identityName}`;
  if (!disk.exists(path)) return false;
  const { format, isEncrypted } = parseFields(readText(disk, path), path);
  return format !== identityFormat && isEncrypted !== true;
}

/** Reads an identity from a file of any name. @throws {StorageError} */
export function readIdentityFile(disk: Disk, path: string): NodeIdentity {
  const fields = parseFields(readText(disk, path), path);
  const { format, clusterId, nodeName, checksum } = fields;
  const protocol = protocolOf(format);
  const numbered = [1, 2, plainFormat, layoutFormat, shardsFormat, placedFormat, identityFormat];
  if (protocol === undefined ? !numbered.includes(Number(format)) : protocol > protocolVersionMax) {
    throw new StorageError(
      "unsupported_format",
      `Cannot open ${path}: it has format ${String(format)}, which requires a newer release`,
    );
  }
  if (typeof clusterId !== "string" || typeof nodeName !== "string") {
    throw new StorageError("corruption", `Cannot read ${path}: it lacks a field`);
  }
  const covered = format === 1 ? [1, clusterId, nodeName] : coveredOf(fields);
  const wanted = checksumOf(covered);
  if (checksum !== wanted) {
    throw new StorageError(
      "corruption",
      `Cannot read ${path}: checksum is ${String(checksum)}, want ${wanted}`,
    );
  }
  // Format 1 belongs to a lone node. The cluster's id serves as its nonce.
  if (format === 1) {
    return loneIdentity(nodeName, { clusterId, nonce: clusterId, layout: plainLayout });
  }
  // The checksum is right, so this module wrote it.
  const identity = fields as unknown as NodeIdentity;
  const { nodeId, nonce, role, founders, isFounder, lastSegment = 0 } = identity;
  return {
    ...{ clusterId, nodeName, nodeId, nonce, role, founders, isFounder, lastSegment },
    ...layoutFrom(identity),
    ...identity.shards && { shards: identity.shards },
    ...protocolField(protocol),
  };
}

/** Stores the identity of a folder, durably. @param name Of the file. */
export async function writeIdentity(
  disk: Disk,
  directory: string,
  identity: NodeIdentity,
  name = identityName,
): Promise<void> {
  const { shardCount, partition, shards, protocol, ...others } = identity;
  const isPlain = layoutText(identity) === layoutText(plainLayout);
  const format = shards?.placed === undefined ? shardsFormat : placedFormat;
  const isEncrypted = disk.keys !== undefined;
  const fields = protocol !== undefined
    ? { format: `peer protocol ${protocol}`, ...others, shardCount, partition, shards, isEncrypted }
    : isEncrypted
    ? { format: identityFormat, ...others, shardCount, partition, shards }
    : shards !== undefined
    ? { format, ...others, shardCount, partition, shards }
    : isPlain
    ? { format: plainFormat, ...others }
    : { format: layoutFormat, ...others, shardCount, partition };
  const text = JSON.stringify({ ...fields, checksum: checksumOf(coveredOf(fields)) });
  await writeText(disk, { directory, name, text: `${text}\n` });
}

/** Stores a small file, whole and durably. @throws {DiskError} */
export async function writeText(
  disk: Disk,
  { directory, name, text }: { directory: string; name: string; text: string },
): Promise<void> {
  const path = `${directory}/${name}`;
  const temporary = `${path}.new`;
  const file = disk.open(temporary, "create");
  try {
    file.writeSync(new TextEncoder().encode(text), 0);
    await file.sync();
  } finally {
    file.close();
  }
  disk.rename(temporary, path);
  await disk.syncDirectory(directory);
}

/** Reads such a file. @throws {StorageError} `corruption` if it is too large. @throws {DiskError} */
export function readText(disk: Disk, path: string): string {
  return withFile(disk, path, (file) => {
    const sizeBytes = file.sizeBytes();
    if (sizeBytes > identitySizeBytesMax) {
      throw new StorageError("corruption", `Cannot read ${path}: it has ${sizeBytes} bytes`);
    }
    const bytes = new Uint8Array(sizeBytes);
    const count = file.readSync(bytes, 0);
    if (count < sizeBytes) throw new DiskError("io", `Cannot read ${path}: it ends at ${count}`);
    return new TextDecoder().decode(bytes);
  });
}

function parseFields(text: string, path: string): Partial<Record<string, unknown>> {
  const fields = tryParseJson(text);
  if (typeof fields === "object" && fields !== null) return { ...fields };
  throw new StorageError("corruption", `Cannot read ${path}: it is not a JSON object`);
}

function coveredOf(fields: Partial<Record<string, unknown>>): unknown[] {
  const { format, clusterId, nodeName, nodeId, nonce, role, founders, isFounder } = fields;
  const covered = [format, clusterId, nodeName, nodeId, nonce, role, founders, isFounder];
  if (format === 2) return covered;
  covered.push(fields.lastSegment);
  if (format === plainFormat) return covered;
  covered.push(fields.shardCount, fields.partition);
  if (format === layoutFormat) return covered;
  covered.push(fields.shards);
  return protocolOf(format) === undefined ? covered : [...covered, fields.isEncrypted];
}

/** Returns the cluster version that the format of `NODE` or `STATE` names, if it names one. */
export function protocolOf(format: unknown): number | undefined {
  const digits = versionedFormat.exec(String(format))?.[1];
  return digits === undefined ? undefined : Number(digits);
}

function checksumOf(covered: readonly unknown[]): string {
  return crc32(JSON.stringify(covered)).toString(16).padStart(8, "0");
}
