import { deepEqual } from "node:assert/strict";
import { connect, createServer, type Socket } from "node:net";
import { SeededRandom } from "../../storage/env/mod.ts";
import { freePorts } from "../support/free_ports.ts";
import { noNotes } from "./chaos_clients.ts";
import { Register, unusedEtcdParts } from "./chaos_etcd.ts";
import { NodeProcess } from "./node_process.ts";

const cases = [
  { code: 0, message: "OK", outcome: "done" },
  { code: undefined, message: "the connection closes", outcome: "unknown" },
  { code: 14, message: "etcdserver: request timed out", outcome: "unknown" },
  { code: 14, message: "etcdserver: no leader", outcome: "refused" },
  { code: 8, message: "etcdserver: too many requests", outcome: "refused" },
  { code: 13, message: "a bug", outcome: "unknown" },
];

for (const transport of ["gRPC", "JSON"] as const) {
  Deno.test(`a ${transport} write is sent once, and only a refusal rules out its effect`, async () => {
    const [etcdPort, mockPort] = freePorts(2);
    const sockets: Socket[] = [];
    let heardCount = 0;
    await using _mock = Deno.serve(
      { hostname: "127.0.0.1", port: mockPort, onListen() {} },
      async (request) => {
        await request.bytes();
        const { code, message } = cases[heardCount++];
        if (code === undefined) { for (const socket of sockets) socket.destroy(); }
        if (!code) return new Response(transport === "JSON" ? "{}" : new Uint8Array(5));
        if (transport === "JSON") return Response.json({ code, message }, { status: 503 });
        return new Response(null, {
          headers: { "grpc-status": `${code}`, "grpc-message": message },
        });
      },
    );
    // `Deno.serve` cannot close a connection by itself.
    const server = createServer((socket) => {
      const inner = connect(mockPort, "127.0.0.1");
      for (const one of [socket, inner]) sockets.push(one.on("error", () => {}));
      socket.pipe(inner).pipe(socket);
    });
    await new Promise<void>((resolve) => server.listen(etcdPort, "127.0.0.1", resolve));
    try {
      const setting = { name: "a", apiPort: 0, peerPort: 0, dataDirectory: "", arguments: [] };
      const node = new NodeProcess({ ...setting, etcdPort });
      const notes = noNotes();
      const stage = { nodes: () => [node], notes, random: new SeededRandom(1), isOver: false };
      const register = new Register(stage, { transport, client: 0, key: "a" });
      for (const { message } of cases) await register.write(message);
      deepEqual(heardCount, cases.length);
      deepEqual(
        notes.registers.map(({ outcome, endMs }) => [outcome, endMs === Infinity]),
        cases.map(({ outcome }) => [outcome, outcome === "unknown"]),
      );
      deepEqual(notes.wrongs, [["etcd", `${transport} Put: code 13 (a bug)`]]);
      const other = transport === "JSON" ? "gRPC" : "JSON";
      deepEqual(unusedEtcdParts(notes), [other, "Range", "Txn", "DeleteRange"]);
    } finally {
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => server.close(resolve));
    }
  });
}
