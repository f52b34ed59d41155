import { deepEqual, equal } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/mod.ts";
import { SettingsReporter } from "../../../sharding/cluster/settings_reporter.ts";
import {
  type ReportCommand,
  reportedValues,
} from "../../../sharding/cluster/state/member_settings.ts";
import { FakeCluster } from "./admin_fixture.ts";
import { member } from "./member_fixture.ts";

async function reporting() {
  const cluster = await FakeCluster.open([member(1), member(2)]);
  const own = { retention: 5, isReachable: true };
  const mark = { version: 19 };
  const sent: ReportCommand[] = [];
  const reporter = new SettingsReporter({
    ...cluster.parts,
    mark,
    ownSettings: () => ({ retention: own.retention }),
    propose(command) {
      sent.push(command);
      if (!own.isReachable) throw new ConsensusError("unreachable", "Cannot ask");
      return Promise.resolve(cluster.apply(command));
    },
  });
  reporter.start();
  const finalize = (): void => {
    cluster.apply({ kind: "finalize", protocol: 20, memberIds: [1, 2] });
    mark.version = 20;
  };
  const values = () => reportedValues(cluster.machine.state, "retention").map(({ value }) => value);
  return { cluster, own, sent, reporter, finalize, values };
}

Deno.test("SettingsReporter reports from version 20 on, and once for each change", async () => {
  const { cluster, own, sent, reporter, finalize, values } = await reporting();
  await cluster.pass(5_000);
  equal(sent.length, 0);
  finalize();
  await cluster.pass(5_000);
  deepEqual([sent.length, values()], [1, [5, undefined]]);
  own.retention = 7;
  reporter.review();
  await cluster.pass(5_000);
  deepEqual([sent.length, values()], [2, [7, undefined]]);
});

Deno.test("a report that arrives late does not replace a newer one", async () => {
  const { cluster, own, sent, finalize, values } = await reporting();
  own.isReachable = false;
  finalize();
  await cluster.pass(100);
  Object.assign(own, { retention: 7, isReachable: true });
  await cluster.pass(5_000);
  equal(cluster.apply(sent[0]).isDone, false);
  deepEqual([sent[0].settings, values()], [{ retention: 5 }, [7, undefined]]);
});

Deno.test("the report of a member ends with its removal", async () => {
  const { cluster, finalize } = await reporting();
  finalize();
  await cluster.pass(1_000);
  cluster.apply({ kind: "remove", nodeId: 1, reason: "" });
  await cluster.pass(1_000);
  deepEqual(cluster.machine.state.memberSettings, {});
});
