"""The Python counterpart of driver.ts. Usage: driver.py PROGRAM URL."""

import asyncio
import json
import sys
import textwrap
import time
from typing import Any

import ankylo
import ankylo.asyncio


async def run_async(program: Any, url: str) -> Any:
    async with ankylo.asyncio.Client(url, timeout=120) as db:
        return await program(db)


def main() -> None:
    body, url = sys.argv[1:]
    is_async = "await " in body
    head = "async def program(db):\n" if is_async else "def program(db):\n"
    source = head + textwrap.indent(textwrap.dedent(body), "    ")
    db = ankylo.Client(url, timeout=120)
    print("{}", flush=True)
    for line in sys.stdin:
        scope = {"asyncio": asyncio, **json.loads(line)}
        exec(source, scope)
        program = scope["program"]
        before = time.process_time()
        result = asyncio.run(run_async(program, url)) if is_async else program(db)
        cpu_ms = (time.process_time() - before) * 1000
        print(json.dumps({"cpuMs": cpu_ms, "result": result}), flush=True)


main()
