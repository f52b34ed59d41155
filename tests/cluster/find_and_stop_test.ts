/**
 * An operator finds three faults of a secure cluster from each of its nodes, and stops the two clients that cause them
 * while another application keeps working.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { Locator, Page } from "npm:playwright-core@1.66.1";
import { type Client, connect } from "../../client/mod.ts";
import { rootToken, until } from "../conformance/caller.ts";
import { cli } from "../server/cli/harness.ts";
import { authority, issue } from "../support/certificate_authority.ts";
import { hasOpenssl } from "../support/certificates.ts";
import { hasChromium, inspect, launchChromium } from "../support/chromium.ts";
import { isSweep } from "../support/share.ts";
import { hasCompiler, type SlowDisk, slowDisk } from "../support/slow_disk.ts";
import { ClusterProcesses } from "./cluster_processes.ts";
import type { NodeProcess } from "./node_process.ts";

/** With their values, these are more than the buffers of a connection hold. */
const orderCount = 40_000;
const scannerConcurrency = 6;

Deno.test({
  name:
    "a stalled export, a scanner and a slow disk are found from every node, and the clients stopped",
  ignore: !isSweep || !hasChromium || !hasCompiler || !hasOpenssl,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn(test) {
    await using stack = new AsyncDisposableStack();
    const { nodes, caFile, ca, disk } = await secureCluster(stack);
    const [first, scanned, slow] = nodes;
    const ankylo = async (node: NodeProcess, line: string): Promise<string> => {
      const args = [...line.split(" "), "--url", node.url, "--tls-ca", caFile];
      const { exitCode, stdout, stderr } = await cli(args, {
        environment: { ANKYLO_TOKEN: rootToken },
      });
      equal(exitCode, 0, stderr);
      return stdout;
    };
    const untilPrinted = (node: NodeProcess, line: string, pattern: RegExp): Promise<void> =>
      until(async () => pattern.test(await ankylo(node, line)));
    const secretOf = async (terms: string): Promise<string> =>
      (await ankylo(first, `token create ${terms}`)).trim();
    const [exporter, reports, shop] = [
      await secretOf("exporter --read order/"),
      await secretOf("reports --read order/"),
      await secretOf("shop --write cart/"),
    ];
    const urls = nodes.map(({ url }) => url);
    const root = stack.use(connect(urls, { token: rootToken, tlsCa: ca, timeout: "2m" }));
    for (let start = 0; start < orderCount; start += 1_000) {
      await Promise.all(
        Array.from(
          { length: 1_000 },
          (_, at) => root.set(`order/${start + at}`, { note: "x".repeat(800), state: at }),
        ),
      );
    }

    const application = stack.use(new Application(connect(urls, { token: shop, tlsCa: ca })));
    const scanner = stack.use(new Scanner(scanned, reports));
    let exported = await stalledExport(first, exporter);
    disk.slow();

    const browser = stack.use(await launchChromium());
    const context = await browser.newContext({ ignoreHTTPSErrors: true, reducedMotion: "reduce" });
    const page = await context.newPage();
    const errors: string[] = [];
    page.setDefaultTimeout(120_000);
    page.on("pageerror", (error) => void errors.push(String(error)));
    page.on("dialog", (dialog) => dialog.accept());

    for (const node of nodes) {
      await test.step(`the CLI finds all three through ${node.setting.name}`, async () => {
        await untilPrinted(
          node,
          "running",
          /n1 +│ exporter │ 127\.0\.0\.1 │ stream .* client +│ vacuum/,
        );
        await untilPrinted(node, "vacuum --holders", /│ stream +│ n1\/.*│ yes/);
        await untilPrinted(node, "status", /n2 stands out: .*saturated/);
        await untilPrinted(
          node,
          "top --limit 1",
          /│ reports │ listKeys +│ order\/\* where state=\?/,
        );
        await untilPrinted(node, "running --node n2", /reports .* order\/\* where state=\?/);
        await untilPrinted(node, "status", /n3 stands out: Disk syncs take/);
      });
      await test.step(`the dashboard of ${node.setting.name} finds all three`, async () => {
        await page.goto(`${node.url}/#/cluster`);
        await page.fill("input[name=token]", rootToken);
        await page.keyboard.press("Enter");
        const findings = page.getByRole("list", { name: "Findings" }).getByRole("listitem");
        await findings.filter({ hasText: /n3.*Disk syncs take/s }).waitFor();
        await findings.filter({ hasText: /n2.*saturated/s }).getByRole("link", { name: "n2" })
          .first().click();
        await page.getByRole("link", { name: "Running requests" }).first().click();
        await rowsOf(page, "Running requests").filter({ hasText: /state=\?.*reports.*n2/s }).first()
          .waitFor();
        match(await rowsOf(page, "Load by token").first().innerText(), /^reports/);
        await page.getByRole("link", { name: "Clear" }).click();
        await exportRow(page).filter({ hasText: /Waits for its client.*Holds back VACUUM/s })
          .waitFor();
        if (node === slow) await inspect(page, "find_and_stop");
      });
    }

    const expectStopped = async (): Promise<void> => {
      match(await exported.rest(), /"code":"cancelled".*\n$/);
      await until(async () => !/│ stream /.test(await ankylo(first, "vacuum --holders")));
      await until(async () => !/n2 stands out: .*saturated/.test(await ankylo(first, "status")));
      ok(scanner.takeRefusedCount() > 0);
      await application.progress();
      deepEqual(application.failures, []);
    };
    await test.step("the dashboard of a third node stops both clients", async () => {
      await exportRow(page).getByRole("button", { name: "Cancel" }).click();
      await page.getByText("Cancelled 1 request.").waitFor();
      await page.getByRole("button", { name: "Limit reports" }).click();
      await page.getByLabel("Operations per second for reports").fill("5");
      await page.getByRole("button", { name: "Set limit" }).click();
      await rowsOf(page, "Load by token").filter({ hasText: "5/s" }).getByRole("link").click();
      await page.getByRole("button", { name: "Cancel all of token reports" }).click();
      await expectStopped();
    });
    await test.step("they return, and the CLI stops them", async () => {
      await ankylo(slow, "token limit reports --remove");
      exported = await stalledExport(first, exporter);
      await untilPrinted(slow, "status", /n2 stands out: .*saturated/);
      await untilPrinted(slow, "running --by exporter", /client +│ vacuum/);
      scanner.takeRefusedCount();
      const [{ id }] = JSON.parse(await ankylo(slow, "running --by exporter -o json")).requests;
      match(await ankylo(slow, `running cancel ${id}`), /cancelled 1 request\n/);
      await ankylo(slow, "token limit reports --requests-per-second 5");
      await ankylo(slow, "running cancel --by reports");
      await expectStopped();
    });
    deepEqual([errors, nodes.flatMap(({ crashCodes }) => crashCodes)], [[], []]);
  },
});

