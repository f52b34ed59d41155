"""Carries one attempt of a request: over the client's own connections, or a program's transport.

Nothing here repeats a request. Closing never waits, so a cancellation cannot interrupt it.
"""
