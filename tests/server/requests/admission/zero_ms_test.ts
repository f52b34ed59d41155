import { equal } from "node:assert/strict";

const resources = new URL(
  "../../../../server/requests/exchange/request_resources.ts",
  import.meta.url,
);

Deno.test("a request that has waited keeps the object layout of those that have not", async () => {
  const script = `import { RequestResources } from "${resources}";
    const haveSameLayout = new Function("one", "other", "return %HaveSameMap(one, other)");
    for (const field of ["queuedMs", "waitedMs"]) {
      const [one, other] = [1.5, 2.5].map((startedAtMs) => new RequestResources({}, { startedAtMs }));
      one[field] += 0.25;
      console.log(String(haveSameLayout(one, other)));
    }`;
  const args = ["eval", "--v8-flags=--allow-natives-syntax", script];
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  const decoder = new TextDecoder();
  equal(decoder.decode(stdout), "true\ntrue\n", decoder.decode(stderr));
});
