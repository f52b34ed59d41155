import { equal } from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { defaultTransport } from "../../../client/http/default.ts";

Deno.test("a slow consumer gets a complete stream whose server has closed the connection", async () => {
  // The larger body fills the stream's buffer with its last bytes.
  for (const length of [1_000, 65_536]) {
    const closed = Promise.withResolvers<void>();
    const server = createServer((socket) => {
      socket.once("close", () => closed.resolve());
      const message = `HTTP/1.1 200 OK\r\ncontent-length: ${length}\r\n\r\n${"x".repeat(length)}`;
      socket.once("data", () => socket.end(message));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const transport = defaultTransport(undefined);
    try {
      const reply = await transport.send({ url, path: "/", headers: {}, isStream: true }).reply;
      await closed.promise;
      equal((await reply.text()).length, length);
    } finally {
      transport.close();
      await once(server.close(), "close");
    }
  }
});
