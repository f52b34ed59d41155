/**
 * `TCP_NODELAY` for HTTPS connections.
 *
 * `Deno.serve` sets the option on plain connections only. Over TLS it also writes the headers and the body separately,
 * so Nagle's algorithm holds the body until the client's delayed acknowledgement, which takes 40 ms on Linux.
 * The runtime exposes neither the option nor the socket, so this module calls the C library.
 *
 * It imports nothing, because it runs before any dependency is loaded.
 *
 * @module
 */

const functions = {
  fcntl: { parameters: ["i32", "i32"], result: "i32" },
  getsockname: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  setsockopt: { parameters: ["i32", "i32", "i32", "buffer", "u32"], result: "i32" },
} as const;
type Library = Deno.DynamicLibrary<typeof functions>;

// Linux and macOS agree on these values.
const getDescriptorFlags = 1;
const tcpLevel = 6;
const noDelayOption = 1;

/** A new descriptor gets the lowest free number, so a search ends after this many unused ones in a row. */
const unusedRunMax = 4_096;

/** The library, if it was opened before the permission was revoked. */
let retained: Library | undefined;

/**
 * Revokes `--allow-ffi`, with which a dependency could escape all other permissions, and retains this module's
 * functions. A process that may run any program is not confined anyway, and keeps the permission.
 */
export function revokeFfiPermission(): void {
  if (isGranted("run")) return;
  retained = openLibrary();
  Deno.permissions.revokeSync({ name: "ffi" });
}

/**
 * Sets `TCP_NODELAY` on the sockets with a local port. New connections inherit it from their listening socket.
 * Call it on the main thread.
 *
 * @returns False if the C library cannot be called.
 */
export function setNoDelay(port: number): boolean {
  const library = retained ?? openLibrary();
  if (library === undefined) return false;
  const { fcntl, getsockname, setsockopt } = library.symbols;
  const enabled = Int32Array.of(1);
  for (let descriptor = 0, lastUsed = 0; descriptor - lastUsed <= unusedRunMax; descriptor++) {
    if (fcntl(descriptor, getDescriptorFlags) < 0) continue;
    lastUsed = descriptor;
    // IPv4 and IPv6 addresses have the port in their third and fourth bytes.
    const address = new Uint8Array(4);
    if (getsockname(descriptor, address, Uint32Array.of(address.length)) < 0) continue;
    if (address[2] * 256 + address[3] !== port) continue;
    setsockopt(descriptor, tcpLevel, noDelayOption, enabled, enabled.byteLength);
  }
  if (library !== retained) library.close();
  return true;
}

function openLibrary(): Library | undefined {
  if (!isGranted("ffi")) return undefined;
  try {
    return Deno.dlopen(Deno.build.os === "darwin" ? "libSystem.B.dylib" : "libc.so.6", functions);
  } catch {
    // The system has another C library.
    return undefined;
  }
}

function isGranted(name: "ffi" | "run"): boolean {
  return Deno.permissions.querySync({ name }).state === "granted";
}
