import { equal } from "node:assert/strict";

const settings = new URL("../../../server/config/memory_settings.ts", import.meta.url);

Deno.test("tuneAllocator() has glibc map large buffers, but only under a cgroup limit", {
  ignore: !Deno.build.target.endsWith("linux-gnu") || Deno.env.has("MALLOC_MMAP_THRESHOLD_"),
}, async () => {
  // Freeing a mapped buffer raises the default threshold. The word before a buffer has the flag IS_MMAPPED.
  const script = `import { tuneAllocator } from "${settings}";
    const { malloc, free } = Deno.dlopen("libc.so.6", {
      malloc: { parameters: ["usize"], result: "pointer" },
      free: { parameters: ["pointer"], result: "void" },
    }).symbols;
    for (const limitBytes of [Infinity, 2 ** 28]) {
      tuneAllocator(() => limitBytes);
      free(malloc(31_000_000n));
      const last = Array.from({ length: 8 }, () => malloc(30_000_000n)).pop();
      console.log(String(new Deno.UnsafePointerView(last).getUint8(-8) & 2));
    }`;
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), { args: ["eval", script] })
    .output();
  const decoder = new TextDecoder();
  equal(decoder.decode(stdout), "0\n2\n", decoder.decode(stderr));
});
