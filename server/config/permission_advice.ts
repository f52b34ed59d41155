/**
 * Advice for a process that lacks a Deno permission.
 *
 * @module
 */

/** Returns what to do about a missing permission, given its flag, such as `--allow-read=/srv`. */
export function permissionAdvice(flag: string): string {
  // The image and the systemd unit have fixed permissions, and no tasks.
  const isPackaged = /^--allow-(read|write)/.test(flag) &&
    ["/etc/ankylo", "/backup"].every(canRead) && !canRead("/");
  return isPackaged
    ? "this installation reads secrets and certificates from /etc/ankylo, and keeps archives in " +
      "/backup; mount or move the files there"
    : `use \`deno task ankylo serve\`, or run deno with ${flag}`;
}

function canRead(path: string): boolean {
  return Deno.permissions.querySync({ name: "read", path }).state === "granted";
}
