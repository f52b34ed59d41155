import { ok } from "node:assert/strict";
import { isLongRun, isSweep, withShare } from "../../support/share.ts";
import {
  baseBackup,
  consolidation,
  expiry,
  incrementalBackup,
  longTermBackup,
  restore,
  timelineExpiry,
} from "./archive_scenarios.ts";
import { Enumerator, type Failure, type Scenario } from "./enumerator.ts";
import { leftovers, nodeLife, raftSnapshot, spill } from "./node_scenarios.ts";
import { compaction, flush, folderStore, raftLog, snapshot } from "./storage_scenarios.ts";

const components: Readonly<Record<string, Scenario>> = {
  ...{ flush, compaction, snapshot, raftLog, folderStore },
  ...{ incrementalBackup, longTermBackup, consolidation, expiry, timelineExpiry },
};
/** A trial with whole nodes costs ten times as much. */
const nodes: Readonly<Record<string, Scenario>> = {
  nodeLife,
  leftovers,
  raftSnapshot,
  spill,
  baseBackup,
  restore,
};

for (const [name, scenario] of Object.entries({ ...components, ...nodes })) {
  for (const isEncrypted of scenario === folderStore ? [false] : [false, true]) {
    Deno.test(
      `${name}: ${isEncrypted ? "encrypted" : "plain"} data survives the failure of each call`,
      { ignore: name in nodes ? !isSweep : !isLongRun },
      withShare(name in nodes ? 25 : Infinity, async (share) => {
        const enumerator = await Enumerator.open(scenario, { isEncrypted });
        for (const failure of share.of(enumerator.failures)) await enumerator.inject(failure);
      }),
    );
  }
}

for (const [name, scenario] of Object.entries(nodes)) {
  Deno.test(
    `${name}: data survives a failure at each call site`,
    { ignore: !isLongRun },
    withShare({ few: 12, sweep: Infinity }, async (share) => {
      // Encryption only adds calls.
      const enumerator = await Enumerator.open(scenario, { isEncrypted: true });
      const failures = new Map(
        enumerator.failures.filter(isForGate).map((one) => [one.site + one.mode, one]),
      );
      ok(failures.size > 10, "The scenario has too few call sites");
      for (const failure of share.of([...failures.values()])) await enumerator.inject(failure);
    }),
  );
}

/** The scenarios of the components already fail the calls on their files in every way. */
function isForGate({ path, mode }: Failure): boolean {
  return mode === "before its effect" || !/^\/.*(?:\.sst|\.log|MANIFEST|CURRENT)/.test(path);
}
