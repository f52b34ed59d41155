/**
 * Loaded before a node by `deno run --preload`: its fronts fail when they are asked for the key `throw` or `spin`.
 *
 * @module
 */
if (new URL(import.meta.url).search === "?inside") {
  const { serve } = Deno;
  const failing = (options: Deno.ServeTcpOptions, handle: Deno.ServeHandler) =>
    serve(options, (request, info) => {
      if (request.url.endsWith("/throw")) void Promise.reject(new Error("planted"));
      while (request.url.endsWith("/spin"));
      return handle(request, info);
    });
  Object.assign(Deno, { serve: failing });
} else {
  globalThis.Worker = class extends Worker {
    constructor(module: string | URL, options?: WorkerOptions) {
      const source = `import "${import.meta.url}?inside"; import "${module}";`;
      const isFront = options?.name?.startsWith("front");
      super(isFront ? `data:text/javascript,${encodeURIComponent(source)}` : module, options);
    }
  };
}
