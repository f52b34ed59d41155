/**
 * Lints and renders the Helm chart. `deno task trial kubernetes` runs it on a cluster.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync } from "node:fs";
import { parseAllDocuments } from "npm:yaml@2.9.1";
import project from "../../deno.json" with { type: "json" };
import { chartPath, manifestUrl, renderManifest } from "../../deploy/helm/manifest.ts";
import { packChart } from "../../deploy/release/chart.ts";
import { Programs } from "../../deploy/release/programs.ts";
import { readConfig } from "../../server/config/config.ts";
import { findProgram } from "../support/programs.ts";
import { isLongRun } from "../support/share.ts";

/** Untyped objects, by `KIND/NAME`. */
type Objects = Record<string, ReturnType<typeof JSON.parse>>;

const withHelm = { ignore: !isLongRun || findProgram("helm") === undefined };
/** `helm template` cannot generate a certificate. chart_tls_test.ts covers that. */
const tls = { secretName: "certificate" };
const everything = {
  replicas: 5,
  tls,
  archive: { url: "file:///backup/shop", claimName: "shared", secretName: "aws" },
  restore: { from: "s3://old/shop", to: "yesterday 18:00", withTokens: true },
  etcd: { enabled: true },
  serviceMonitor: { enabled: true, labels: { release: "prometheus" } },
  networkPolicy: { enabled: true },
  image: { pullSecrets: ["registry"] },
  nodeSelector: { pool: "data" },
  tolerations: [{ operator: "Exists" }],
  serviceAccountName: "backups",
  admissionPolicy: true,
};

function helm(args: readonly string[], values: object = {}): string {
  const options = { input: JSON.stringify(values), encoding: "utf8", stdio: "pipe" } as const;
  return execFileSync(
    "helm",
    [...args, "--kube-version=1.30.0", "--namespace=prod", "--values=-"],
    options,
  );
}

function parse(text: string): Objects {
  return Object.fromEntries(
    parseAllDocuments(text).map((document) => {
      deepEqual(document.errors, []);
      const object = document.toJS();
      return [`${object.kind}/${object.metadata.name}`, object];
    }),
  );
}

function render(values: object, chart = chartPath): Objects {
  return parse(helm(["template", "shop", chart], { tls, ...values }));
}

function containerOf(objects: Objects, key = "StatefulSet/shop-ankylo"): Objects {
  return objects[key].spec.template.spec.containers[0];
}

/** Expands the second pod's variables in order, as the kubelet does. */
function environmentOf(objects: Objects): Record<string, string> {
  const fields: Record<string, string> = {
    "metadata.name": "shop-ankylo-1",
    "metadata.namespace": "prod",
  };
  const env: Record<string, string> = {};
  for (const { name, value, valueFrom } of containerOf(objects).env) {
    env[name] = value?.replaceAll(
      /\$\$|\$\((\w+)\)/g,
      (text: string, other: string) => text === "$$" ? "$" : env[other] ?? text,
    ) ?? fields[valueFrom.fieldRef?.fieldPath] ?? "";
  }
  return env;
}

Deno.test("the chart passes Helm's lint", withHelm, () => {
  for (const values of [{}, everything]) {
    match(helm(["lint", "--strict", chartPath], values), / 0 chart\(s\) failed/);
  }
});

Deno.test("the plain manifest is generated from the chart", withHelm, () => {
  equal(Deno.readTextFileSync(manifestUrl), renderManifest(), "Run deno task manifest");
});

Deno.test("the manifest keeps the immutable fields of existing installations", () => {
  const { spec } = parse(Deno.readTextFileSync(manifestUrl))["StatefulSet/ankylo"];
  deepEqual(
    [spec.serviceName, spec.podManagementPolicy, spec.selector, spec.volumeClaimTemplates],
    [
      "ankylo-peers",
      "Parallel",
      { matchLabels: { "app.kubernetes.io/name": "ankylo" } },
      [{
        metadata: { name: "data" },
        spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "20Gi" } } },
      }],
    ],
  );
});

