/**
 * Revokes the permission to call native code, and only then loads the program and its dependencies.
 *
 * @module
 */
import { revokeFfiPermission } from "../http/no_delay.ts";

revokeFfiPermission();
await import("./entry.ts");
