/**
 * A mock of the S3 bucket `shop`, on loopback.
 *
 * @module
 */
import { type PolicyName, policyNames, policyText } from "../../support/s3_policies.ts";

type Grant = readonly [action: string, resource: string];

interface Version {
  readonly id: string;
  readonly atMs: number;
  /** Undefined for a delete marker. */
  readonly bytes?: Uint8Array<ArrayBuffer>;
}

/** The mock accepts any keys. */
export const environment: Readonly<Record<string, string>> = {
  AWS_ACCESS_KEY_ID: "a",
  AWS_SECRET_ACCESS_KEY: "b",
  AWS_EC2_METADATA_DISABLED: "true",
};

const encryption = "&sse=aws:kms&sse_kms_key_id=alias/backup";

/** Returns the permissions of a policy of the manual. */
export function grantsOf(policy: PolicyName): Grant[] {
  const statements: { Effect: string; Action: string[]; Resource: string }[] =
    JSON.parse(policyText(policy)).Statement;
  return statements.filter(({ Effect }) => Effect === "Allow").flatMap(({ Action, Resource }) =>
    Action.map((action): Grant => [action, Resource.replace("arn:aws:s3:::BUCKET", "")])
  );
}

/**
 * A bucket that enforces the manual's policies, and requires server-side encryption. The nodes of a test share their
 * environment, so the path of the endpoint selects the policy. Like rclone, it ignores `start-after`.
 */
export class MockBucket implements AsyncDisposable {
  readonly policies: Map<PolicyName, Grant[]> = new Map(
    policyNames.map((one) => [one, grantsOf(one)]),
  );
  /** The keys of all uploads, and of the objects in Glacier. */
  readonly uploads: string[] = [];
  cold: readonly string[] = [];
  /** The header with which a lifecycle rule is announced. */
  expiration = "NotImplemented";
  requiresEncryption = true;
  isVersioned = false;
  /** The versions of each key, newest first. */
  readonly versions: Map<string, Version[]> = new Map();
  readonly #server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    async (request) => this.#respond(request, await request.bytes().catch(() => new Uint8Array())),
  );

  url(policy: PolicyName, parameters: string = encryption): string {
    const endpoint = `http://127.0.0.1:${this.#server.addr.port}/${policyNames.indexOf(policy)}`;
    return `s3://shop/PREFIX?endpoint=${endpoint}${parameters}`;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server.shutdown();
  }

  #respond({ url, method, headers }: Request, body: Uint8Array<ArrayBuffer>): Response {
    const { pathname, searchParams } = new URL(url);
    const [policy, key] = pathname.slice(1).split("/shop/");
    const allows = (wanted: string, path: string): boolean =>
      (this.policies.get(policyNames[Number(policy)]) ?? []).some(([action, resource]) =>
        action === `s3:${wanted}` && new RegExp(`^${resource.replace("*", ".*")}$`).test(path)
      );
    const denied = error(403, "AccessDenied");
    const isEncrypted = headers.get("x-amz-server-side-encryption") === "aws:kms" &&
      headers.get("x-amz-server-side-encryption-aws-kms-key-id") === "alias/backup";
    if (this.requiresEncryption && isEncrypted !== (method === "PUT")) return denied;
    if (searchParams.has("versions")) {
      return allows("ListBucketVersions", "") ? this.#listVersions(searchParams) : denied;
    }
    if (key === "") {
      return allows("ListBucket", "") ? this.#list(searchParams.get("prefix") ?? "") : denied;
    }
    const versionId = searchParams.get("versionId");
    const action = `${method[0]}${method.slice(1).toLowerCase()}Object`;
    if (!allows(versionId === null ? action : `${action}Version`, `/${key}`)) return denied;
    if (method === "GET") {
      if (this.cold.includes(key)) return error(403, "InvalidObjectState");
      const found = this.versions.get(key)?.find(({ id }) => id === (versionId ?? id))?.bytes;
      if (found !== undefined) return new Response(found);
      if (versionId !== null) return error(404, "NoSuchVersion");
      return allows("ListBucket", "") ? error(404, "NoSuchKey") : denied;
    }
    if (method === "DELETE") {
      this.#write(key, undefined);
      return new Response(null, { status: 204 });
    }
    const source = headers.get("x-amz-copy-source")?.slice("/shop/".length);
    const content = source === undefined ? body : this.versions.get(source)?.[0].bytes;
    if (content === undefined) return error(404, "NoSuchKey");
    this.#write(key, content);
    this.uploads.push(key);
    return new Response(source && "<CopyObjectResult/>", {
      headers: { etag: '"1"', "x-amz-expiration": this.expiration },
    });
  }

  #write(key: string, bytes: Version["bytes"]): void {
    const id = this.isVersioned ? crypto.randomUUID() : "null";
    const older = this.versions.get(key)?.filter((version) => version.id !== id) ?? [];
    if (id === "null" && bytes === undefined && older.length === 0) this.versions.delete(key);
    else this.versions.set(key, [{ id, atMs: Date.now(), bytes }, ...older]);
  }

  #list(prefix: string): Response {
    const entries = [...this.versions].map(([key, [{ bytes }]]) =>
      key.startsWith(prefix) && bytes ? `<Contents>${this.#fieldsOf(key, bytes)}</Contents>` : ""
    );
    return new Response(`<ListBucketResult>${entries.join("")}</ListBucketResult>`);
  }

  /** Pages are short, so that the versions of one key span several. */
  #listVersions(query: URLSearchParams): Response {
    const all = [...this.versions].filter(([key]) => key.startsWith(query.get("prefix") ?? ""))
      .sort(([left], [right]) => left < right ? -1 : 1)
      .flatMap(([key, versions]) => versions.map((version) => ({ key, ...version })));
    const start = 1 +
      all.findIndex(({ key, id }) =>
        key === query.get("key-marker") && id === query.get("version-id-marker")
      );
    const page = all.slice(start, start + 5);
    const entries = page.map(({ key, id, atMs, bytes }) => {
      const tag = bytes === undefined ? "DeleteMarker" : "Version";
      return `<${tag}>${this.#fieldsOf(key, bytes)}<VersionId>${id}</VersionId>` +
        `<LastModified>${new Date(atMs).toISOString()}</LastModified></${tag}>`;
    });
    const last = page.at(-1);
    const next = last === undefined || last === all.at(-1)
      ? ""
      : `<IsTruncated>true</IsTruncated><NextKeyMarker>${last.key}</NextKeyMarker>` +
        `<NextVersionIdMarker>${last.id}</NextVersionIdMarker>`;
    return new Response(`<ListVersionsResult>${next}${entries.join("")}</ListVersionsResult>`);
  }

  #fieldsOf(key: string, bytes: Version["bytes"]): string {
    const storageClass = this.cold.includes(key) ? "GLACIER" : "GLACIER_IR";
    const details = bytes &&
      `<Size>${bytes.length}</Size><StorageClass>${storageClass}</StorageClass>`;
    return `<Key>${key}</Key>${details ?? ""}`;
  }
}

function error(status: number, code: string): Response {
  return new Response(`<Error><Code>${code}</Code></Error>`, { status });
}
