"""Splits a stream of bytes into lines."""


class LineBuffer:
    """Searches each chunk once, so a line costs in proportion to its length."""

    def __init__(self) -> None:
        # The chunks since the last line break.
        self._parts: list[bytes] = []

    def push(self, chunk: bytes) -> list[bytes]:
        """Return the lines that a chunk completes, without their line breaks."""
        *lines, rest = chunk.split(b"\n")
        if lines:
            lines[0] = b"".join([*self._parts, lines[0]])
            self._parts.clear()
        self._parts.append(rest)
        return lines
