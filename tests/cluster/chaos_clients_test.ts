import { deepEqual } from "node:assert/strict";
import { createServer, type Socket } from "node:net";
import { SeededRandom } from "../../storage/env/mod.ts";
import { freePorts } from "../support/free_ports.ts";
import { ask, noNotes } from "./chaos_clients.ts";
import { NodeProcess } from "./node_process.ts";

Deno.test("ask() sends a write once, though its connection closes without an answer", async () => {
  const [apiPort, peerPort] = freePorts(2);
  const heard: string[] = [];
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    socket.on("error", () => {}).on("data", (bytes) => {
      const [method] = bytes.toString().split(" ");
      heard.push(method);
      if (method === "GET") socket.write("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
      else socket.end();
    });
    sockets.push(socket);
  });
  await new Promise<void>((resolve) => server.listen(apiPort, "127.0.0.1", resolve));
  try {
    const node = new NodeProcess({
      name: "a",
      apiPort,
      peerPort,
      dataDirectory: "",
      arguments: [],
    });
    const random = new SeededRandom(1);
    const stage = { nodes: () => [node], notes: noNotes(), random, isOver: false };
    const statuses = [];
    for (const method of ["GET", "DELETE"]) {
      statuses.push((await ask(stage, method, "a", {})).status);
    }
    deepEqual([statuses, heard], [[200, 0], ["GET", "DELETE"]]);
  } finally {
    for (const socket of sockets) socket.destroy();
    await new Promise((resolve) => server.close(resolve));
  }
});
