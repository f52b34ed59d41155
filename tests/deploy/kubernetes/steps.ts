/**
 * The procedures of the manual's Kubernetes page. Each step leaves three members.
 *
 * @module
 */
import { deepEqual, equal, match, notEqual, ok, rejects } from "node:assert/strict";
import project from "../../../deno.json" with { type: "json" };
import { until } from "../../cluster/cluster_life.ts";
import { certificates } from "../../support/certificates.ts";
import { dnsCacheSeconds } from "./cluster.ts";
import { imageTag, previousRelease } from "./images.ts";
import type { Installation } from "./installation.ts";

/** The bucket of all archives. */
export const bucket = "backups";

const chart = "deploy/helm/ankylo";
const helmUpgrade = `helm upgrade $NAME ${chart} --reuse-values`;
const restart = "kubectl rollout restart statefulset/$NAME";
const createSecret =
  "kubectl create secret generic $NAME --from-literal=tokens=$TOKEN --from-literal=secret=$(openssl rand -hex 32)";
const bootstrapWait = `${dnsCacheSeconds + 5}s`;
const values =
  `--set image.tag=${imageTag},minReadySeconds=${dnsCacheSeconds},bootstrap.wait=${bootstrapWait}`;
/** Prints the plain manifest as an operator edits it for the first round of an upgrade. */
const manifest = `sed -E -e 's/image: "?ankylo:.*/image: ankylo:${imageTag}/' \\
  -e 's/minReadySeconds: 30/minReadySeconds: ${dnsCacheSeconds}/' \\
  -e 's/^( *)env:$/&\\n\\1  - { name: ANKYLO_PEER_PROTOCOL, value: "${previousRelease.protocol}" }/' \\
  deploy/kubernetes/ankylo.yaml`;
const patience = { waitMsMax: 180_000, pollMs: 1_000 };

/** Installs the chart with TLS and an archive in S3. */
export async function installChart(site: Installation): Promise<void> {
  const { endpoint, credentials } = site.store;
  await site.run(
    `${createSecret}
    kubectl create secret generic s3 --from-literal=AWS_ENDPOINT_URL=${endpoint} \\
      --from-literal=AWS_ACCESS_KEY_ID=${credentials.accessKeyId} --from-literal=AWS_EC2_METADATA_DISABLED=true \\
      --from-literal=AWS_SECRET_ACCESS_KEY=${credentials.secretAccessKey}`,
    { TOKEN: site.token },
  );
  const flags = `${values} --set archive.url=${archiveOf(site)},archive.secretName=s3`;
  await installRelease(site, { name: "ankylo", flags });
}

/** Installs the previous release from its own manifest and image. */
export async function installPrevious(site: Installation): Promise<void> {
  const { commit, version } = previousRelease;
  await site.run(
    `${createSecret}
    git show ${commit}:deploy/kubernetes/ankylo.yaml | sed s/ankylo:latest/ankylo:${version}/ | kubectl apply -f -`,
    { TOKEN: site.token },
  );
  await site.connect();
  for (const member of (await site.view()).members) equal(member.version, version);
}

/** Applies this checkout's manifest, with the old peer protocol. */
export async function upgrade(site: Installation): Promise<void> {
  const { protocol } = previousRelease;
  await site.run(
    `${manifest} | kubectl apply -f - -l app.kubernetes.io/component=policy
    sleep 5
    ${manifest} | kubectl apply -f -`,
  );
  for (const member of (await site.untilRolledOut()).members) {
    deepEqual([member.version, member.protocol], [project.version, protocol]);
  }
}

/** After `kubectl scale`, applying the manifest with an unrelated edit must not delete members. */
export async function reapply(site: Installation): Promise<void> {
  await site.run("kubectl scale statefulset $NAME --replicas=5");
  await site.untilHealthy(5);
  await expectRefusal(site, `${manifest} | sed 's/memory: 2Gi/memory: 3Gi/' | kubectl apply -f -`);
  await scaleDown(site, `${manifest} | kubectl apply -f -`);
}

/** Makes the manifest's objects a Helm release. Its values lack the old peer protocol, which finalizes the upgrade. */
export async function adopt(site: Installation): Promise<void> {
  await site.run(`kubectl delete statefulset $NAME --cascade=orphan
    helm install $NAME ${chart} ${values} --take-ownership --force-conflicts`);
  for (const { protocol } of (await site.untilRolledOut()).members) {
    ok(protocol > previousRelease.protocol);
  }
}

/** Scales from three to five and back. The way back is refused until the members are removed. */
export async function scale(site: Installation): Promise<void> {
  await site.run(`${helmUpgrade} --set replicas=5`);
  await site.untilHealthy(5);
  await expectRefusal(site, `${helmUpgrade} --set replicas=3 --set resources.limits.memory=3Gi`);
  await expectRefusal(site, "kubectl scale statefulset $NAME --replicas=3");
  await scaleDown(site, `${helmUpgrade} --set replicas=3`);
}

