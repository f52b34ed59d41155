/**
 * Operates Ankylo on a real Kubernetes cluster while an application uses it. After each step, no call may have failed,
 * no acknowledged write may be missing, and a majority of the members must have been ready throughout, unless
 * the step takes them down on purpose.
 *
 * Rollouts mostly wait, so one scenario per core runs at a time, each in its own namespace.
 * Arguments select steps.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { sh } from "../support/programs.ts";
import { startSeaweed } from "../support/seaweedfs.ts";
import { Installation, type Surroundings } from "./kubernetes/installation.ts";
import type { Network } from "./kubernetes/cluster.ts";
import { logInWithServiceAccount } from "./kubernetes/login_step.ts";
import {
  correctInstall,
  drain,
  scaleDownByMistake,
  scaleWithPolicies,
} from "./kubernetes/mistake_steps.ts";
import {
  bucket,
  grow,
  installChart,
  loseVolume,
  renewCertificate,
  restore,
  rotateSecret,
} from "./kubernetes/steps.ts";
import {
  installManifest,
  installPreviousChart,
  installPreviousManifest,
  reapply,
  scaleToZero,
  shrinkAndAdopt,
  turnTlsOn,
  upgradeChart,
  upgradeManifest,
} from "./kubernetes/upgrade_steps.ts";
import { tell, trial } from "./trials.ts";

type Step = (site: Installation) => Promise<void>;

interface Scenario {
  readonly namespace: string;
  /** Its pods run only on the machines with this network. A scenario that drains machines shares none. */
  readonly network: Network;
  /** `install` runs whenever another step is selected. */
  readonly steps: Readonly<Record<string, readonly Step[]>>;
}

const scenarios: readonly Scenario[] = [
  {
    namespace: "manifest",
    network: "ipv4",
    steps: {
      install: [installPreviousManifest],
      manifest: [upgradeManifest, reapply, shrinkAndAdopt],
    },
  },
  {
    namespace: "secrets",
    network: "dual",
    steps: {
      install: [installChart, grow],
      login: [logInWithServiceAccount],
      rotate: [rotateSecret],
      restore: [restore],
    },
  },
  {
    namespace: "machines",
    network: "ipv6",
    steps: {
      install: [correctInstall],
      renew: [renewCertificate],
      scale: [scaleDownByMistake, scaleWithPolicies],
      drain: [drain],
      volume: [loseVolume],
    },
  },
  {
    namespace: "chart",
    network: "ipv4",
    steps: { install: [installPreviousChart], upgrade: [upgradeChart, turnTlsOn, scaleToZero] },
  },
  { namespace: "plain", network: "dual", steps: { install: [installManifest] } },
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
  const failed: string[] = [];
  const remaining = selected.values();
  await Promise.all(Array.from({ length: navigator.hardwareConcurrency }, async () => {
    for (const scenario of remaining) failed.push(...await run(scenario, { logFolder, store }));
  }));
  await sh(`cp "$KUBE"/*.log ${logFolder}`);
  deepEqual(failed, [], `Failed: ${failed.join(", ")}. The logs are in ${logFolder}`);
  Deno.removeSync(logFolder, { recursive: true });
});

/** Runs the selected steps until one fails. @returns Its name, or nothing. */
async function run(
  { namespace, network, steps }: Scenario,
  surroundings: Surroundings,
): Promise<string[]> {
  await using site = new Installation(namespace, surroundings);
  await site.create(network);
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
  await site.suspend();
  await site.run("kubectl delete statefulset $NAME");
  return [];
}
