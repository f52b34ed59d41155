/**
 * Host name lookups through the system resolver, which honors `/etc/hosts` and search domains.
 *
 * @module
 */

/** Resolves a name to its IP addresses. The port only serves the permission check. */
export type Lookup = (hostname: string, port: number) => Promise<readonly string[]>;

/** Tells whether a host is an IP address, with or without brackets. */
export function isIpAddress(host: string): boolean {
  return host.includes(":") || /^\d+\.\d+\.\d+\.\d+$/.test(host);
}

/** Tells whether `--allow-net` covers a port of a host, or all its ports. Never prompts. */
export function mayConnect(hostname: string, port?: number): boolean {
  const name = hostname.includes(":") ? `[${hostname}]` : hostname;
  const host = port === undefined ? name : `${name}:${port}`;
  try {
    return Deno.permissions.querySync({ name: "net", host }).state === "granted";
  } catch {
    // It is not a valid host, which connecting will report.
    return false;
  }
}

/** Looks a name up. It cannot be cancelled, so callers hold a slot of `LookupSlots`. */
export const systemLookup: Lookup = async (hostname, port) => {
  if (mayConnect(hostname)) {
    const { lookup } = await import("node:dns/promises");
    return (await lookup(hostname, { all: true })).map(({ address }) => address);
  }
  // `--allow-net=NAME:PORT` permits a lookup only as the first step of a connection.
  const { connect } = await import("node:net");
  return await new Promise((resolve, reject) => {
    const socket = connect({ host: hostname, port, autoSelectFamily: false });
    socket.on("error", reject);
    socket.once("lookup", (error: Error | null, address: string) => {
      socket.destroy();
      if (error) reject(error);
      else resolve([address]);
    });
  });
};