/** Changes the cluster secret in two rollouts. */
export async function rotateSecret(site: Installation): Promise<void> {
  const secret = crypto.getRandomValues(new Uint8Array(32)).toHex();
  const old = await site.run("kubectl get secret $NAME -o 'jsonpath={.data.secret}'");
  for (
    const data of [{ "secret": btoa(secret), "previous-secret": old }, { "previous-secret": null }]
  ) {
    await site.run(`kubectl patch secret $NAME -p "$PATCH"; ${restart}`, {
      PATCH: JSON.stringify({ data }),
    });
    await site.untilRolledOut();
  }
  equal(await site.run("kubectl exec $NAME-0 -- sh -c 'cat /etc/ankylo/*secret'"), secret);
}

/**
 * Drains the machine of the first pod while there is no spare one. Until there is, neither another drain nor a change
 * of the template may stop a second pod.
 */
export async function drain(site: Installation): Promise<void> {
  const [first, ...others] = [0, 1, 2].map((index) => site.pod(index));
  const pool = `--selector ${site.namespace}`;
  await site.run(`kubectl cordon ${pool}
    kubectl drain ${first.machine} --ignore-daemonsets --delete-emptydir-data --timeout 2m`);
  await rejects(
    site.run(
      `kubectl drain ${others[0].machine} --ignore-daemonsets --delete-emptydir-data --timeout 4s`,
    ),
    /disruption budget/,
  );
  await site.run(`${helmUpgrade} --set env.ANKYLO_LOG_LEVEL=info`);
  await until("the rollout to say why it waits", async () => {
    const events = await site.run("kubectl events --for statefulset/$NAME");
    deepEqual([site.pod(1), site.pod(2)], others, "The rollout has stopped a second pod");
    return events.includes(`waits until ${site.name}-0 is ready`);
  }, patience);
  await site.run(`kubectl uncordon ${pool},kubernetes.io/hostname!=${first.machine}`);
  await site.untilRolledOut();
  notEqual(site.pod(0).machine, first.machine);
  notEqual(site.pod(2).uid, others[1].uid);
  await site.run(`kubectl uncordon ${first.machine}`);
}

/** Deletes the leader's volume. Its pod must return as a new member of the same cluster. */
export async function loseVolume(site: Installation): Promise<void> {
  const { dataLeader: pod, members: before } = await site.view();
  await site.run(`kubectl delete pvc/data-${pod} pod/${pod} --timeout 2m`);
  const { members: after } = await site.untilHealthy(3);
  const added = after.filter(({ nodeId }) => !before.some((old) => old.nodeId === nodeId));
  deepEqual(added.map(({ name }) => name), [pod]);
}

/** Uninstalls the release right after a write, deletes its volumes, and restores its archive into a new release. */
export async function restore(site: Installation): Promise<void> {
  await until("the first backup", async () => {
    return /\bfull\b/.test(await site.run("kubectl exec $NAME-0 -- ankylo backup list"));
  }, patience);
  await site.workload.stop();
  site.expectMembers(0);
  await site.run(`helm get values $NAME -o yaml > "$TMPDIR/values.yaml"
    helm uninstall $NAME
    kubectl delete pvc --all --timeout 2m`);
  await installRelease(site, {
    name: "ankylo-new",
    flags: `-f "$TMPDIR/values.yaml" --set secretName=${site.name},restore.from=${archiveOf(site)}`,
  });
}

function archiveOf({ namespace }: Installation): string {
  return `s3://${bucket}/${namespace}`;
}

/** Installs the chart with a certificate for the release's names, and starts the workload on it. */
async function installRelease(
  site: Installation,
  { name, flags }: { readonly name: string; readonly flags: string },
): Promise<void> {
  site.name = name;
  const domain = `${name}-peers.${site.namespace}.svc`;
  const altNames = `DNS:${name}.${site.namespace}.svc,DNS:*.${domain}`;
  const { cert, key, ca } = await certificates(name, altNames, { dayCount: 365, caDayCount: 365 });
  await site.run(
    `kubectl create secret generic $NAME-tls --from-literal=tls.crt="$CERT" --from-literal=tls.key="$KEY" \\
      --from-literal=ca.crt="$CA"
    helm install $NAME ${chart} ${flags} --set tls.secretName=$NAME-tls`,
    { CERT: cert, KEY: key, CA: ca },
  );
  await site.connect(ca);
  match(await site.run("kubectl exec $NAME-0 -- ankylo members"), /voter/);
  for (const member of (await site.view()).members) {
    equal(member.url, `https://${member.name}.${domain}:4512`);
    match(member.zone, /^zone\d+$/);
  }
}

/** The command must name the missing step, and leave the StatefulSet unchanged. */
async function expectRefusal(site: Installation, command: string): Promise<void> {
  const read = "kubectl get statefulset $NAME -o 'jsonpath={.spec}'";
  const before = await site.run(read);
  await rejects(site.run(command), /ankylo remove ankylo-[34]/);
  equal(await site.run(read), before);
}

/** @param command Lowers `replicas` from five to three. */
async function scaleDown(site: Installation, command: string): Promise<void> {
  for (const index of [4, 3]) {
    site.expectMembers(index);
    await site.run(`kubectl exec $NAME-0 -- ankylo remove $NAME-${index}
      kubectl label pod $NAME-${index} ankylo/removed=true`);
  }
  await site.run(`${command}; kubectl delete pvc data-$NAME-3 data-$NAME-4 --timeout 2m`);
  await site.untilHealthy(3);
}
