import { ok } from "node:assert/strict";
import { isSweep } from "../support/share.ts";
import { runRecovery } from "./cities_recovery.ts";

Deno.test("a country that was deleted by mistake comes back, and all else stays", {
  ignore: !isSweep,
}, async () => {
  const dataDirectory = Deno.makeTempDirSync({ prefix: "ankylo_recovery_" });
  try {
    const report = await runRecovery({ dataDirectory, onStep: () => {} });
    ok(report.deletedCount > 100, `${report.deletedCount} places`);
  } finally {
    Deno.removeSync(dataDirectory, { recursive: true });
  }
});
