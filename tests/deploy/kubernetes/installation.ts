/**
 * One database in its own namespace, with an application that uses it.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { sh } from "../../support/programs.ts";
import type { S3Server } from "../../support/s3_server.ts";
import { eventually } from "../trials.ts";
import type { Network } from "./cluster.ts";
import { type Pod, PodWatch } from "./pod_watch.ts";
import { Workload } from "./workload.ts";

/** The parts of `GET /v1/cluster` that the trial checks. */
export interface ClusterView {
  readonly clusterId: string;
  readonly dataLeader: string;
  readonly members: readonly {
    readonly name: string;
    readonly nodeId: number;
    readonly state: string;
    readonly alive: boolean;
    readonly zone: string;
    readonly url: string;
    readonly version: string | null;
    readonly protocol: number;
  }[];
}

/** What the installations of a trial share. */
export interface Surroundings {
  readonly logFolder: string;
  readonly store: S3Server;
}

/** The limit of every wait. It is meant for a step that hangs, not for a slow machine. */
export const waitMsMax = 600_000;

/** The state that the steps of a scenario pass on. */
export class Installation implements AsyncDisposable {
  readonly namespace: string;
  readonly store: S3Server;
  readonly watch: PodWatch;
  readonly workload: Workload = new Workload();
  /** It has no name, so the server derives the identity that owns its leases. */
  readonly token: string = crypto.getRandomValues(new Uint8Array(32)).toHex();
  /** The name of the release, its StatefulSet and its Service. */
  name: string;
  #tlsClient: Deno.HttpClient | undefined;
  #clusterId: string | undefined;

  constructor(namespace: string, { logFolder, store }: Surroundings) {
    this.namespace = namespace;
    this.name = `ankylo-${namespace}`;
    this.store = store;
    this.watch = new PodWatch(namespace, `${logFolder}/${namespace}.log`);
  }

