import { runWithPackages } from "./package_run.ts";

Deno.test("the manual's recipe serves Better Auth, and its schema libraries validate values", () =>
  runWithPackages("integrations_suite.ts"));
