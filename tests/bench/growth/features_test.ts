/**
 * Every route, command and client method is used by a row of the growth benchmark, or is listed here
 * with its reason. A use is found in the source text of the row's program for that interface.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Command } from "commander";
import { clientSignatures, queueSignatures } from "../../../client/arguments/signatures.ts";
import { buildProgram } from "../../../server/cli/program.ts";
import { fakeIo } from "../../server/cli/harness.ts";
import { harness } from "../../support/server/harness.ts";
import { interfacesOf } from "./feature.ts";
import type { Interface } from "./interfaces.ts";
import { features } from "./features.ts";

/** The names without a row, by reason. */
type Reasons = Readonly<Record<string, RegExp>>;

const routeReasons: Reasons = {
  "It describes one node, or has a bounded result":
    /^(get(Identity|Hot|Top|Requests|Nodes|Series|Events|Cluster|ShardMap|Holders|Token|Live|Ready|ReplicasReady|Leader|Primary|Replica|Home|DashboardFile|OpenApi|Docs|Statistics|AuditSeals)|locateKey|(list|cancel)Running|listJobs|recordUndo)$/,
  "It reads or changes one of a bounded number of rules or settings":
    /^((list|set|remove)Polic(y|ies)|(get|remove)Retention|listQuotas|removeQuota|listIndexes|dropIndex|(set|remove)Partitions|listTokens|rotateToken|(set|remove)TokenLimit|(get|create|delete)RestorePoints?|(get|change)BackupPolicy|forgetArchive|getLinks|(remove|pause|resume)Link|(get|finalize)Upgrade)$/,
  "A row reaches it through the CLI, Deno KV or the helpers of its program":
    /^(getJob|runClusterVerb|listLostWrites|(get|put|check|waitFor|answer)Link|(open|read|write|watch)Kv)$/,
  "It needs a failover or a lost cluster, and the parts `failover` and `switchover` time those":
    /^(startRestore|(promote|pause|resume)Standby(To)?|(rehearse|check)Promotion|getSwitchover|runSwitchoverStep|(get|override|dismiss)Fencing|listDivergedWrites|adoptItems)$/,
  "It drops a prefix, which the row of partitions times": /^(get|remove)Tenant$/,
  "It starts a vacuum, which another row times": /^erase(Removed)?Tenant$/,
  "The audit log has a bounded size": /^startAuditCheck$/,
};

const commandReasons: Reasons = {
  "It sends one request of a fixed size, or starts a job that another row times":
    /^(lease (grant|renew)|queue extend|conflicts take|analyze|vacuum|backup (incremental|differential|expire|keep|list|info)|archive check)$/,
  "It holds one lease or lock while another program runs": /^(lease (keep-alive|run)|lock|elect)$/,
  "It has a bounded output":
    /^(stats|status|events|top|running \w+|hot|members|locate|archive status|audit verify)$/,
  "It reads or changes one of a bounded number of rules or settings":
    /^(index (list|drop)|partition (set|remove)|cluster-settings|conflicts policy|archive forget|link (list|set|pause|remove|resume)|(upgrade|backup policy|restore-point|token|retention|quota|reserve) \w+)$/,
  "It needs several members, and the parts `rebuild`, `scale-out` and `failover` time those":
    /^(add|remove|promote-learner|transfer|force-election|drain|move|rebalance|give-up|recover-quorum)$/,
  "It needs a failover or a lost cluster, and the parts `failover` and `switchover` time those":
    /^((standby|fencing) \w+|switchover|promote-standby|queue adopt)$/,
  "It drops a prefix, which the row of partitions times": /^tenant remove$/,
  "It runs a vacuum, which another row times": /^tenant erase$/,
  "Every row starts a node": /^(serve|cluster)$/,
  "It reads no stored data": /^(gen \w+|bench|completions|complete|help)$/,
};

const typescriptReasons: Reasons = {
  "It sends one request of a fixed size, or none": /^db\.(indexes|dropIndex|close)$/,
  "It needs a lost cluster": /^queue\.adopt$/,
};

const pythonReasons: Reasons = {
  "It sends one request of a fixed size, or none": /^(indexes|drop_index|close|request)$/,
};

Deno.test("every route has a row in the growth benchmark, or a reason", () => {
  const source = sourceOf("http") + sourceOf("node");
  const uses = harness().server.routes.map(({ operation, method, path }) => {
    const pattern = path.replace(/\{\w+\}/g, '[^?`"]+');
    return [operation, new RegExp(`${method} ${pattern}[?\`"]`).test(source)] as const;
  });
  expectCovered(uses, routeReasons);
});

Deno.test("every command has a row in the growth benchmark, or a reason", () => {
  const source = sourceOf("cli");
  const uses = namesOf(buildProgram(fakeIo().io))
    .map((name) => [name, new RegExp(`\`${name}[ \`]`).test(source)] as const);
  expectCovered(uses, commandReasons);
});

Deno.test("every method of the TypeScript client has a row in the growth benchmark, or a reason", () => {
  const source = sourceOf("typescript");
  const names = [
    ...Object.keys(clientSignatures).map((method) => `db.${method}`),
    ...Object.keys(queueSignatures).map((method) => `queue.${method}`),
  ];
  expectCovered(names.map((name) => [name, source.includes(`${name}(`)]), typescriptReasons);
});

Deno.test("every method of the Python client has a row in the growth benchmark, or a reason", () => {
  const path = new URL("../../../client/python/ankylo/_blocking_client.py", import.meta.url);
  const names = Array.from(
    Deno.readTextFileSync(path).matchAll(/^ {4}def ([a-z]\w*)/gm),
    ([, name]) => name,
  );
  const source = sourceOf("python");
  expectCovered(names.map((name) => [name, source.includes(`db.${name}(`)]), pythonReasons);
});

Deno.test("every row of the growth benchmark has a name of its own and a program", () => {
  equal(new Set(features.map(({ name }) => name)).size, features.length);
  for (const feature of features) {
    ok(interfacesOf(feature).length > 0, feature.name);
    ok(!feature.memory || feature.typescript, feature.name);
  }
});

function namesOf({ commands }: Command): string[] {
  return commands.flatMap((one) =>
    one.commands.length === 0 ? one.name() : namesOf(one).map((name) => `${one.name()} ${name}`)
  );
}

function sourceOf(name: Interface): string {
  return features.map((feature) => `${feature[name]}`).join("\n");
}

/** Also fails for a reason that is outdated. */
function expectCovered(uses: readonly (readonly [string, boolean])[], reasons: Reasons): void {
  const patterns = Object.values(reasons);
  const hasReason = (name: string) => patterns.some((pattern) => pattern.test(name));
  deepEqual(
    {
      withoutRow: uses.filter(([name, isUsed]) => !isUsed && !hasReason(name)).map(([name]) =>
        name
      ),
      withBoth: uses.filter(([name, isUsed]) => isUsed && hasReason(name)).map(([name]) => name),
      unusedReasons: patterns.filter((pattern) => !uses.some(([name]) => pattern.test(name))),
    },
    { withoutRow: [], withBoth: [], unusedReasons: [] },
  );
}