  get #url(): string {
    return `${this.#tlsClient ? "https" : "http"}://${this.name}.${this.namespace}.svc:4512`;
  }

  /** Creates the namespace, its user and the credentials of the database. */
  async create(network: Network): Promise<void> {
    await this.runAsAdmin(`kubectl create namespace $HELM_NAMESPACE
      kubectl label namespace $HELM_NAMESPACE pod-security.kubernetes.io/enforce=restricted
      kubectl annotate namespace $HELM_NAMESPACE scheduler.alpha.kubernetes.io/node-selector=network=${network}
      kubectl create serviceaccount user
      kubectl create rolebinding user --clusterrole edit --serviceaccount $HELM_NAMESPACE:user
      token=$(kubectl create token user --duration 24h)
      umask 077
      sed "s/token: [^}]*/token: $token/" "$KUBECONFIG" >${this.#userConfig}`);
    await eventually(() => this.run("kubectl auth can-i create statefulsets"), waitMsMax);
    await rejects(this.run("kubectl get nodes"), /forbidden/);
    await this.run(
      "kubectl create secret generic ankylo --from-literal=tokens=$TOKEN --from-literal=secret=$(openssl rand -hex 32)",
      { TOKEN: this.token },
    );
  }

  get #userConfig(): string {
    return `${Deno.env.get("TMPDIR")}/${this.namespace}.config`;
  }

  /** Runs shell commands as a user who has the role `edit` in the namespace, and no other. `$NAME` is the release. */
  run(script: string, env: Readonly<Record<string, string>> = {}): Promise<string> {
    return this.runAsAdmin(script, { ...env, KUBECONFIG: this.#userConfig });
  }

  /** Like `run`, for what only a cluster's administrator may do: manage machines and admission policies. */
  async runAsAdmin(script: string, env: Readonly<Record<string, string>> = {}): Promise<string> {
    this.watch.log(`$ ${script}`);
    return await sh(`kubectl() { command kubectl -n "$HELM_NAMESPACE" "$@"; }\n${script}`, {
      env: { ...env, HELM_NAMESPACE: this.namespace, NAME: this.name },
    });
  }

  /** Returns the pod with a number, which must exist. */
  pod(index: number): Pod {
    const pod = this.watch.pods.get(`${this.name}-${index}`);
    ok(pod, `${this.name}-${index} does not exist`);
    return pod;
  }

  /** Declares that the first pods are the members, whose quorum must hold from now on. */
  expectMembers(count: number): void {
    this.watch.members = this.#podNames(count);
  }

  /** Waits for a new cluster, and starts the workload on it. @param ca Enables TLS. */
  async connect(count: number, ca?: string): Promise<void> {
    this.#tlsClient = ca === undefined ? undefined : Deno.createHttpClient({ caCerts: [ca] });
    this.#clusterId = undefined;
    await this.resume(count);
  }

  /** Runs a rollout that turns TLS on, while the workload has the Service's URL with both schemes. */
  async turnTlsOn(ca: string, rollOut: () => Promise<unknown>): Promise<void> {
    const plainUrl = this.#url;
    await this.workload.stop();
    this.#tlsClient = Deno.createHttpClient({ caCerts: [ca] });
    const options = { token: this.token, fetch: this.#fetch, plaintextTokens: true };
    await this.workload.start([this.#url, plainUrl], options);
    await rollOut();
    await this.untilRolledOut();
  }

  /** Stops the workload and the check of the quorum, before a step that takes the database down. */
  async suspend(): Promise<void> {
    await this.workload.stop();
    this.expectMembers(0);
  }

  /** Waits for the same cluster as before, and starts the workload again. */
  async resume(count: number): Promise<void> {
    await this.untilHealthy(count);
    await this.workload.start(this.#url, {
      token: this.token,
      fetch: this.#fetch,
      plaintextTokens: this.#tlsClient === undefined,
    });
  }

  /** Waits until every pod has the current template, and the cluster is healthy. */
  async untilRolledOut(): Promise<ClusterView> {
    await this.run("kubectl rollout status statefulset/$NAME --timeout 15m");
    return await this.untilHealthy(this.watch.members.length);
  }

  /** Waits until exactly these pods exist, and all are ready voters of the same cluster as before. */
  async untilHealthy(count: number): Promise<ClusterView> {
    const names = this.#podNames(count);
    let view!: ClusterView;
    await eventually(async () => {
      const pods = [...this.watch.pods].map(([name, { isReady }]) => [name, isReady]);
      deepEqual(pods.sort(), names.map((name) => [name, true]));
      view = await this.view();
      deepEqual(
        view.members.map(({ name, state, alive }) => [name, state, alive]).sort(),
        names.map((name) => [name, "voter", true]),
      );
    }, waitMsMax);
    this.expectMembers(count);
    equal(view.clusterId, this.#clusterId ??= view.clusterId, "The pods have a different cluster");
    return view;
  }

  /** Asks the Service for the members, until all have reported in time. */
  async view(): Promise<ClusterView> {
    let view!: ClusterView;
    await eventually(async () => {
      view = await this.#get("/v1/cluster");
      ok(
        view.dataLeader && view.members.every(({ version, url }) => version && url),
        JSON.stringify(view),
      );
    }, waitMsMax);
    return view;
  }

  /** Checks what must hold after every step. @returns A summary of the step's writes. */
  async verify(): Promise<string> {
    await eventually(async () => {
      const { problems, cannotLose } = await this.#get<Record<string, unknown>>("/v1/overview");
      deepEqual(problems, [], JSON.stringify(problems));
      if (this.watch.members.length > 1) deepEqual(cannotLose, []);
    }, waitMsMax);
    const summary = await this.workload.verify();
    deepEqual([...this.watch.violations], []);
    return summary;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.watch[Symbol.dispose]();
    await this.workload.stop();
  }

  readonly #fetch: typeof fetch = (url, init) => fetch(url, { ...init, client: this.#tlsClient });

  async #get<Body>(path: string): Promise<Body> {
    const response = await this.#fetch(`${this.#url}${path}`, {
      headers: { authorization: `Bearer ${this.token}` },
      signal: AbortSignal.timeout(10_000),
    });
    const text = await response.text();
    ok(response.ok, text);
    return JSON.parse(text);
  }

  #podNames(count: number): string[] {
    return Array.from({ length: count }, (_, index) => `${this.name}-${index}`);
  }
}
