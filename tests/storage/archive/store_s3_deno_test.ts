import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { createHash } from "node:crypto";
import { dirname } from "node:path";
import type { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import S3rver from "npm:s3rver@3.7.1";
import { ArchiveError } from "../../../storage/archive/object_store.ts";
import { type S3Options, S3Store } from "../../../storage/archive/store_s3_deno.ts";
import { SeededRandom, SystemClock } from "../../../storage/env/mod.ts";
import { certificates, hasOpenssl } from "../../support/certificates.ts";
import { freePorts } from "../../support/free_ports.ts";
import { objectStoreSuite } from "../../suites/object_store_suite.ts";

/** A clock that sleeps for no time, and remembers for how long it was asked to. */
class HastyClock extends SystemClock {
  readonly sleptMs: number[] = [];

  override sleep(delayMs: number): Promise<void> {
    this.sleptMs.push(delayMs);
    return this.yield();
  }
}

function optionsFor(port: number, changes: Partial<S3Options> = {}): S3Options {
  return {
    endpoint: `http://127.0.0.1:${port}`,
    region: "us-east-1",
    bucket: "backups",
    prefix: "db/",
    isInPath: true,
    credentials: { accessKeyId: "S3RVER", secretAccessKey: "S3RVER" },
    clock: new HastyClock(),
    random: new SeededRandom(1),
    ...changes,
  };
}

async function startServer() {
  const directory = Deno.makeTempDirSync();
  const configureBuckets = [{ name: "backups", configs: [] }];
  const options = { address: "127.0.0.1", port: 0, silent: true, directory, configureBuckets };
  const server = new S3rver(options);
  // s3rver's own method acknowledges an object before its file is written.
  server.store.putObject = async (object: Record<string, unknown>) => {
    const bytes = await buffer(object.content as Readable);
    const path = server.store.getResourcePath(object.bucket, object.key, "object");
    Deno.mkdirSync(dirname(path), { recursive: true });
    Deno.writeFileSync(path, bytes);
    const md5 = createHash("md5").update(bytes).digest("hex");
    await server.store.putMetadata(object.bucket, object.key, object.metadata, md5);
    return { size: bytes.length, md5 };
  };
  const { port } = await server.run();
  const done = async () => {
    const closed = server.close();
    server.httpServer.closeAllConnections();
    await closed;
    Deno.removeSync(directory, { recursive: true });
  };
  return { port, done };
}

objectStoreSuite("S3Store with s3rver", async () => {
  const { port, done } = await startServer();
  return { store: new S3Store(optionsFor(port)), done };
});

/**
 * A bucket of any other store, for a run by hand. s3rver takes every signature and cannot cut its listings here.
 *
 * ```
 * ANKYLO_TEST_S3=http://KEY:SECRET@127.0.0.1:8333/BUCKET deno test -A tests/storage/archive/store_s3_deno_test.ts
 * ```
 */
const other = Deno.env.get("ANKYLO_TEST_S3");
if (other !== undefined) {
  const { origin, pathname, username, password } = new URL(other);
  objectStoreSuite(`S3Store with ${origin}`, () => {
    const changes = {
      endpoint: origin,
      bucket: pathname.slice(1),
      prefix: `test-${crypto.randomUUID()}/`,
      credentials: { accessKeyId: username, secretAccessKey: password },
      listedCountMax: 2,
    };
    const store = new S3Store(optionsFor(0, changes));
    const done = async () => {
      for (const { name } of await store.list("")) await store.delete(name);
    };
    return { store, done };
  });
}

Deno.test("S3Store says what to do if the bucket or the key is wrong", async () => {
  const { port, done } = await startServer();
  try {
    const cases: [Partial<S3Options>, string][] = [
      [{ bucket: "none" }, "create the bucket"],
      [{ credentials: { accessKeyId: "x", secretAccessKey: "S3RVER" } }, "AWS_ACCESS_KEY_ID"],
    ];
    for (const [changes, advice] of cases) {
      const store = new S3Store(optionsFor(port, changes));
      await rejects(store.list(""), failsWith("store_refused", advice));
      await rejects(store.put("a", new Uint8Array(1)), failsWith("store_refused", advice));
    }
  } finally {
    await done();
  }
});

/** Runs with a store whose server gives the answers in turn, and then the last one for ever. */
async function withAnswers(
  answers: readonly ((request: Request) => Response | Promise<Response>)[],
  run: (store: S3Store, clock: HastyClock, seen: string[]) => Promise<void>,
  changes: Partial<S3Options> = {},
): Promise<void> {
  const seen: string[] = [];
  const onListen = () => {};
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen }, async (request) => {
    const answer = answers[Math.min(seen.length, answers.length - 1)];
    const { pathname, searchParams } = new URL(request.url);
    seen.push(`${request.method} ${pathname} ${searchParams}`.trim());
    const response = await answer(request);
    if (!request.bodyUsed) await request.body?.cancel();
    return response;
  });
  const clock = new HastyClock();
  try {
    await run(new S3Store(optionsFor(server.addr.port, { clock, ...changes })), clock, seen);
  } finally {
    await server.shutdown();
  }
}

