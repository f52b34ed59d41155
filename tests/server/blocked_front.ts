/**
 * Loaded before a node by `deno run --preload`. While the file `block` beside the data directory has content, an
 * HTTP worker ends, and no new one can start.
 *
 * @module
 */
const blocker = new URL(import.meta.url).searchParams.get("blocker");
if (blocker !== null) {
  const check = () => {
    if (Deno.readTextFileSync(blocker) !== "") throw new Error("blocked");
  };
  check();
  setInterval(check, 100);
} else {
  const path = Deno.args[Deno.args.indexOf("--data-dir") + 1].replace(/[^/]+$/, "block");
  const inside = `${import.meta.url}?${new URLSearchParams({ blocker: path })}`;
  globalThis.Worker = class extends Worker {
    constructor(module: string | URL, options?: WorkerOptions) {
      const source = `import "${inside}"; import "${module}";`;
      const isFront = options?.name?.startsWith("front");
      super(isFront ? `data:text/javascript,${encodeURIComponent(source)}` : module, options);
    }
  };
}
