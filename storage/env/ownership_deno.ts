/**
 * Gives what root creates in another user's directory to that user.
 *
 * Data files and archives are private to their owner, so a command run with `sudo` would otherwise lock the service
 * out. Each entry changes hands before anything is written to it, which also covers a command that fails midway.
 *
 * @module
 */
import * as fs from "node:fs";
import { dirname } from "node:path";

const rootId = 0;
/** Marks a directory such as `/tmp`, whose entries belong to their creators. */
const stickyBit = 0o1000;

/**
 * Gives a new directory or an empty file of root the owner and group of the directory that contains it. The target of
 * a link is left alone, because it may be anywhere.
 *
 * @param descriptor The file, if it is open.
 */
export function inheritOwner(path: string, descriptor?: number): void {
  if (!canRead(dirname(path))) return;
  const entry = fs.lstatSync(path, { throwIfNoEntry: false });
  if (entry?.uid !== rootId) return;
  if (!entry.isDirectory() && !(entry.isFile() && entry.size === 0 && entry.nlink <= 1)) return;
  const { uid, gid, mode } = fs.statSync(dirname(path));
  if (uid === rootId || (mode & stickyBit) !== 0) return;
  const opened = descriptor ?? fs.openSync(path, "r");
  try {
    // Deno ignores O_NOFOLLOW, and the name may have become a link.
    const { dev, ino } = fs.fstatSync(opened);
    if (dev === entry.dev && ino === entry.ino) fs.fchownSync(opened, uid, gid);
  } catch (error) {
    // A container's root may be unable to change owners, and must still be able to serve.
    const { code = "" } = error as { code?: string };
    if (!["EPERM", "EACCES", "EINVAL", "ENOSYS", "ENOTSUP", "EOPNOTSUPP"].includes(code)) {
      throw error;
    }
  } finally {
    if (descriptor === undefined) fs.closeSync(opened);
  }
}

/** Creates a directory and its missing ancestors, each of which inherits its owner. */
export function createOwnedDirectory(path: string, mode: number): void {
  const isNew = canRead(path) && !fs.existsSync(path);
  const parent = dirname(path);
  if (isNew && parent !== path && canWrite(parent) && canRead(parent) && !fs.existsSync(parent)) {
    createOwnedDirectory(parent, mode);
  }
  // `fs.mkdirSync` would need the permission to read all ancestors.
  Deno.mkdirSync(path, { recursive: true, mode });
  if (isNew) inheritOwner(path);
}

function canRead(path: string): boolean {
  return Deno.permissions.querySync({ name: "read", path }).state === "granted";
}

function canWrite(path: string): boolean {
  return Deno.permissions.querySync({ name: "write", path }).state === "granted";
}