Deno.test("the chart's features reach the settings, probes and other objects", withHelm, () => {
  const objects = render(everything);
  for (const { metadata: { name, namespace } } of Object.values(objects)) {
    ok(name.includes("shop-ankylo") && (namespace === "prod" || name.endsWith(".prod")), name);
  }
  const env = environmentOf(objects);
  const config = readConfig({ environment: (name) => env[name] });
  const host = "shop-ankylo-1.shop-ankylo-peers.prod.svc";
  equal(config.text("advertise"), `https://${host}:4512`);
  equal(config.text("etcdAdvertise"), `https://${host}:2379`);
  equal(config.text("peerTlsCa"), env.ANKYLO_TLS_CA);
  equal(config.text("archive"), everything.archive.url);
  ok(env.ANKYLO_URL.startsWith(`https://${host}:4512,`));
  for (const probe of ["startupProbe", "livenessProbe", "readinessProbe"]) {
    equal(containerOf(objects)[probe].httpGet.scheme, "HTTPS");
  }
  deepEqual(containerOf(objects).resizePolicy, [
    { resourceName: "cpu", restartPolicy: "NotRequired" },
    { resourceName: "memory", restartPolicy: "RestartContainer" },
  ]);
  const { terminationGracePeriodSeconds } = objects["StatefulSet/shop-ankylo"].spec.template.spec;
  ok(
    config.number("stopQuorumWait") + config.number("stopTimeout") <
      1_000 * (terminationGracePeriodSeconds - 5),
  );
  equal(
    objects["ServiceMonitor/shop-ankylo"].spec.endpoints[0].tlsConfig.serverName,
    "shop-ankylo.prod.svc",
  );
  deepEqual(objects["NetworkPolicy/shop-ankylo"].spec.ingress[1].ports, [
    { port: 4512 },
    { port: 2379 },
  ]);
  deepEqual(containerOf(objects, "Job/shop-ankylo-restore").args.slice(2), [
    "--from=s3://old/shop",
    "--to=yesterday 18:00",
    "--with-tokens",
  ]);
  equal(env.FIRST_MEMBERS, "", "a restored release must never create an empty cluster");
});

Deno.test("without TLS, the nodes get the setting for a proxy", withHelm, () => {
  const objects = render({ tls: { enabled: false }, etcd: { enabled: true } });
  const env = environmentOf(objects);
  const config = readConfig({ environment: (name) => env[name] });
  deepEqual([config.isOn("plaintextTokens"), config.text("peerTlsCert")], [true, undefined]);
  equal(containerOf(objects).readinessProbe.httpGet.scheme, "HTTP");
});

Deno.test("the plain manifest uses TLS, and has no key", () => {
  const objects = parse(Deno.readTextFileSync(manifestUrl));
  deepEqual(Object.keys(objects).filter((key) => key.startsWith("Secret/")), []);
  const names = containerOf(objects, "StatefulSet/ankylo").env.map(({ name }: Objects) => name);
  ok(names.includes("ANKYLO_TLS_CERT") && names.includes("ANKYLO_PEER_TLS_CERT"));
});

Deno.test(
  "scaling leaves the pod template unchanged, and the defaults need only a namespace",
  withHelm,
  () => {
    const [zero, five] = [0, 5].map((replicas) => render({ replicas }));
    const key = "StatefulSet/shop-ankylo";
    deepEqual(five[key].spec.template, zero[key].spec.template);
    equal(five[key].spec.updateStrategy.type, "RollingUpdate");
    for (const { metadata } of Object.values(five)) equal(metadata.namespace, "prod");
  },
);

