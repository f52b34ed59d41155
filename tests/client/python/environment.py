"""Creates a virtual environment with the client's dependencies, without a package registry.

Usage: environment.py FOLDER [httpx]
"""

import sys
import venv
from importlib.util import find_spec
from pathlib import Path

PACKAGES = "certifi httptools idna"
if "httpx" in sys.argv[2:]:
    PACKAGES += " httpx httpcore h11 anyio sniffio exceptiongroup typing_extensions"

venv.create(sys.argv[1], symlinks=True)
target = next(Path(sys.argv[1]).glob("lib/*/site-packages"))
for spec in filter(None, map(find_spec, PACKAGES.split())):
    module = Path(spec.origin).parent if spec.submodule_search_locations else Path(spec.origin)
    for path in (module, *module.parent.glob(f"{spec.name}-*-info")):
        (target / path.name).symlink_to(path)
