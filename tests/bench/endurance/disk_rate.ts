/**
 * Measures the disk's own rate of random reads with `fio`, for comparison with a node's.
 *
 * @module
 */
import { execFileSync } from "node:child_process";

/** Returns the blocks of 8 KiB that the disk of a folder reads per second, without the page cache. */
export function diskReadRate(folder: string, queueDepth: number): number {
  const job = ["--name=reads", "--size=1g", "--unlink=1", "--time_based", "--runtime=5"];
  const reads = ["--rw=randread", "--bs=8k", "--direct=1", "--ioengine=libaio"];
  const args = [...job, ...reads, `--iodepth=${queueDepth}`, "--output-format=json"];
  return JSON.parse(execFileSync("fio", args, { cwd: folder, encoding: "utf8" })).jobs[0].read.iops;
}
