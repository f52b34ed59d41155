"""Measures gets and puts of 100-byte values. python_client.ts starts it with its servers."""

import asyncio
import inspect
import sys
import time

import redis
import redis.asyncio

import ankylo
import ankylo.asyncio

KEYS = [f"key/{number}" for number in range(100)]
VALUE = "x" * 100


async def resolved(result):
    return await result if inspect.isawaitable(result) else result


async def put(client, key):
    assert await resolved(client.set(key, VALUE))


async def get(client, key):
    assert await resolved(client.get(key)) == VALUE


async def rate(client, call, task_count, seconds):
    count, started = 0, time.perf_counter()

    async def repeat():
        nonlocal count
        while count < len(KEYS) or time.perf_counter() - started < seconds:
            count += 1
            await call(client, KEYS[count % len(KEYS)])

    await asyncio.gather(*(repeat() for _ in range(task_count)))
    return count / (time.perf_counter() - started)


async def main(url, redis_port, seconds):
    address = {"host": "127.0.0.1", "port": redis_port, "decode_responses": True}
    print("| Client | Concurrent calls | Puts/s | Gets/s |\n| --- | --: | --: | --: |")
    for name, client, task_counts in [
        ("ankylo", ankylo.Client(url), [1]),
        ("redis-py", redis.Redis(**address), [1]),
        ("ankylo, asyncio", ankylo.asyncio.Client(url), [1, 32]),
        ("redis-py, asyncio", redis.asyncio.Redis(**address), [1, 32]),
    ]:
        for task_count in task_counts:
            rates = []
            for call in (put, get):
                await rate(client, call, task_count, seconds / 3)  # Warm-up
                rates.append(await rate(client, call, task_count, seconds))
            print(f"| {name} | {task_count} | {rates[0]:,.0f} | {rates[1]:,.0f} |")
        await resolved(getattr(client, "aclose", client.close)())


asyncio.run(main(sys.argv[1], int(sys.argv[2]), float(sys.argv[3])))