const xml = (code: string, more = "") => `<Error><Code>${code}</Code>${more}</Error>`;
const etag = '"1"';
const fine = () => new Response(null, { headers: { etag } });
const broken = () => {
  const half = new ReadableStream({
    start: (to) => {
      to.enqueue(new Uint8Array(1));
      to.close();
    },
  });
  return new Response(half, { headers: { "content-length": "9" } });
};

Deno.test("S3Store makes a call again after answers that may pass, with growing pauses", async () => {
  const passing = [
    () => new Response(xml("SlowDown"), { status: 503 }),
    () => new Response(xml("BadDigest"), { status: 400 }),
    broken,
  ];
  await withAnswers([...passing, fine], async (store, { sleptMs }, seen) => {
    await store.put("a", new Uint8Array(9));
    deepEqual(seen, Array(4).fill("PUT /backups/db/a"));
    equal(sleptMs.length, 3);
    ok(sleptMs[0] >= 50 && sleptMs[2] >= 200, `${sleptMs}`);
  });
});

Deno.test("S3Store takes no answer of a proxy for that of the store", async () => {
  const isStrange = failsWith("store_unavailable", "not an S3 response");
  const lost = () => new Response("404 page not found", { status: 404 });
  const page = () => new Response("<html>Please sign in</html>", { headers: { etag } });
  for (const answer of [lost, page, () => new Response()]) {
    await withAnswers([answer], async (store) => {
      await rejects(store.put("a", new Uint8Array(9)), isStrange);
      await rejects(store.list(""), isStrange);
      await rejects(store.copy("a", "b"), isStrange);
      if (answer === lost) await rejects(store.get("a"), isStrange);
    });
  }
});

Deno.test("S3Store gives up after five attempts, as unavailable", async () => {
  await withAnswers([() => new Response("", { status: 500 })], async (store, _clock, seen) => {
    await rejects(store.delete("a"), failsWith("store_unavailable", "500"));
    equal(seen.length, 5);
  });
  const [port] = freePorts(1);
  const store = new S3Store(optionsFor(port));
  await rejects(store.get("a"), failsWith("store_unavailable", `127.0.0.1:${port}`));
  await rejects(store.get("a"), failsWith("store_unavailable", "refused"));
});

Deno.test("S3Store names DENO_CERT for a certificate of an unknown authority", {
  ignore: !hasOpenssl,
}, async () => {
  const { cert, key } = await certificates("store", "IP:127.0.0.1");
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, cert, key, onListen() {} },
    fine,
  );
  const store = new S3Store(optionsFor(0, { endpoint: `https://127.0.0.1:${server.addr.port}` }));
  await rejects(store.get("a"), failsWith("store_unavailable", "DENO_CERT"));
});

