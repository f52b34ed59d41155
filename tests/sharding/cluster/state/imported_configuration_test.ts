import { deepEqual, equal, ok } from "node:assert/strict";
import {
  type AccessChange,
  emptyAccess,
  withAccess,
} from "../../../../sharding/cluster/state/access_state.ts";
import type { MadeToken } from "../../../../sharding/cluster/state/made_token.ts";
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
import { TokenTable } from "../../../../sharding/cluster/state/token_table.ts";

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
  deepEqual(
    [digestsOf(state.access), state.access.quotas, state.access.isClosed],
    [["b2"], [], true],
  );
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
    {
      settings,
      access: { ...emptyAccess, ...local, tokens: TokenTable.of(local.tokens) },
      imported,
    },
    importOf(2, tokenOf("a", "a2"), tokenOf("b", "b2"), tokenOf("c")),
  );
  deepEqual([state.settings, state.access.quotas], [settings, local.quotas]);
  deepEqual(digestsOf(state.access), ["d1", "local"]);
});

Deno.test("withImport() takes an extension that arrives after the token has expired on the standby", () => {
  const token = { ...tokenOf("a"), expiresAtMicros: 50 };
  const extended = { ...token, digest: "a2", expiresAtMicros: 200 };
  const digestsAfter = (...changes: readonly (readonly [AccessChange, number])[]): string[] => {
    let state = withImport(empty, importOf(1, token));
    for (const [change, atMicros] of changes) {
      const access = withAccess(state.access, change, atMicros, [], 20);
      ok(!("code" in access));
      state = { ...state, access };
    }
    return digestsOf(withImport(state, importOf(2, extended)).access);
  };
  const { id } = token;
  const expiry = [{ step: "use", ids: [], atMicros: 60 }, 60] as const;
  deepEqual(digestsAfter(), ["a2"]);
  deepEqual(digestsAfter(expiry), ["a2"]);
  // What an operator has done on the standby stays.
  deepEqual(digestsAfter([{ step: "revoke", id, withMade: false }, 10], expiry), []);
  const rotate = { step: "rotate", id, from: "a1", digest: "local", keepOldMicros: 0 } as const;
  deepEqual(digestsAfter([rotate, 10], expiry), []);
  deepEqual(digestsAfter([{ step: "create", token: { ...tokenOf("b"), name: "a" } }, 60]), ["b1"]);
});
