/**
 * Follows the pods of one namespace. It sees every change, also an outage so short that a client's retries hide it.
 *
 * @module
 */
import { type ChildProcess, spawn } from "node:child_process";
import { appendFileSync } from "node:fs";
import { createInterface } from "node:readline";

/** The state of a pod. */
export interface Pod {
  readonly uid: string;
  readonly machine: string | undefined;
  /** False from the moment of its deletion. */
  readonly isReady: boolean;
}

interface PodEvent {
  readonly type: string;
  readonly object: {
    readonly metadata: { name: string; uid: string; deletionTimestamp?: string };
    readonly spec: { nodeName?: string };
    readonly status: {
      conditions?: { type: string; status: string }[];
      containerStatuses?: { restartCount: number; containerID?: string }[];
    };
  };
}

/** Records violations, and copies all logs to one file, because Kubernetes deletes a log with its pod. */
export class PodWatch implements Disposable {
  readonly pods: Map<string, Pod> = new Map();
  readonly violations: Set<string> = new Set();
  /** The pods of the current members. A majority of them must be ready, and none may restart. */
  members: readonly string[] = [];
  /** The containers that have started. */
  readonly containers: Set<string> = new Set();
  readonly #namespace: string;
  readonly #logPath: string;
  readonly #children: ChildProcess[] = [];

  constructor(namespace: string, logPath: string) {
    this.#namespace = namespace;
    this.#logPath = logPath;
    // Without a version, the server waits for its cache to reach that of etcd, and gives up unless a pod changes.
    const path =
      `/api/v1/namespaces/${namespace}/pods?watch=true&resourceVersion=0&timeoutSeconds=86400`;
    this.#follow(["get", "--raw", path], (line) => this.#update(JSON.parse(line)))
      .on("exit", () => this.violations.add("The watch of the pods has ended"));
  }

  /** Adds a line to the log. */
  log(line: string): void {
    appendFileSync(this.#logPath, `${new Date().toISOString().slice(11, 23)} ${line}\n`);
  }

  [Symbol.dispose](): void {
    for (const child of this.#children) child.kill();
  }

  #update({ type, object }: PodEvent): void {
    if (type === "ERROR") {
      this.violations.add(`The watch of the pods has failed: ${JSON.stringify(object)}`);
      return;
    }
    const { metadata, spec, status } = object;
    const { name, uid, deletionTimestamp } = metadata;
    const isReady = deletionTimestamp === undefined &&
      status.conditions?.find(({ type }) => type === "Ready")?.status === "True";
    if (isReady !== this.pods.get(name)?.isReady) {
      this.log(`${name} is ${isReady ? "ready" : deletionTimestamp ? "deleted" : "not ready"}`);
    }
    if (type === "DELETED") this.pods.delete(name);
    else this.pods.set(name, { uid, machine: spec.nodeName, isReady });

    const { restartCount = 0, containerID } = status.containerStatuses?.[0] ?? {};
    if (containerID !== undefined && !this.containers.has(containerID)) {
      this.containers.add(containerID);
      this.#follow(["logs", "--follow", name], (line) => this.log(`${name}: ${line}`));
    }
    if (restartCount > 0 && this.members.includes(name)) this.violations.add(`${name} has crashed`);
    const down = this.members.filter((member) => !this.pods.get(member)?.isReady);
    if (down.length > 0 && 2 * down.length >= this.members.length) {
      this.violations.add(
        `${down.join(", ")} were down together, of ${this.members.length} members`,
      );
    }
  }

  #follow(args: readonly string[], onLine: (line: string) => void): ChildProcess {
    const child = spawn("kubectl", ["--namespace", this.#namespace, ...args], {
      stdio: ["ignore", "pipe", "ignore"],
    });
    createInterface({ input: child.stdout }).on("line", (line) => child.killed || onLine(line));
    this.#children.push(child);
    return child;
  }
}