Deno.test("S3Store waits no longer than it may for a store that stalls", async () => {
  const ended = Promise.withResolvers<Response>();
  const headers = { "content-length": "9" };
  const halfway = () =>
    new Response(new ReadableStream({ start: (to) => to.enqueue(new Uint8Array(1)) }), { headers });
  const answers = [() => ended.promise, halfway];
  await withAnswers(answers, async (store, { sleptMs }) => {
    await rejects(store.get("a"), failsWith("store_unavailable", "no response for"));
    // On a busy machine an attempt may end before the server has seen it.
    equal(sleptMs.length, 4);
    ended.resolve(new Response());
  }, { answerMsMax: 20 });
});

Deno.test("S3Store.list() asks until it has all pages", async () => {
  const page = (key: string, more: string) => () =>
    new Response(
      `<ListBucketResult>${more}<Contents><Key>db/log/${key}</Key><Size>${key}</Size></Contents></ListBucketResult>`,
    );
  const more = "<IsTruncated>true</IsTruncated><NextContinuationToken>t+/=</NextContinuationToken>";
  await withAnswers([page("1", more), page("2", "")], async (store, _clock, seen) => {
    const found = await store.list("log/", { after: "log/0" });
    deepEqual(found, [{ name: "log/1", sizeBytes: 1 }, { name: "log/2", sizeBytes: 2 }]);
    const common = "GET /backups/ list-type=2&max-keys=1000&prefix=db%2Flog%2F";
    deepEqual(seen, [
      `${common}&start-after=db%2Flog%2F0`,
      `${common}&continuation-token=t%2B%2F%3D`,
    ]);
  });
});

Deno.test("S3Store.copy() bears a refusal only if there is nothing to copy", async () => {
  const refusal = () => new Response(xml("InvalidArgument"), { status: 400 });
  const missing = () => new Response(xml("NoSuchKey"), { status: 404 });
  await withAnswers([refusal, missing, refusal, fine], async (store) => {
    await store.copy("a", "b");
    await rejects(store.copy("a", "b"), failsWith("store_refused", "InvalidArgument"));
  });
});

Deno.test("S3Store names the region of the bucket", async () => {
  const headers = { "x-amz-bucket-region": "eu-west-3" };
  const answer = () => new Response(xml("PermanentRedirect"), { status: 301, headers });
  await withAnswers([answer], async (store, _clock, seen) => {
    await rejects(store.list(""), failsWith("store_refused", "?region=eu-west-3"));
    equal(seen.length, 1);
  });
});

Deno.test("S3Store explains a redirect, a wrong addressing style and a listing without end", async () => {
  const cases: [number, string, string][] = [
    [307, xml("TemporaryRedirect"), "correct ?region="],
    [
      307,
      xml("TemporaryRedirect", "<Endpoint>b.s3-us-west-2.amazonaws.com</Endpoint>"),
      "?region=us-west-2",
    ],
    [403, xml("SecondLevelDomainForbidden"), "addressing=virtual"],
    [200, "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>", "ListObjectsV2"],
  ];
  for (const [status, body, advice] of cases) {
    await withAnswers(
      [() => new Response(body, { status })],
      (store) => rejects(store.list(""), failsWith("store_refused", advice)),
    );
  }
});

Deno.test("S3Store.put() sends the MD5 of the bytes, and remarks on versions and lifecycle rules", async () => {
  const bytes = new Uint8Array(3_000_000).fill(7);
  const digest = createHash("md5").update(bytes).digest("base64");
  const headers = { etag, "x-amz-version-id": "v1", "x-amz-expiration": 'rule-id="tidy"' };
  const answer = async (request: Request) => {
    equal(request.headers.get("content-md5"), digest);
    deepEqual(await request.bytes(), bytes);
    return new Response(null, { headers });
  };
  await withAnswers([answer], async (store) => {
    await store.put("a", bytes);
    const remarks = [...store.remarks].join();
    ok(remarks.includes("may have versioning") && remarks.includes("tidy"), remarks);
  });
});