Deno.test("patches add to the chart's fields, change them and remove them", withHelm, () => {
  const variable = { name: "TOKEN", valueFrom: { secretKeyRef: { name: "a", key: "b" } } };
  const mount = { name: "scratch", mountPath: "/cache" };
  const objects = render({
    restore: { from: "s3://old" },
    userId: "auto",
    groupId: 1_000_680_000,
    podTemplate: {
      metadata: { labels: { team: "0123" } },
      spec: {
        terminationGracePeriodSeconds: 900,
        volumes: [{ name: "scratch", emptyDir: { medium: "Memory" } }],
        containers: [{ name: "sidecar", image: "proxy" }],
      },
    },
    container: {
      env: [variable],
      volumeMounts: [mount],
      livenessProbe: null,
      readinessProbe: { periodSeconds: 7 },
      securityContext: { readOnlyRootFilesystem: false },
    },
    service: {
      spec: { type: "NodePort", ipFamilies: ["IPv6"], ports: [{ name: "api", nodePort: 30_000 }] },
    },
  });
  const [node, job] = ["StatefulSet/shop-ankylo", "Job/shop-ankylo-restore"].map((key) =>
    objects[key].spec.template
  );
  for (
    const { metadata, spec: { securityContext, volumes, containers: [container] } } of [node, job]
  ) {
    equal(metadata.labels.team, "0123");
    deepEqual([securityContext.runAsUser, securityContext.fsGroup], [undefined, 1_000_680_000]);
    deepEqual([volumes.length, volumes[1].emptyDir], [3, { medium: "Memory" }]);
    deepEqual([container.env.at(-1), container.volumeMounts.at(-1)], [variable, mount]);
    equal(container.volumeMounts[2].mountPath, "/tmp");
    equal(container.securityContext.readOnlyRootFilesystem, false);
    equal(container.livenessProbe, undefined);
  }
  deepEqual([node.spec.containers.length, job.spec.containers.length], [2, 1]);
  equal(job.spec.containers[0].readinessProbe, undefined);
  const { periodSeconds, httpGet } = containerOf(objects).readinessProbe;
  deepEqual([periodSeconds, httpGet.path], [7, "/readyz/replicas"]);
  equal(environmentOf(objects).ANKYLO_STOP_QUORUM_WAIT, "870s");
  deepEqual(objects["Service/shop-ankylo"].spec.ports, [{
    name: "api",
    port: 4512,
    nodePort: 30_000,
  }]);
  const { type, ipFamilies } = objects["Service/shop-ankylo-join"].spec;
  deepEqual([type, ipFamilies], [undefined, ["IPv6"]]);
});

Deno.test("aliases in a parent chart are separate clusters", withHelm, () => {
  const parent = Deno.makeTempDirSync({ prefix: "ankylo_chart_" });
  try {
    cpSync(chartPath, `${parent}/charts/ankylo`, { recursive: true });
    const dependencies = ["shop", "jobQueue", "old"].map((alias) => ({
      name: "ankylo",
      version: "*",
      alias,
    }));
    Deno.writeTextFileSync(
      `${parent}/Chart.yaml`,
      JSON.stringify({ apiVersion: "v2", name: "parent", version: "1.0.0", dependencies }),
    );
    const objects = render({
      shop: { tls, fullnameOverride: "shop-shop" },
      jobQueue: { tls, replicas: 5, fullnameOverride: "shop-jobqueue" },
      old: { tls, replicas: 1, fullnameOverride: "shop-ankylo" },
    }, parent);
    deepEqual(
      ["shop", "jobqueue", "ankylo"].map((name) =>
        objects[`StatefulSet/shop-${name}`].spec.replicas
      ),
      [3, 5, 1],
    );
    equal(
      environmentOf(objects).FIRST_MEMBERS,
      "shop-ankylo-0=shop-ankylo-0.shop-ankylo-peers.prod.svc:4513",
    );
  } finally {
    Deno.removeSync(parent, { recursive: true });
  }
});

Deno.test("values reach the node as they were written", withHelm, () => {
  const text = 'a: "b" #c $(NAMESPACE) $$ {{ .Release.Name }} \\ é\n---\n\'';
  const follow = "s3://bucket/a b?endpoint=http://s3&x=$(NAMESPACE)";
  const objects = render({
    env: { NO: text, N: 10_000_000, ON: false },
    standby: { follow },
    secretName: "123",
  });
  const env = environmentOf(objects);
  deepEqual([env.NO, env.N, env.ON, env.ANKYLO_FOLLOW], [text, "10000000", "false", follow]);
  match(JSON.stringify(objects), /"secret":\{"name":"123"\}/);
  const restored = render({ restore: { from: "s3://old", to: 1_798_713_600_000_001 } });
  equal(containerOf(restored, "Job/shop-ankylo-restore").args[3], "--to=1798713600000001");
});