/** Starts three nodes with TLS, tokens and HTTP workers. The last one has the disk. */
async function secureCluster(
  stack: AsyncDisposableStack,
): Promise<{ nodes: NodeProcess[]; caFile: string; ca: string; disk: SlowDisk }> {
  const directory = Deno.makeTempDirSync({ prefix: "ankylo_find_and_stop_" });
  const { cert, key, ca } = await issue("node", { issuer: await authority("root") });
  const files = {
    cert,
    key,
    ca,
    tokens: `root:${rootToken}\n`,
    secret: "the-secret-of-this-cluster",
  };
  for (const [name, text] of Object.entries(files)) {
    Deno.writeTextFileSync(`${directory}/${name}`, text, { mode: 0o600 });
  }
  const fileFlags = {
    "--tls-cert": "cert",
    "--tls-key": "key",
    "--peer-tls-cert": "cert",
    "--peer-tls-key": "key",
    "--peer-tls-ca": "ca",
    "--access-token-file": "tokens",
    "--cluster-secret-file": "secret",
  };
  const disk = slowDisk(directory);
  const variables = Object.entries(disk.env).map(([name, value]) => `${name}=${value}`);
  const cluster = await ClusterProcesses.start({
    directory,
    nodeCount: 3,
    isDirect: true,
    token: rootToken,
    tlsClient: stack.use(Deno.createHttpClient({ caCerts: [ca], http2: false })),
    wrapperOf: (index) => ["env", ...index === 2 ? variables : []],
    arguments: [
      ...Object.entries(fileFlags).flatMap(([flag, name]) => [flag, `${directory}/${name}`]),
      ...["--http-workers", "2", "--http-workers-always", "--memory-limit", "1GiB"],
      ...["--retention", "10s", "--stream-idle", "10m", "--log-segment-size", "32MiB"],
    ],
  });
  stack.defer(() => cluster.remove());
  await cluster.leader();
  return { nodes: cluster.nodes, caFile: `${directory}/ca`, ca, disk };
}

