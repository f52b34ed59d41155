/**
 * Fixed ports for processes that are started again on the same one.
 *
 * Each test file has a block of ports of its own, which it claims by listening on the first of them. The
 * blocks lie below the ports that the system gives out by itself, so no connection takes one while its
 * process is down.
 *
 * @module
 */
const blockSize = 200;
const firstPort = claimBlock();
let usedCount = 1;

/** Returns ports in a row on which nobody listens. */
export function freePorts(count: number): number[] {
  for (;;) {
    if (usedCount + count > blockSize) usedCount = 1;
    const start = firstPort + usedCount;
    usedCount += count;
    const ports = Array.from({ length: count }, (_, index) => start + index);
    if (ports.every(isFree)) return ports;
  }
}

function claimBlock(): number {
  for (let port = 10_000; port < 30_000; port += blockSize) {
    // Open until the process ends.
    if (listen(port) !== undefined) return port;
  }
  throw new Error("Cannot find a block of free ports between 10000 and 30000");
}

function isFree(port: number): boolean {
  const listener = listen(port);
  listener?.close();
  return listener !== undefined;
}

/** Listens on a port, unless another process does. */
function listen(port: number): Deno.Listener | undefined {
  try {
    return Deno.listen({ hostname: "127.0.0.1", port });
  } catch (error) {
    if (error instanceof Deno.errors.AddrInUse) return undefined;
    throw error;
  }
}
