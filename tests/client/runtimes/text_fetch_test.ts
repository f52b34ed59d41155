/**
 * Runs the client's tests a second time, on the transport that it uses on Node.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { isSweep } from "../../support/share.ts";

Deno.test("the client's tests pass through a dispatcher", { ignore: !isSweep }, async () => {
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["test", "-A", "--no-check", "--lock=deno.lock", "tests/client/text_fetch_suite.ts"],
    cwd: new URL("../../../", import.meta.url),
    env: { ANKYLO_TEST_TIER: "long", ANKYLO_TEST_SAMPLES: "", ANKYLO_HTTP_WORKERS: "0" },
  }).output();
  ok(success, new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr));
});
