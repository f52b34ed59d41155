/**
 * Renews copied leases against a cluster that is slow or loses responses.
 *
 * @module
 */
import { deepEqual, rejects } from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { LeaseCopies } from "../../../../server/cli/import/lease_copies.ts";
import type { ImportReport } from "../../../../server/cli/import/report.ts";
import { CliError } from "../../../../server/cli/support/cli_error.ts";
import { ServerCalls } from "../../../../server/cli/support/server_calls.ts";
import { leaseIdOfEtcd } from "../../../../server/node/mod.ts";
import { withNode } from "../harness.ts";

/** `answer` gets the etcd ID of a renewal, or "grant". */
function copiesWith(answer: (call: string) => Promise<unknown> | void): LeaseCopies {
  const json = async (path: string) => {
    await answer(["1", "2"].find((id) => path.endsWith(leaseIdOfEtcd(BigInt(id)))) ?? "grant");
    return {};
  };
  const report = { note() {}, explain() {} };
  return new LeaseCopies({ json } as unknown as ServerCalls, report as unknown as ImportReport);
}

Deno.test("a stalled renewal does not keep other leases from being renewed", async () => {
  const stalled = Promise.withResolvers<void>();
  let [isStalled, renewalCount] = [false, 0];
  using copies = copiesWith((call) => {
    if (call === "1" && isStalled && ++renewalCount === 3) stalled.resolve();
    isStalled ||= call === "2";
    return call === "2" ? stalled.promise : undefined;
  });
  for (const id of ["1", "2"]) await copies.hold(id, 0.1);
  await stalled.promise;
  deepEqual(renewalCount, 3);
});

Deno.test("renewAll() reports a lease whose TTL has run out before it returns", async () => {
  using copies = copiesWith((call) => call === "1" ? delay(60) : undefined);
  await copies.hold("1", 0.03);
  await copies.hold("2", 600);
  await copies.renewAll();
  deepEqual(copies.takeLost(), ["1"]);
});

Deno.test("a lease counts as lost even if the outcome of its new grant is unknown", async () => {
  let hasFaults = false;
  using copies = copiesWith((call) => {
    if (!hasFaults) return;
    throw call === "grant" ? new Error("No response") : new CliError("lease_not_found", "Ended");
  });
  await copies.hold("1", 600);
  hasFaults = true;
  await rejects(copies.renew("1"), /No response/);
  hasFaults = false;
  await copies.renewAll();
  deepEqual(copies.takeLost(), ["1"]);
});

Deno.test("copying and renewing a lease causes no warning", () =>
  withNode(async (_run, { url }) => {
    const client = new ServerCalls({ url, token: undefined, ca: undefined });
    const warnings: string[] = [];
    client.onWarning = (text) => warnings.push(text);
    using copies = new LeaseCopies(client, { note() {}, explain() {} } as unknown as ImportReport);
    // The second is etcd's longest TTL.
    const ids = [await copies.hold("1", 600), await copies.hold("2", 9_000_000_000)];
    await copies.renew("1");
    deepEqual([ids, warnings], [[leaseIdOfEtcd(1n), leaseIdOfEtcd(2n)], []]);
  }));
