/**
 * Operates Ankylo on a real Kubernetes cluster while an application uses it. After each step, no call may have failed,
 * no acknowledged write may be missing, and a majority of the members must have been ready throughout.
 *
 * Rollouts mostly wait, so the scenarios run side by side, each in its own namespace. Arguments select steps.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { sh } from "../support/programs.ts";
import { startSeaweed } from "../support/seaweedfs.ts";
import { Installation, type Surroundings } from "./kubernetes/installation.ts";
import {
  adopt,
  bucket,
  drain,
  installChart,
  installPrevious,
  loseVolume,
  reapply,
  restore,
  rotateSecret,
  scale,
  upgrade,
} from "./kubernetes/steps.ts";
import { tell, trial } from "./trials.ts";

type Step = (site: Installation) => Promise<void>;

interface Scenario {
  readonly namespace: string;
  /** Its pods run only on these. A scenario that drains machines shares none. */
  readonly machines: readonly number[];
  /** `install` runs whenever another step is selected. */
  readonly steps: Readonly<Record<string, readonly Step[]>>;
}

const scenarios: readonly Scenario[] = [
  {
    namespace: "manifest",
    machines: [1, 2, 3, 4, 5],
    steps: { install: [installPrevious], upgrade: [upgrade, reapply, adopt] },
  },
  {
    namespace: "secrets",
    machines: [1, 2, 3, 4, 5],
    steps: { install: [installChart], rotate: [rotateSecret], restore: [restore] },
  },
  {
    namespace: "machines",
    machines: [6, 7, 8, 9, 10],
    steps: { install: [installChart], scale: [scale], drain: [drain], volume: [loseVolume] },
  },
];

const isSelected = (step: string): boolean => Deno.args.length === 0 || Deno.args.includes(step);

trial("routine steps on Kubernetes", ["kubectl", "helm", "weed"], async ({ folder, stack }) => {
  // Only the test cluster sets this. Elsewhere, kubectl could be configured for a real cluster.
  const host = Deno.env.get("ANKYLO_TEST_KUBERNETES");
  ok(host, "Run this file with `deno task trial kubernetes`");
  const names = new Set(scenarios.flatMap(({ steps }) => Object.keys(steps)));
  for (const name of Deno.args) {
    ok(names.has(name), `Unknown step ${name}. The steps are ${[...names].join(", ")}`);
  }
  const store = stack.use(await startSeaweed(`${folder}/s3`, bucket, { host }));
  // The default temporary directory is removed with the cluster.
  const logFolder = Deno.makeTempDirSync({ dir: "/tmp", prefix: "ankylo_kubernetes_logs_" });
  const selected = scenarios.filter(({ steps }) => Object.keys(steps).some(isSelected));
  const failed = (await Promise.all(selected.map((one) => run(one, { logFolder, store })))).flat();
  await sh(`cp "$KUBE"/*.log ${logFolder}`);
  deepEqual(failed, [], `Failed: ${failed.join(", ")}. The logs are in ${logFolder}`);
  Deno.removeSync(logFolder, { recursive: true });
});

/** Runs the selected steps until one fails. @returns Its name, or nothing. */
async function run(
  { namespace, machines, steps }: Scenario,
  surroundings: Surroundings,
): Promise<string[]> {
  await sh(`kubectl create namespace ${namespace}
    kubectl label namespace ${namespace} pod-security.kubernetes.io/enforce=restricted
    kubectl label node ${machines.map((number) => `node${number}`).join(" ")} ${namespace}=true
    kubectl annotate namespace ${namespace} scheduler.alpha.kubernetes.io/node-selector=${namespace}=true`);
  await using site = new Installation(namespace, surroundings);
  const selected = Object.keys(steps).filter((name) => name === "install" || isSelected(name));
  for (const step of selected.flatMap((name) => steps[name])) {
    const title = `${namespace}/${step.name}`;
    const startMs = performance.now();
    try {
      await step(site);
      const summary = await site.verify();
      tell(`${title}: ok in ${Math.round((performance.now() - startMs) / 1_000)} s, ${summary}`);
    } catch (error) {
      const state = await site.run(`set +e; exec 2>&1
        tail -n 25 ${surroundings.logFolder}/${namespace}.log | cut -c -300
        kubectl get pods,pvc -o wide
        kubectl events --types Warning | tail -n 10
        kubectl exec $NAME-0 -- ankylo status; true`);
      tell(`${title}: FAILED\n${(error as Error).stack}\n${state}`);
      return [title];
    }
  }
  return [];
}
