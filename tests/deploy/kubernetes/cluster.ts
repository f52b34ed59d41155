/**
 * A real Kubernetes cluster in private namespaces, which exists for the duration of one command.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { whyEngineCannotStart } from "../../cluster/docker_engine.ts";
import { findProgram, succeeds } from "../../support/programs.ts";
import { previousRelease } from "../previous_release.ts";
import { prepareImages } from "./images.ts";

/** How long DNS can serve the old address of a replaced pod. Every rollout waits for that. Most clusters have 30. */
export const dnsCacheSeconds: number = Number(Deno.env.get("ANKYLO_TEST_DNS_SECONDS") ?? 5);

/** The addresses that a machine gives to its pods. It is also the machine's label `network`. */
export type Network = "ipv4" | "ipv6" | "dual";

const machines: readonly Network[] = ["ipv4", "dual", "ipv6", "ipv6", "ipv6"];

const programs: readonly string[] = [
  ...["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy", "kubelet"],
  ...[
    "kubectl",
    "helm",
    "helm3",
    "coredns",
    "etcd",
    "ctr",
    "nft",
    "curl",
    "openssl",
    "git",
    "weed",
  ],
];

/** Returns why the Kubernetes trial cannot run on this machine, or undefined if it can. */
export async function whyKubernetesCannotStart(): Promise<string | undefined> {
  const missing = programs.filter((name) => findProgram(name) === undefined);
  if (findNetworkPlugins() === undefined) missing.push("CNI plugins");
  if (missing.length > 0) return `not installed: ${missing.join(", ")}`;
  const cgroup = "/sys/fs/cgroup/memory$(grep :memory: /proc/self/cgroup | cut -d: -f3)";
  if (!await succeeds(`test -w "${cgroup}" && unshare --cgroup true`)) {
    return "needs root and writable cgroups of version 1";
  }
  const { commit, version } = previousRelease;
  if (!await succeeds(`git cat-file -e ${commit}`)) {
    return `the Git history lacks release ${version}`;
  }
  return await whyEngineCannotStart();
}

/** Starts a cluster, runs a command with `kubectl` configured for it, and removes the cluster. @returns The exit code. */
export async function runInKubernetes(command: readonly string[]): Promise<number> {
  ok(
    Number.isInteger(dnsCacheSeconds) && dnsCacheSeconds > 0,
    "ANKYLO_TEST_DNS_SECONDS must be a positive integer",
  );
  const scripts = ["isolate.sh", "start.sh"]
    .flatMap((name) => ["bash", fileURLToPath(new URL(name, import.meta.url))]);
  const { code } = await new Deno.Command("setpriv", {
    args: ["--pdeathsig", "TERM", ...scripts, ...command],
    env: {
      KUBE_IMAGES: await prepareImages(),
      KUBE_NODES: String(machines.length),
      KUBE_NETWORKS: machines.join(" "),
      KUBE_DNS_SECONDS: String(dnsCacheSeconds),
      CNI_PATH: findNetworkPlugins() ?? "",
    },
  }).spawn().status;
  return code;
}

function findNetworkPlugins(): string | undefined {
  return [...Deno.env.get("CNI_PATH")?.split(":") ?? [], "/usr/lib/cni", "/opt/cni/bin"]
    .find((folder) => existsSync(`${folder}/bridge`));
}

if (import.meta.main) {
  const reason = await whyKubernetesCannotStart();
  if (reason !== undefined) throw new Error(`Cannot start Kubernetes: ${reason}`);
  Deno.exit(await runInKubernetes(Deno.args.length > 0 ? Deno.args : ["bash"]));
}
