// The steps that node.mjs and browser.html share. They use only fetch().
export async function run({ url, token, name, print }) {
  const prefix = `${name} demo/`;
  const pathOf = (key) => `/v1/kv/${encodeURIComponent(key)}`;
  const pause = () => new Promise((resolve) => setTimeout(resolve, 500));

  /** Sends a request. Throws for any error except a failed condition. */
  async function call(method, path, headers = {}, body = undefined) {
    if (token) headers = { ...headers, Authorization: `Bearer ${token}` };
    const response = await fetch(url + path, { method, headers, body });
    if (response.ok || response.status === 412) return response;
    throw Object.assign(new Error(await response.text()), { status: response.status });
  }

  async function put(key, text, condition, ttl) {
    const response = await call("PUT", pathOf(key) + (ttl ? `?ttl=${ttl}` : ""), condition, text);
    return { ...await response.json(), status: response.status };
  }

  /** Yields the changes after a versionstamp, and reconnects when the stream ends. */
  async function* watch(from) {
    for (;; await pause()) {
      let reader;
      try {
        const response = await call("GET", `/v1/watch?${new URLSearchParams({ prefix, from })}`);
        reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
        for (let rest = "", read; !(read = await reader.read()).done;) {
          const blocks = (rest + read.value).split("\n\n");
          rest = blocks.pop();
          for (const block of blocks) {
            const fields = block.split("\n").map((line) => line.split(/: (.*)/s));
            const { event, data, id } = Object.fromEntries(fields);
            if (event === "reset") throw new Error(`List again: ${data}`);
            if (event && event !== "progress") yield { event, ...JSON.parse(data) };
            from = id ?? from;
          }
        }
      } catch (error) {
        // fetch() reports a network failure as a TypeError.
        if (!(error instanceof TypeError || error.status >= 500 || error.status === 429)) {
          throw error;
        }
      } finally {
        await reader?.cancel().catch(() => {});
      }
    }
  }

  // Put and get.
  const first = await put(`${prefix}a`, "Grüße");
  const read = await call("GET", pathOf(`${prefix}a`));
  print(`get: ${await read.text()}`);

  // Compare-and-set. The second attempt has a stale ETag.
  for (const value of ["one", "stale"]) {
    const { status } = await put(`${prefix}a`, value, { "If-Match": read.headers.get("ETag") });
    print(`cas: ${status}`);
  }

  // Paging.
  await put(`${prefix}b`, "two");
  await put(`${prefix}c`, "three");
  for (let query = { prefix, limit: 2 }; query;) {
    const page = await (await call("GET", `/v1/kv?${new URLSearchParams(query)}`)).json();
    print(`page: ${page.entries.map((entry) => entry.value).join(" ")}`);
    query = page.cursor && { ...query, cursor: page.cursor };
  }

  // Watch, starting after the first write.
  for await (const change of watch(first.versionstamp)) {
    print(`watch: ${change.value}`);
    if (change.key === `${prefix}c`) break;
  }

  // Lock: acquire, fail to acquire again, renew, release.
  const lock = `lock/${name}`;
  const ifAbsent = { "If-None-Match": "*" };
  const ifUnchanged = (write) => ({ "If-Match": `"${write.versionstamp}"` });
  let held;
  while ((held = await put(lock, "me", ifAbsent, "30s")).status === 412) await pause();
  print(`lock: ${(await put(lock, "rival", ifAbsent, "30s")).status}`);
  held = await put(lock, "me", ifUnchanged(held), "30s");
  if (held.status === 412) throw new Error("The lock was lost");
  print(`unlock: ${(await call("DELETE", pathOf(lock), ifUnchanged(held))).status}`);
}
