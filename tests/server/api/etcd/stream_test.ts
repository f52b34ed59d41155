import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { Call, HeaderSource } from "../../../../server/api/etcd/call.ts";
import { MessageStream } from "../../../../server/api/etcd/stream.ts";
import { MemoryAccount, MemoryBudget } from "../../../../server/transport/etcd_http2/memory.ts";
import { Exchange } from "../../../../server/requests/exchange/exchange.ts";
import { untilPasses } from "../../../support/installed_programs.ts";
import { harness } from "../../../support/server/harness.ts";
import { Responses } from "./gateway_client.ts";

Deno.test("MessageStream counts partial input and unsent output, and is UNAVAILABLE once shed", async () => {
  const { server } = harness();
  const memory = new MemoryAccount(new MemoryBudget(1e9), () => {});
  const body = new ReadableStream({
    start: (input) => input.enqueue(new TextEncoder().encode('{"a')),
  });
  const request = new Request("http://localhost/v3/watch", { method: "POST", body });
  const exchange = new Exchange(server, request, {
    remoteAddr: { hostname: "" },
    memory,
  });
  const stream = new MessageStream(new Call(exchange, new HeaderSource(server.context)), "watch");
  await using responses = new Responses(stream.open("WatchRequest", () => Promise.resolve()));
  await untilPasses(() => equal(memory.heldBytes, 3));
  stream.send("WatchResponse", { cancelReason: "x".repeat(10_000) });
  ok(memory.heldBytes > 10_000);
  memory.shedUntil(() => false);
  // A later message would hide the loss of the first.
  stream.send("WatchResponse", {});
  stream.finish();
  await rejects(responses.next(), { code: 14 });
  deepEqual([memory.heldBytes, stream.ended.aborted], [0, true]);
});
