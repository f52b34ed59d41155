/**
 * Installations of the previous release, and their upgrades.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import project from "../../../deno.json" with { type: "json" };
import { dnsCacheSeconds } from "./cluster.ts";
import {
  bootstrapWait,
  chart,
  createCertificate,
  helmUpgrade,
  oneMachineValues,
  stopAndStart,
  untilPodCount,
} from "./commands.ts";
import { previousRelease } from "../previous_release.ts";
import { imageTag } from "./images.ts";
import type { Installation } from "./installation.ts";

const { commit, version, protocol } = previousRelease;
const manifestPath = "deploy/kubernetes/ankylo.yaml";
/** Edits a manifest as `oneMachineValues` does. No machine has the label `none`. */
const fitManifest = `sed -e 's/minReadySeconds: 30/minReadySeconds: ${dnsCacheSeconds}/' \\
  -e 's/value: 35s/value: ${bootstrapWait}/; s/cpu: 500m/cpu: 50m/; s/memory: 1Gi/memory: 256Mi/' \\
  -e 's|kubernetes.io/hostname|none|'`;
const setImage = `sed -E -e 's/image: "?ankylo:.*/image: ankylo:${imageTag}/'`;
/** Applies the previous release's manifest, as an operator edits it for the upgrade. */
const applyManifest = `git show ${commit}:${manifestPath} | ${setImage} \\
  -e 's/^( *)env:$/&\\n\\1  - { name: ANKYLO_PEER_PROTOCOL, value: "${protocol}" }/' \\
  -e 's/^( *)env:\\n/&\\1  - { name: ANKYLO_PLAINTEXT_TOKENS, value: "true" }\\n/' |
  ${fitManifest} | kubectl apply -f -`;

/** Installs this checkout's manifest. */
export async function installManifest(site: Installation): Promise<void> {
  site.name = "ankylo";
  const ca = await createCertificate(site);
  await site.run(`${setImage} ${manifestPath} | ${fitManifest} | kubectl apply -f -`);
  await site.connect(3, ca);
}

/** Installs the previous release's chart. */
export async function installPreviousChart(site: Installation): Promise<void> {
  await site.run(`folder=$(mktemp -d)
    git archive ${commit} ${chart} | tar -x -C "$folder"
    helm install $NAME "$folder/${chart}" ${oneMachineValues}`);
  await site.connect(3);
}

/** Installs the previous release's manifest. */
export async function installPreviousManifest(site: Installation): Promise<void> {
  site.name = "ankylo";
  await site.run(`git show ${commit}:${manifestPath} | ${fitManifest} | kubectl apply -f -`);
  await site.connect(3);
}

/** Upgrades with `--reuse-values`, which also keeps the previous chart's defaults. Unchanged values must change nothing. */
export async function upgradeChart(site: Installation): Promise<void> {
  const flags = `--set image.tag=${imageTag},env.ANKYLO_PEER_PROTOCOL=${protocol}`;
  for (const reuse of ["--reuse-values", "--reset-then-reuse-values"]) {
    await rejects(
      site.run(`helm upgrade $NAME ${chart} ${reuse} ${flags}`),
      /set tls.enabled=false/,
    );
  }
  equal(JSON.parse(await site.run("helm history $NAME -o json")).length, 1);
  await upgrade(site, `${helmUpgrade} ${flags},tls.enabled=false`);
}

/** Turns TLS on in two rollouts. The certificate comes first, so that the clients can trust it in time. */
export async function turnTlsOn(site: Installation): Promise<void> {
  await rejects(site.run(`${helmUpgrade} --set tls.enabled=true`), /set tls.peerMode=optional/);
  const ca = await createCertificate(site);
  await site.turnTlsOn(
    ca,
    () =>
      site.run(
        `${helmUpgrade} --set tls.enabled=true,tls.secretName=$NAME-tls,tls.peerMode=optional`,
      ),
  );
  await site.run(`${helmUpgrade} --set tls.peerMode=required`);
  await site.untilRolledOut();
}

/** Upgrades by editing the manifest. */
export async function upgradeManifest(site: Installation): Promise<void> {
  await upgrade(site, applyManifest);
}

/** Scales to zero and back. The pods still have the old protocol in their settings. */
export async function scaleToZero(site: Installation): Promise<void> {
  await stopAndStart(site, (count) => site.run(`${helmUpgrade} --set replicas=${count}`));
  await expectFinalized(site);
}

/** Applying the manifest undoes `kubectl scale` by mistake. Scaling up must bring the same members back. */
export async function reapply(site: Installation): Promise<void> {
  const scaleUp = async (): Promise<Set<number>> => {
    await site.run("kubectl scale statefulset $NAME --replicas=5");
    return new Set((await site.untilHealthy(5)).members.map(({ nodeId }) => nodeId));
  };
  const before = await scaleUp();
  await site.run(applyManifest);
  await untilPodCount(site, 3);
  await site.workload.writeNow();
  deepEqual(await scaleUp(), before);
}

/** Removes two of five members, and makes the manifest's objects a release of Helm 3 with three replicas. */
export async function shrinkAndAdopt(site: Installation): Promise<void> {
  for (const index of [4, 3]) {
    site.expectMembers(index);
    await site.run(`kubectl exec $NAME-0 -- ankylo remove $NAME-${index}
      kubectl label pod $NAME-${index} ankylo/removed=true`);
  }
  await site.run(`${applyManifest}
    kubectl delete pvc data-$NAME-3 data-$NAME-4 --timeout 10m
    kubectl delete statefulset $NAME --cascade=orphan
    helm3 install $NAME ${chart} ${oneMachineValues},image.tag=${imageTag},tls.enabled=false --take-ownership`);
  await site.untilRolledOut();
}

/** Runs a command that changes the image, and finalizes the upgrade. Each pod may restart only once. */
async function upgrade(site: Installation, command: string): Promise<void> {
  for (const member of (await site.view()).members) equal(member.version, version);
  const startCount = site.watch.containers.size;
  await site.run(command);
  for (const member of (await site.untilRolledOut()).members) {
    deepEqual([member.version, member.protocol], [project.version, protocol]);
  }
  await site.run("kubectl exec $NAME-0 -- ankylo upgrade finalize");
  await expectFinalized(site);
  await site.workload.writeNow();
  equal(site.watch.containers.size - startCount, 3);
}

async function expectFinalized(site: Installation): Promise<void> {
  const status = JSON.parse(await site.run("kubectl exec $NAME-0 -- ankylo upgrade --output json"));
  equal(status.state, "finalized");
  ok(status.protocol > protocol);
}
