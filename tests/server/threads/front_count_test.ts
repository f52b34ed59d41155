import { deepEqual, equal, match, throws } from "node:assert/strict";
import { readConfig } from "../../../server/config/config.ts";
import { frontCountOf } from "../../../server/threads/front_count.ts";
import { sh } from "../../support/programs.ts";
import { isLongRun } from "../../support/share.ts";
import { withFolder } from "../../support/temporary_folder.ts";
import { locked } from "../../support/lockfile.ts";

const ignore = Deno.build.os !== "linux";

Deno.test("frontCountOf() allows no HTTP workers before Deno 2.9.3", { ignore }, () => {
  const of = (fronts: string, denoVersion: string) =>
    frontCountOf(readConfig({ flags: { httpWorkers: fronts } }), { coreCount: 4, denoVersion });
  for (const version of ["2.8.3", "2.8.10", "2.9.2"]) {
    equal(of("auto", version).count, 0);
    match(of("auto", version).lack ?? "", /Deno 2\.9\.3/);
    deepEqual(of("0", version), { count: 0 });
    throws(() => of("2", version), { code: "invalid_config", message: /Deno 2\.9\.3/ });
  }
  for (const version of ["2.9.3", "2.9.10", "2.10.0", "3.0.0+abc"]) {
    deepEqual([of("auto", version), of("2", version)], [{ count: 3 }, { count: 2 }]);
  }
});

Deno.test("an embedded node on an old Deno says why it has no HTTP workers", {
  ignore: ignore || !isLongRun,
}, () =>
  withFolder(async (folder) => {
    const program = `Object.defineProperty(Deno, "version", { value: { deno: "2.9.2" } });
      Object.defineProperty(navigator, "hardwareConcurrency", { value: 4 });
      const { openServer } = await import("${new URL("../../../mod.ts", import.meta.url)}");
      const options = { dataDir: "${folder}/data", listen: "127.0.0.1:0" };
      await openServer({ ...options, httpWorkers: "2" }).catch(({ code }) => console.log(code));
      await using db = await openServer({ ...options, httpWorkers: "auto" });`;
    const output = await sh(`"${Deno.execPath()}" eval '${locked.join("' '")}' "$PROGRAM" 2>&1`, {
      env: { PROGRAM: program },
    });
    match(output, /invalid_config[^]*http_workers_unavailable.*Deno 2\.9\.3/);
  }));
