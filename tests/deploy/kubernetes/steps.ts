/**
 * The procedures of the manual's Kubernetes page.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { certificates } from "../../support/certificates.ts";
import { chart, helmUpgrade, oneMachineValues, untilPrinted } from "./commands.ts";
import { imageTag } from "./images.ts";
import type { Installation } from "./installation.ts";

/** The bucket of all archives. */
export const bucket = "backups";

const restart = "kubectl rollout restart statefulset/$NAME";

/** Installs one replica with TLS and an archive in S3. */
export async function installChart(site: Installation): Promise<void> {
  const { endpoint, credentials } = site.store;
  await site.run(
    `kubectl create secret generic s3 --from-literal=AWS_ENDPOINT_URL=${endpoint} \\
      --from-literal=AWS_ACCESS_KEY_ID=${credentials.accessKeyId} --from-literal=AWS_EC2_METADATA_DISABLED=true \\
      --from-literal=AWS_SECRET_ACCESS_KEY=${credentials.secretAccessKey}`,
  );
  const flags = `${oneMachineValues},image.tag=${imageTag},archive.url=${archiveOf(site)} \\
    --set archive.secretName=s3,service.spec.ipFamilyPolicy=RequireDualStack`;
  await installRelease(site, { name: site.name, replicas: 1, flags });
}

/** Scales from one replica to three. The first pod then restarts with the full list of initial members. */
export async function grow(site: Installation): Promise<void> {
  site.expectMembers(0);
  await site.run(`${helmUpgrade} --set replicas=3`);
  await site.untilHealthy(3);
  await site.untilRolledOut();
}

/** Changes the cluster secret in two rollouts. */
export async function rotateSecret(site: Installation): Promise<void> {
  const secret = crypto.getRandomValues(new Uint8Array(32)).toHex();
  const old = await site.run("kubectl get secret ankylo -o 'jsonpath={.data.secret}'");
  for (
    const data of [{ "secret": btoa(secret), "previous-secret": old }, { "previous-secret": null }]
  ) {
    await site.run(`kubectl patch secret ankylo -p "$PATCH"; ${restart}`, {
      PATCH: JSON.stringify({ data }),
    });
    await site.untilRolledOut();
  }
  equal(await site.run("kubectl exec $NAME-0 -- sh -c 'cat /etc/ankylo/*secret'"), secret);
}

/** Deletes the leader's volume. Its pod must return as a new member of the same cluster. */
export async function loseVolume(site: Installation): Promise<void> {
  const { dataLeader: pod, members: before } = await site.view();
  await site.run(`kubectl delete pvc/data-${pod} pod/${pod} --timeout 10m`);
  const { members: after } = await site.untilHealthy(3);
  const added = after.filter(({ nodeId }) => !before.some((old) => old.nodeId === nodeId));
  deepEqual(added.map(({ name }) => name), [pod]);
}

/** Uninstalls the release right after a write, deletes its volumes, and restores its archive into a new release. */
export async function restore(site: Installation): Promise<void> {
  await untilPrinted(site, "kubectl exec $NAME-0 -- ankylo backup list", /\bfull\b/);
  await site.suspend();
  await site.run(`helm get values $NAME -o yaml > "$TMPDIR/values.yaml"
    helm uninstall $NAME
    kubectl delete pvc --all --timeout 10m`);
  await installRelease(site, {
    name: "ankylo-new",
    replicas: 3,
    flags: `-f "$TMPDIR/values.yaml" --timeout 10m --set restore.from=${archiveOf(site)}`,
  });
}

function archiveOf({ namespace }: Installation): string {
  return `s3://${bucket}/${namespace}`;
}

/** Installs the chart with a certificate for the release's names, and starts the workload on it. */
async function installRelease(
  site: Installation,
  { name, replicas, flags }: {
    readonly name: string;
    readonly replicas: number;
    readonly flags: string;
  },
): Promise<void> {
  site.name = name;
  const domain = `${name}-peers.${site.namespace}.svc`;
  const altNames = `DNS:${name}.${site.namespace}.svc,DNS:*.${domain}`;
  const { cert, key, ca } = await certificates(name, altNames, { dayCount: 365, caDayCount: 365 });
  await site.run(
    `kubectl create secret generic $NAME-tls --from-literal=tls.crt="$CERT" --from-literal=tls.key="$KEY" \\
      --from-literal=ca.crt="$CA"
    helm install $NAME ${chart} ${flags} --set tls.secretName=$NAME-tls,replicas=${replicas}`,
    { CERT: cert, KEY: key, CA: ca },
  );
  await site.connect(replicas, ca);
  for (const family of [4, 6]) {
    await untilPrinted(
      site,
      `curl -ks${family} https://$NAME.$HELM_NAMESPACE.svc:4512/readyz -w '%{http_code}' || true`,
      /200$/,
    );
  }
  match(await site.run("kubectl exec $NAME-0 -- ankylo members"), /voter/);
  for (const member of (await site.view()).members) {
    equal(member.url, `https://${member.name}.${domain}:4512`);
  }
}
