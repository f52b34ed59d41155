"""Every rule of the client, without I/O.

The core consists of coroutines that send, wait and start background work only through a `Runtime`.
The asyncio runtime suspends them. The blocking runtime blocks instead, so they finish in one step
and need no event loop. Code here must therefore be correct both for tasks and for threads.

Times are in seconds, and deadlines are on the monotonic clock.
"""
