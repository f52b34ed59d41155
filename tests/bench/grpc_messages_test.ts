import { deepEqual } from "node:assert/strict";
import { grpcFrame, putRequest } from "./grpc_messages.ts";

Deno.test("putRequest() encodes key and value as fields 1 and 2", () => {
  deepEqual([...putRequest("ab", "c")], [0x0a, 2, 97, 98, 0x12, 1, 99]);
  const long = putRequest("k", "v".repeat(300));
  deepEqual([...long.slice(3, 6)], [0x12, 0xac, 0x02]);
});

Deno.test("grpcFrame() puts flag and length before a message", () => {
  deepEqual([...grpcFrame(Uint8Array.of(7, 8))], [0, 0, 0, 0, 2, 7, 8]);
});