Deno.test(
  "unknown, invalid and contradictory values are errors that name the value",
  withHelm,
  () => {
    // Helm reports all violations of the schema at once.
    const invalid: readonly [object, RegExp][] = [
      [{ replicaCount: 5 }, /replicaCount/],
      [{ tls: { enable: true } }, /tls.*enable/],
      [{ replicas: 2 }, /replicas/],
      [{ etcd: { enabled: "false" } }, /etcd.enabled/],
      [{ image: { repository: "ankylo:1" } }, /image.repository/],
      [{ networkPolicy: { enabled: true, clients: [] } }, /networkPolicy.clients/],
      [{ archive: { url: "file:///data/archive" } }, /archive.url/],
      [{ userId: 0 }, /userId/],
      [{ service: { type: "NodePort" } }, /service.*type/],
      [{ podTemplate: { affinity: {} } }, /podTemplate.*affinity/],
      [{ container: { args: ["--shards=4"] } }, /container.args/],
    ];
    throws(
      () => render(Object.assign({}, ...invalid.map(([values]) => values))),
      (error: Error) => {
        for (const [, message] of invalid) match(error.message, message);
        return true;
      },
    );
    const cases: readonly [object, RegExp][] = [
      [{ container: { env: [{ name: "ANKYLO_NAME", value: "a" }] } }, /env.ANKYLO_NAME/],
      [{ archive: { url: "file:///backup" } }, /needs archive.claimName/],
      [{ archive: { secretName: "aws" } }, /need archive.url/],
      [{ restore: { to: "14:05" } }, /need restore.from/],
      [{ restore: { from: "s3://a" }, standby: { follow: "s3://a" } }, /cannot be combined/],
      [{ standby: { delay: "1h" } }, /needs standby.follow/],
      [{ tls: { enabled: false, peerMode: "optional" } }, /need tls.enabled/],
      [{ tls: { ...tls, enabled: false } }, /need tls.enabled/],
      [{ tls: { ...tls, hosts: ["db.example"] } }, /only to the generated/],
      [{ tls: {} }, /Cannot generate a certificate without access/],
      [{ bootstrap: { firstStart: true, enabled: false } }, /needs bootstrap.enabled/],
      [{ env: { ANKYLO_FIRST_START: true } }, /env.ANKYLO_FIRST_START/],
      [{ env: { ANKYLO_DATA_DIR: "/tmp" } }, /env.ANKYLO_DATA_DIR/],
    ];
    for (const [values, message] of cases) throws(() => render(values), message);
    throws(() => helm(["template", "a.b", chartPath]), /another release name/);
  },
);

Deno.test(
  "the nodes get a service account's token only to read the cluster's keys",
  withHelm,
  () => {
    const issuer = { issuer: "i", audience: "a", rules: [{ subject: "s*", token: "t" }] };
    const podOf = (issuers: readonly object[]): Objects[string] =>
      Object.values(render({ tls, jwt: { issuers } })).find(({ kind }) => kind === "StatefulSet")
        .spec.template;
    const own = podOf([issuer]);
    deepEqual(JSON.parse(own.metadata.annotations["ankylo/jwt-issuers"]), [{
      ...issuer,
      keys: "https://kubernetes.default.svc/openid/v1/jwks",
      caFile: "kubernetes/ca.crt",
      tokenFile: "kubernetes/token",
    }]);
    const parts = (pod: object): boolean[] =>
      ["ANKYLO_JWT_ISSUERS_FILE", "jwt/issuers.json", "jwt/kubernetes/token"]
        .map((part) => JSON.stringify(pod).includes(part));
    deepEqual(parts(own), [true, true, true]);
    deepEqual(parts(podOf([{ ...issuer, keys: "https://issuer.example/keys" }])), [
      true,
      true,
      false,
    ]);
    deepEqual(parts(podOf([])), [false, false, false]);
    throws(() => podOf([{ ...issuer, rules: [{ subject: "*s", token: "t" }] }]), /subject/);
  },
);

Deno.test(
  "the packaged chart is reproducible, and names the release's image",
  withHelm,
  async () => {
    const folder = Deno.makeTempDirSync({ prefix: "ankylo_chart_" });
    try {
      const programs = new Programs({ cwd: folder, env: Deno.env.toObject(), report: () => {} });
      const { version } = project;
      const options = { folder, version, image: `registry.example:5000/owner/ankylo:${version}` };
      const first = Deno.readFileSync(await packChart(programs, options));
      const path = await packChart(programs, options);
      deepEqual(Deno.readFileSync(path), first);
      equal(containerOf(render({}, path)).image, options.image);
      await rejects(
        packChart(programs, { ...options, version: "9.9.9" }),
        /Chart.yaml has version/,
      );
    } finally {
      Deno.removeSync(folder, { recursive: true });
    }
  },
);
