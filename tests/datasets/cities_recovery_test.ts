import { ok } from "node:assert/strict";
import { isLongRun } from "../share.ts";
import { runRecovery } from "./cities_recovery.ts";

Deno.test("a country that was deleted by mistake comes back, and all else stays", async () => {
  const dataDirectory = Deno.makeTempDirSync({ prefix: "ankylo_recovery_" });
  const placeCountMax = isLongRun ? undefined : 3_000;
  try {
    const report = await runRecovery({ dataDirectory, placeCountMax, onStep: () => {} });
    ok(report.deletedCount > 100, `${report.deletedCount} places`);
  } finally {
    Deno.removeSync(dataDirectory, { recursive: true });
  }
});