/** Starts an export, and reads none of it until `rest` is called, which returns its end. */
async function stalledExport(
  node: NodeProcess,
  token: string,
): Promise<{ rest(): Promise<string> }> {
  const response = await node.ask("/v1/kv?prefix=order/", {
    headers: {
      authorization: `Bearer ${token}`,
      accept: "application/x-ndjson",
      "accept-encoding": "identity",
    },
  });
  equal(response.status, 200);
  return { rest: async () => (await response.text()).slice(-1_000) };
}

/** Repeats a query without an index, and ignores `Retry-After`. */
class Scanner implements AsyncDisposable {
  readonly #loops: Promise<void>[];
  #refusedCount = 0;
  #isStopped = false;

  constructor(node: NodeProcess, token: string) {
    const headers = { authorization: `Bearer ${token}`, "ankylo-timeout": "1m" };
    this.#loops = Array.from({ length: scannerConcurrency }, async () => {
      while (!this.#isStopped) {
        const response = await node.ask("/v1/kv?prefix=order/&where=state=-1", { headers });
        if ((await response.json()).limit !== undefined) this.#refusedCount++;
        if (!response.ok) await sleep(100);
      }
    });
  }

  /** Returns and resets the number of requests that its rate limit has refused. */
  takeRefusedCount(): number {
    const count = this.#refusedCount;
    this.#refusedCount = 0;
    return count;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }
}

/** Writes, reads, lists and watches with the client's default timeouts, and keeps every failure. */
class Application implements AsyncDisposable {
  readonly failures: string[] = [];
  readonly #db: Client;
  readonly #stopping = new AbortController();
  readonly #loops: Promise<unknown>;
  #roundCount = 0;
  #eventCount = 0;

  constructor(db: Client) {
    this.#db = db;
    this.#loops = Promise.all([this.#work(), this.#watch().catch((error) => this.#fail(error))]);
  }

  /** Waits for further calls and events. */
  progress(): Promise<void> {
    const [roundCount, eventCount] = [this.#roundCount + 5, this.#eventCount + 5];
    return until(() =>
      Promise.resolve(
        this.failures.length > 0 ||
          (this.#roundCount > roundCount && this.#eventCount > eventCount),
      )
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stopping.abort();
    await this.#loops;
    await this.#db.close();
  }

  async #work(): Promise<void> {
    for (; !this.#stopping.signal.aborted; await sleep(50)) {
      const round = this.#roundCount++;
      try {
        await this.#db.set(`cart/${round % 20}`, round);
        equal(await this.#db.get(`cart/${round % 20}`), round);
        ok((await Array.fromAsync(this.#db.list({ prefix: "cart/" }))).length > 0);
      } catch (error) {
        this.#fail(error);
      }
    }
  }

  async #watch(): Promise<void> {
    const { signal } = this.#stopping;
    for await (const _event of this.#db.watch({ prefix: "cart/" }, { signal })) this.#eventCount++;
  }

  #fail(error: unknown): void {
    if (!this.#stopping.signal.aborted) this.failures.push(String(error));
  }
}

function rowsOf(page: Page, title: string): Locator {
  return page.locator(`section:has(h2:text-is('${title}')) tbody tr`);
}

function exportRow(page: Page): Locator {
  return rowsOf(page, "Running requests").filter({ hasText: "exporter" });
}
