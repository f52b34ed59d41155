/**
 * Loaded before a node by `deno run --preload`. On SIGUSR2, it prints the state of the FFI permission, and
 * `TCP_NODELAY` of each TCP socket.
 *
 * @module
 */
const { getsockname, getsockopt } = Deno.dlopen("libc.so.6", {
  getsockname: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  getsockopt: { parameters: ["i32", "i32", "i32", "buffer", "buffer"], result: "i32" },
}).symbols;

Deno.addSignalListener("SIGUSR2", () => {
  const sockets = [];
  for (let descriptor = 0; descriptor < 1_024; descriptor++) {
    const [option, address] = [new Int32Array(1), new Uint8Array(4)];
    if (getsockopt(descriptor, 6, 1, option, Uint32Array.of(4)) < 0) continue;
    getsockname(descriptor, address, Uint32Array.of(4));
    sockets.push({ port: address[2] * 256 + address[3], hasNoDelay: option[0] !== 0 });
  }
  const report = { sockets, ffi: Deno.permissions.querySync({ name: "ffi" }).state };
  Deno.stderr.writeSync(new TextEncoder().encode(`${JSON.stringify(report)}\n`));
});