Deno.test("S3Store neither lists nor asks for a name that a URL would turn into another", async () => {
  const strange = ["a/../../b", "a/%2e%2e/%2E./b", "a\\..\\..\\b", "a/./b", "a/..", "a?acl", "a#b"];
  const entries = [...strange, "a/..b", "a/b.c_D-1"]
    .map((name) => `<Contents><Key>db/${name}</Key><Size>1</Size></Contents>`);
  const listing = () => new Response(`<ListBucketResult>${entries.join("")}</ListBucketResult>`);
  await withAnswers([listing], async (store, _clock, seen) => {
    deepEqual((await store.list("")).map(({ name }) => name), ["a/..b", "a/b.c_D-1"]);
    const refusal = failsWith("invalid_archive", "not a valid object name");
    for (const name of strange) {
      await rejects(store.get(name), refusal);
      await rejects(store.put(name, new Uint8Array(1)), refusal);
      await rejects(store.delete(name), refusal);
      await rejects(store.copy(name, "a"), refusal);
      await rejects(store.copy("a", name), refusal);
    }
    equal(seen.length, 1);
  });
});

Deno.test("S3Store puts the bucket into the host where the store wants it so", async () => {
  let url = "";
  const fetched = globalThis.fetch;
  globalThis.fetch = (request) => {
    url = (request as Request).url;
    return Promise.resolve(new Response("x"));
  };
  try {
    const endpoint = "https://s3.eu-west-1.amazonaws.com";
    await new S3Store(optionsFor(1, { endpoint, isInPath: false })).get("a/b");
  } finally {
    globalThis.fetch = fetched;
  }
  equal(url, "https://backups.s3.eu-west-1.amazonaws.com/db/a/b");
});

function failsWith(code: string, text: string): (error: unknown) => boolean {
  return (error) => {
    ok(error instanceof ArchiveError);
    equal(error.code, code);
    ok(error.message.includes(text), error.message);
    return true;
  };
}

const versionsPage = (content: string) => () =>
  new Response(`<ListVersionsResult>${content}</ListVersionsResult>`);

Deno.test("S3Store lists versions from encoded markers, and reads one that is gone as missing", async () => {
  const fields = "<Key>db%2Fa</Key><LastModified>1970-01-01T00:00:01.000Z</LastModified>";
  await withAnswers([
    versionsPage(
      "<EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>" +
        "<NextKeyMarker>db/a+%01%2B</NextKeyMarker><NextVersionIdMarker>1+</NextVersionIdMarker>" +
        `<DeleteMarker>${fields}<VersionId>2</VersionId></DeleteMarker><Version>${fields}</Version>`,
    ),
    versionsPage(""),
    () => new Response(xml("NoSuchVersion"), { status: 404 }),
  ], async (store, _clock, seen) => {
    const common = { name: "a", sizeBytes: 0, modifiedAtMs: 1_000 };
    deepEqual((await Array.fromAsync(store.listVersions())).flat(), [
      { ...common, versionId: "2", isDeleteMarker: true },
      { ...common, versionId: "null", isDeleteMarker: false },
    ]);
    ok(seen[1].endsWith("&key-marker=db%2Fa+%01%2B&version-id-marker=1%2B"), seen[1]);
    equal(await store.getVersion("a", "1+"), undefined);
    equal(seen[2], "GET /backups/db/a versionId=1%2B");
  });
});

Deno.test("S3Store refuses a store that cannot list versions", async () => {
  const answers = [
    () => new Response(xml("NotImplemented"), { status: 501 }),
    () => new Response("<ListBucketResult><Contents/></ListBucketResult>"),
    versionsPage("<Version><Key>db/a</Key></Version>"),
    versionsPage("<IsTruncated>true</IsTruncated>"),
    versionsPage("<IsTruncated>true</IsTruncated><NextKeyMarker>db/a</NextKeyMarker>"),
  ];
  for (const answer of answers) {
    await withAnswers([answer], (store) =>
      rejects(
        Array.fromAsync(store.listVersions()),
        failsWith("store_refused", "must support versioning"),
      ));
  }
});
