import { equal } from "node:assert/strict";
import { Reservation } from "../../../../storage/env/mod.ts";
import { residentSize } from "../../../support/resident_size.ts";
import { withFronts } from "../../../support/server/application.ts";
import { harness } from "../../../support/server/harness.ts";
import { settled } from "../../../support/server/held_calls.ts";

Deno.test(
  "a large upload waits for memory only if it has its connection to itself, whatever its Host",
  withFronts(0, async () => {
    using _ = residentSize(0);
    const h = harness({ memoryLimitBytes: 2 ** 29 });
    const { uploads } = h.server.memory;
    using full = new Reservation(uploads, "");
    full.resize(2 * uploads.capacityBytes);
    const put = async (port: number, host: Record<string, string>): Promise<number> => {
      const { promise: completed, resolve } = Promise.withResolvers<void>();
      const headers = { "content-length": "500000", ...host };
      const init = { method: "PUT", headers, body: new Uint8Array(500_000) };
      const connection = { remoteAddr: { hostname: "127.0.0.1", port }, completed };
      const response = await h.handle(new Request("http://127.0.0.1/v1/kv/a", init), connection);
      await response.bytes().finally(resolve);
      return response.status;
    };
    const waiting = [put(1, { host: "127.0.0.1" }), put(2, {})];
    await settled();
    equal(await put(1, { host: "127.0.0.1" }), 429);
    equal(await put(2, {}), 429);
    full.resize(0);
    equal((await Promise.all(waiting)).join(), "200,200");
  }),
);
