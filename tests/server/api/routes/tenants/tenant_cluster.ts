/**
 * Nodes in virtual time from which a test removes the tenant `t/a/`.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import type { Remnant } from "../../../../../server/api/routes/tenants/erasure.ts";
import { dataDirectory } from "../../../../sim/node/single_node.ts";
import { ArchivedCluster } from "../../../backup/archive_fixture.ts";
import { filesWith } from "../../../node/files_with.ts";
import { type Answered, ServedCluster } from "../../../requests/access/served_cluster.ts";

export const value = "Vq7wXk29vBn4Lp0sHd83";
export const name = "Nq3rTz81mCa5Ky6fGe27";

/** Three nodes with two shards. */
export async function open({ isArchiving = false, names = ["a", "b", "c"] } = {}) {
  const cluster = ArchivedCluster.closed(names, { shardCount: 2, retentionMs: 120_000 });
  await cluster.start(names.map((one) => [one, undefined]), { isArchiving });
  return serve(cluster);
}

export function serve(cluster: ArchivedCluster) {
  const served = new ServedCluster(cluster, {}, { hasRealNodes: true });
  const must = async (line: string, body?: unknown, token = "root"): Promise<Answered> => {
    const [method, path] = line.split(" ");
    const answer = await served.send(token, { method, path, body });
    ok(answer.status < 300, `${line}: ${answer.text}`);
    return answer;
  };
  const finish = async (line: string, body?: unknown) => {
    let { body: job } = await must(line, body);
    for (; job.state === "running"; job = (await must(`GET /v1/admin/jobs/${job.id}`)).body) {
      await cluster.run(200);
    }
    equal(job.state, "done", job.reason);
    return job.result;
  };
  /** Returns the names of what remains, by kind. */
  const erase = async (): Promise<Record<string, readonly string[]>> => {
    const { remnants } = await finish("POST /v1/admin/tenant/erase?prefix=t/a/");
    return Object.fromEntries(remnants.map(({ kind, names }: Remnant) => [kind, names.toSorted()]));
  };
  const files = (text: string): string[] =>
    [...cluster.members.values()].flatMap(({ disk }) => filesWith(text, disk, dataDirectory));
  const close = () => served[Symbol.asyncDispose]();
  return { cluster, served, must, finish, erase, files, [Symbol.asyncDispose]: close };
}
