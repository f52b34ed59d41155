import { deepEqual, equal } from "node:assert/strict";
import { emptyAccess, type MadeToken } from "../../../../sharding/cluster/state/access_state.ts";
import {
  type ConfigurationImport,
  nothingImported,
  withImport,
} from "../../../../sharding/cluster/state/imported_configuration.ts";
import {
  configurationOf,
  digestsOf,
  tokenOf,
} from "../../../server/backup/configuration_fixture.ts";

const empty = {
  settings: nothingImported.settings,
  access: emptyAccess,
  imported: nothingImported,
};

function importOf(version: number, ...tokens: MadeToken[]): ConfigurationImport {
  return { ...configurationOf(version, ...tokens), version, tokenVersion: version, removedIds: [] };
}

Deno.test("withImport() follows the archive, and a late import revives nothing", () => {
  const first = importOf(1, tokenOf("a"), tokenOf("b"));
  const revoked = withImport(withImport(empty, first), {
    ...importOf(1),
    removedIds: [tokenOf("a").id],
  });
  deepEqual(digestsOf(withImport(revoked, first).access), ["b1"]);
  const state = withImport(revoked, { ...importOf(2, tokenOf("b", "b2")), quotas: [] });
  deepEqual([digestsOf(state.access), state.access.quotas, state.access.isClosed], [
    ["b2"],
    [],
    true,
  ]);
  equal(state.settings.splitSizeBytes, 2);
  deepEqual(withImport(state, first), state);
});

Deno.test("withImport() keeps what was changed on the standby", () => {
  const { imported } = withImport(empty, importOf(1, tokenOf("a"), tokenOf("b")));
  const { settings, ...local } = configurationOf(7, tokenOf("b", "local"), {
    ...tokenOf("d"),
    name: "c",
  });
  const state = withImport(
    { settings, access: { ...emptyAccess, ...local }, imported },
    importOf(2, tokenOf("a", "a2"), tokenOf("b", "b2"), tokenOf("c")),
  );
  deepEqual([state.settings, state.access.quotas], [settings, local.quotas]);
  deepEqual(digestsOf(state.access), ["d1", "local"]);
});
