"""`_supervisor.py DIRECTORY COMMAND...` runs a test node until its own input has a line or ends.

However the tests' process ends, the pipe closes, so no node or directory is left behind.
"""

import os
import shutil
import signal
import subprocess
import sys
import threading
from contextlib import suppress


def main(directory: str, *command: str) -> int:
    with open(os.path.join(directory, "log"), "ab") as log:
        node = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )
    stopping = threading.Event()

    def stop_on_input() -> None:
        os.read(0, 1)
        stopping.set()
        with suppress(ProcessLookupError):
            if sys.platform == "win32":
                node.kill()
            else:
                # The command may be a launcher, such as npx.
                os.killpg(node.pid, signal.SIGKILL)

    threading.Thread(target=stop_on_input, daemon=True).start()
    status = node.wait()
    if stopping.is_set():
        shutil.rmtree(directory, ignore_errors=True)
    return status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
