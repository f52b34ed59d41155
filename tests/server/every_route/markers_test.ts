import { deepEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { areasIn, markerOf } from "./markers.ts";

Deno.test("areasIn() finds a marker at any offset in two layers of encoding", () => {
  const encoders = (["latin1", "hex", "base64", "base64url"] as const).flatMap((encoding) =>
    ["", "1", "12"].map((before) => (text: string) =>
      Buffer.from(`${before}${text}!`).toString(encoding)
    )
  );
  for (const outer of encoders) {
    for (const inner of encoders) deepEqual(areasIn(outer(inner(markerOf("c")))), ["c"]);
  }
});
