"""Servers on real sockets, whose responses a test controls byte by byte."""

import http.client
import json
import os
import socket
import socketserver
import ssl
import subprocess
import tempfile
import threading
from contextlib import contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace

from node import api, until

CERTIFICATES = Path(os.environ["ANKYLO_TEST_CERTIFICATES"])
AUTHORITY = str(CERTIFICATES / "ca")


def message(status, body=b"", headers=None):
    headers = dict(headers or {})
    if not isinstance(body, bytes):
        body, headers["content-type"] = json.dumps(body).encode(), "application/json"
    headers["content-length"] = len(body)
    fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"HTTP/1.1 {status} Text\r\n{fields}\r\n".encode() + body


def relay(request):
    """Return the node's response."""
    headers = {**request.headers, "accept-encoding": "identity"}
    response = api.request(request.method, request.path, headers=headers, content=request.body)
    response.headers.pop("transfer-encoding", None)
    return message(response.status_code, response.content, response.headers)


class Stub(socketserver.ThreadingTCPServer):
    """`respond` returns the bytes for a request, or None to close its connection."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, respond, *, is_secure=False):
        super().__init__(("127.0.0.1", 0), None)
        self.respond = respond
        self.requests, self.open = [], set()
        self.url = f"http{'s' * is_secure}://127.0.0.1:{self.server_address[1]}"
        self.context = is_secure and ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        if is_secure:
            self.context.load_cert_chain(CERTIFICATES / "cert", CERTIFICATES / "key")
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
        self.disconnect()

    def disconnect(self):
        for connection in self.open.copy():
            with suppress(OSError):
                socket.socket.shutdown(connection, socket.SHUT_RDWR)

    def finish_request(self, connection, _address):
        with suppress(OSError):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self.context:
                connection = self.context.wrap_socket(connection, server_side=True)
            self.open.add(connection)
            with connection, connection.makefile("rb") as reader:
                while self.serve_one(connection, reader):
                    pass
        self.open.discard(connection)

    def serve_one(self, connection, reader):
        if not (line := reader.readline()):
            return False
        method, path, _ = line.decode().split()
        headers = {name.lower(): one for name, one in http.client.parse_headers(reader).items()}
        length = int(headers.get("content-length", 0))
        if len(body := reader.read(length)) < length:
            return False
        request = SimpleNamespace(
            method=method, path=path, headers=headers, body=body, connection=connection
        )
        self.requests.append(request)
        if response := self.respond(request):
            connection.sendall(response)
        return response is not None


@contextmanager
def nginx(upstream):
    """Return the URL of a proxy with TLS, which sends bodies in chunks and recycles connections."""
    with tempfile.TemporaryDirectory() as folder, socket.socket() as reservation:
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        reservation.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{reservation.getsockname()[1]}"
        kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        Path(folder, "nginx.conf").write_text(f"""
            daemon off; master_process off; pid pid; events {{}}
            http {{
              access_log off; {"".join(f"{kind}_temp_path {kind};" for kind in kinds)}
              server {{
                listen {address} ssl reuseport; keepalive_requests 5;
                ssl_certificate "{CERTIFICATES}/cert"; ssl_certificate_key "{CERTIFICATES}/key";
                sub_filter_types application/json; sub_filter "no such text" "";
                location / {{ proxy_pass {upstream}; proxy_http_version 1.1; proxy_buffering off; }}
              }}
            }}""")
        with subprocess.Popen(["nginx", "-p", folder, "-e", "log", "-c", "nginx.conf"]) as process:
            try:
                until(lambda: Path(folder, "pid").exists() or process.poll() is not None)
                assert process.poll() is None, Path(folder, "log").read_text()
                yield f"https://{address}"
            finally:
                process.kill()
