/**
 * Advice for a process that lacks a Deno permission.
 *
 * @module
 */

/** The command that runs a node with broad permissions. Only a checkout has tasks. */
export const serveCommand: string = import.meta.url.endsWith(".ts")
  ? "deno task ankylo serve"
  : "ankylo serve";

/** Returns what to do about a missing Deno permission, given its flag, such as `--allow-read=/srv`. */
export function permissionAdvice(flag: string): string {
  // The image and the systemd unit have fixed permissions.
  const isPackaged = /^--allow-(read|write)/.test(flag) &&
    ["/etc/ankylo", "/backup"].every(canRead) && !canRead("/");
  if (!isPackaged) return `use \`${serveCommand}\`, or run deno with ${flag}`;
  return isSet("ANKYLO_DEFAULT_DATA_DIR")
    ? "the systemd unit reads secrets from /etc/ankylo, and writes below /var/lib/ankylo, " +
      "/backup, /data, /mnt and /srv; to allow another directory, run `systemctl edit ankylo`, " +
      "and add Environment=ANKYLO_ALLOW_DIRS=DIR and ReadWritePaths=DIR under [Service]"
    : "this installation reads secrets and certificates from /etc/ankylo, and keeps archives in " +
      "/backup; mount or move the files there";
}

function isSet(variable: string): boolean {
  return Deno.permissions.querySync({ name: "env", variable }).state === "granted" &&
    Deno.env.has(variable);
}

function canRead(path: string): boolean {
  return Deno.permissions.querySync({ name: "read", path }).state === "granted";
}
