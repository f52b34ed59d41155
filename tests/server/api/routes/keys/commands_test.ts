/**
 * The identity of a request. Outcomes of commands are tested through the routes.
 *
 * @module
 */
import { equal, notDeepEqual, throws } from "node:assert/strict";
import { everybody } from "../../../../../server/requests/access/caller.ts";
import {
  identityOf,
  type RememberedParts,
} from "../../../../../server/api/routes/keys/commands.ts";

const parts: RememberedParts = {
  scope: ["PUT", "/v1/kv/", "a"],
  content: ["query", "type"],
  body: Uint8Array.of(1, 2),
};

function identity(change: Partial<RememberedParts>, { key = "k", id = "t" } = {}) {
  const found = identityOf(
    { caller: { ...everybody, id }, header: () => key },
    () => ({ ...parts, ...change }),
  );
  return { id: found?.id.toHex(), fingerprint: found?.fingerprint.toHex() };
}

Deno.test("identityOf() is the start of a SHA-256 digest, as in the records of every release", () => {
  const header = (name: string) => name === "idempotency-key" ? "k" : null;
  const found = identityOf(
    { caller: everybody, header },
    () => ({ scope: [], content: ["é", "bc"] }),
  );
  equal(found?.fingerprint.toHex(), "3de14a344bc3df8f88d69b1d6a9a1e49");
});

Deno.test("identityOf() is nothing without the header, and 16 bytes each with it", () => {
  equal(identityOf({ caller: everybody, header: () => null }, () => parts), undefined);
  // Remembered over restarts: a change here breaks retries over an upgrade.
  equal(identity({}).id, "f15b9dfbb46e46fc347345faef144021");
  equal(identity({}).fingerprint, "7ae31390cab2b2a891815ee5529a2f05");
  throws(() => identity({}, { key: "é" }), { code: "invalid_request" });
});

Deno.test("identityOf() tells every part from every other", () => {
  const same = identity({});
  const others = [
    identity({}, { id: "u" }),
    identity({}, { key: "l" }),
    identity({ scope: ["DELETE", "/v1/kv/", "a"] }),
    identity({ scope: ["PUT", "/v1/kv/a", ""] }),
  ];
  for (const { id, fingerprint } of others) {
    notDeepEqual(id, same.id);
    equal(fingerprint, same.fingerprint);
  }
  const changed: Partial<RememberedParts>[] = [
    { content: ["queryt", "ype"] },
    { content: ["query", "type", ""] },
    { body: Uint8Array.of(1, 3) },
  ];
  for (const change of changed) {
    notDeepEqual(identity(change).fingerprint, same.fingerprint);
    equal(identity(change).id, same.id);
  }
});
