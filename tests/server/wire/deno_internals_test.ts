import { match, ok } from "node:assert/strict";
import { locked } from "../../support/lockfile.ts";

Deno.test("requests and responses work without Deno's private fields", async () => {
  const files = ["./fast_request_test.ts", "./fast_response_test.ts"];
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: [
      "test",
      ...locked,
      "-A",
      "--no-check",
      ...files.map((file) => import.meta.resolve(file)),
    ],
    env: { ANKYLO_DENO_INTERNALS: "off", NO_COLOR: "1" },
  }).output();
  const output = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join("");
  ok(success, output);
  // This test needs the private fields, so it shows that the switch took effect.
  match(output, /consumes a complete body once \.\.\. ignored/);
});
