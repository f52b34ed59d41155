import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { ConfigurationLog } from "../../../../server/backup/archiving/configuration_log.ts";
import { readConfiguration } from "../../../../server/backup/restore/archived_configuration.ts";
import { emptyAccess } from "../../../../sharding/cluster/state/access_state.ts";
import { TokenTable } from "../../../../sharding/cluster/state/token_table.ts";
import { listConfigurations, supersededConfigurations } from "../../../../storage/mod.ts";
import { tenantToken, tenantTokens } from "../../../support/tenant_tokens.ts";
import { TestStore } from "../archive_fixture.ts";

const settings = { autoReplaceAfterMs: 0 };

function archiving(count: number) {
  const [log, store] = [new ConfigurationLog(), new TestStore()];
  const state = { tokens: TokenTable.of(tenantTokens(count)), version: 0 };
  return {
    log,
    store,
    state,
    async archive(tokens = state.tokens, { folder = "p/", stepMicros = 1e6 } = {}): Promise<void> {
      state.tokens = tokens;
      log.observe({ settings, access: { ...emptyAccess, tokens } }, state.version += stepMicros);
      await log.write(store, { folder, from: 0, to: Infinity });
      log.release(Infinity);
    },
    listed: (folder = "p/") => listConfigurations(store, folder),
    read: (to = Infinity) => readConfiguration({ store, folder: "p/", to, nowMicros: 0 }),
  };
}

Deno.test("with many tokens, a change archives a small part of them, and a restore gets all", async () => {
  const { archive, state, listed, read } = archiving(2_000);
  await archive();
  for (let number = 2_000; number < 2_150; number++) {
    await archive(state.tokens.with(tenantToken(number)));
  }
  const rotated = { ...tenantToken(1), digest: "rotated" };
  await archive(state.tokens.without([tenantToken(0).id, tenantToken(2_149).id]).with(rotated));
  const [full, ...rest] = await listed();
  const meanBytes = rest.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) / rest.length;
  ok(meanBytes < full.sizeBytes / 20, `${meanBytes} bytes`);
  ok(rest.at(-1)?.baseName);
  deepEqual((await read()).tokens, state.tokens.all);
  deepEqual((await read(11e6)).tokens, [rotated, ...tenantTokens(2_010).slice(2)]);
});

Deno.test("snapshots are full with 1,000 tokens, in a pending log, after an hour and on request", async () => {
  const { archive, log, state, listed } = archiving(999);
  const add = (options = {}) => archive(state.tokens.with(tenantToken(state.tokens.size)), options);
  await archive();
  await add();
  await add();
  await add({ folder: "p/pending/log/" });
  await add({ stepMicros: 3_600e6 });
  await add();
  log.forget();
  await archive();
  const kindsIn = async (folder: string): Promise<string[]> =>
    (await listed(folder)).map(({ baseName }) => baseName ? "difference" : "full");
  deepEqual(await kindsIn("p/"), ["full", "full", "difference", "full", "difference", "full"]);
  deepEqual(await kindsIn("p/pending/log/"), ["full"]);
});

Deno.test("a snapshot that was never written is no base, and a lost base restores no token", async () => {
  const { archive, store, state, listed, read } = archiving(1_500);
  store.isAway = true;
  for (let number = 1_500; number < 1_503; number++) {
    await rejects(archive(state.tokens.with(tenantToken(number)), { stepMicros: 1 }));
  }
  store.isAway = false;
  await archive();
  deepEqual((await read()).tokens, state.tokens.all);
  await store.delete((await listed()).at(-1)?.baseName ?? "");
  const { tokens, notRestored } = await read();
  deepEqual(tokens, []);
  match(notRestored[0], /API tokens: .* is corrupt/);
});

Deno.test("an expiry keeps the base of every snapshot that it keeps", async () => {
  const { archive, store, state, listed, read } = archiving(1_100);
  for (let number = 1_100; number < 1_160; number++) {
    await archive(state.tokens.with(tenantToken(number)));
  }
  for (const [version, leftCount] of [[10e6, 52], [58e6, 4]]) {
    for (const { name } of supersededConfigurations(await listed(), version)) {
      await store.delete(name);
    }
    equal((await listed()).length, leftCount);
    equal((await read(version)).tokens.length, 1_100 + version / 1e6);
  }
});
